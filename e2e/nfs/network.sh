# Starts the file servers, and creates the clients. All of it ends with the virtual machine.
modprobe -a quota_v2 nfsv3 nfsv4 9p 9pnet_fd fuse
printf '192.0.2.%s\n' '1 server' '2 alpha' '3 beta' >>/etc/hosts
ip link add lan address 02:00:00:00:00:01 up type bridge
ip address add 192.0.2.1/24 dev lan

mkdir /export /machines
mkfs.ext4 -q -O quota,^has_journal /export.img 512M
mount -o loop,usrquota /export.img /export
systemctl start rpcbind rpc-statd nfs-server
echo Y >/proc/fs/lockd/nlm_end_grace
systemd-run --quiet diod --foreground --no-auth --listen 192.0.2.1:564 --export /export

# The kernel has an NFS client, with its own caches and locks, for each network namespace.
mount -t tmpfs --make-private none /machines
for name in alpha beta; do
  touch /machines/$name.{net,uts,mount}
  unshare --net=/machines/$name.net --uts=/machines/$name.uts --mount=/machines/$name.mount bash -es $name <<'CLIENT'
hostname $1
ip -batch - <<IP
link add eth0 up type veth peer name $1 netns 1
link set lo up
address add $(hostname -i)/24 dev eth0
route add default dev eth0
IP
mount -t tmpfs -o mode=755 none /run
mount -t tmpfs none /var/lib/nfs
systemd-id128 new >/run/machine-id
systemd-id128 new --uuid >/run/boot-id
mount --bind /run/machine-id /etc/machine-id
mount --bind /run/boot-id /proc/sys/kernel/random/boot_id
mount --mkdir -t proc none /run/proc # containers without root need one that nothing covers
mkdir /run/rpcbind /var/lib/nfs/sm{,.bak}
rpcbind
rpc.statd --no-notify
CLIENT
  ip link set $name master lan up
done
