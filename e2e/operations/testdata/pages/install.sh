# What the package installs is there already. Containers need containerd.
systemctl start containerd
mkdir -p /run/systemd/system
