# What the package installs is there already. Containers need containerd.
systemctl start containerd
mkdir -p /run/systemd/system /srv/texts
for i in $(seq 25); do seq $i > /srv/texts/$i.txt; done
