# Makes the virtual machine's kernel and disks: image.sh FOLDER PACKAGES GUEST
# FOLDER receives vmlinuz, initramfs, root.img and swap.img. PACKAGES keeps the downloaded packages for the next image.
# GUEST is the program that runs the host's commands in the machine.
set -euo pipefail
folder=$1 debs=$2 guest=$3
root=$folder/root
mkdir -p "$debs" "$root"

# The kernel's package is only unpacked: its hooks would make an initramfs for this host. Debian's cloud kernel has no 9p.
cd "$debs"
kernel=$(apt-cache depends linux-image-amd64 | sed -n 's/.*Depends: \(linux-image-.*-amd64\)$/\1/p')
[ -n "$kernel" ] || { echo "apt does not know linux-image-amd64: run apt-get update"; exit 1; }
compgen -G "${kernel}_*.deb" >/dev/null || apt-get download -qq -o APT::Sandbox::User=root "$kernel"

mmdebstrap --quiet --mode=root --variant=minbase \
  --aptopt='APT::Install-Recommends "false"' \
  --dpkgopt='path-exclude=/usr/share/doc/*' --dpkgopt='path-exclude=/usr/share/man/*' --dpkgopt='path-exclude=/usr/share/locale/*' \
  --include=systemd-sysv,dbus,udev,kmod,iproute2,procps,containerd,runc,apparmor,busybox-static,ca-certificates,strace,curl,python3 \
  --include=gcc,libc6-dev \
  --include=nfs-kernel-server,quota,e2fsprogs,bindfs,faketime,diod,slurmctld,slurmd,slurm-client,python3-cloudpickle \
  --skip=essential/unlink --setup-hook='mkdir -p "$1/var/cache/apt/archives"' \
  --setup-hook="cp -n $debs/*.deb \"\$1/var/cache/apt/archives/\"" \
  --customize-hook="cp -n \"\$1\"/var/cache/apt/archives/*.deb $debs/" \
  bookworm "$root"

dpkg-deb -x "$debs/${kernel}"_*.deb "$folder/kernel"
version=${kernel#linux-image-}
mv "$folder/kernel/boot/vmlinuz-$version" "$folder/vmlinuz"
mkdir -p "$root/lib/modules"
mv "$folder/kernel/lib/modules/$version" "$root/lib/modules/"
chroot "$root" depmod "$version"

# The initramfs loads the drivers of the root disk.
early=$folder/early
mkdir -p "$early"/{proc,sys,dev,root}
cp "$root/bin/busybox" "$early/busybox"
{
  echo '#!/busybox sh'
  echo '/busybox mount -t devtmpfs dev /dev'
  drivers=(virtio_pci virtio_blk crc32c_generic ext4)
  for module in $(chroot "$root" modprobe -S "$version" -a --show-depends "${drivers[@]}" | awk '!seen[$2]++ {print $2}'); do
    cp "$root$module" "$early/"
    echo "/busybox insmod /$(basename "$module")"
  done
  echo 'until /busybox mount -t ext4 /dev/vda /root; do /busybox usleep 10000; done'
  echo '/busybox umount /dev'
  echo 'exec /busybox switch_root /root /sbin/init'
} >"$early/init"
chmod +x "$early/init"
(cd "$early" && find . | "$root/bin/busybox" cpio -o -H newc 2>/dev/null | gzip -1) >"$folder/initramfs"

install -m 755 "$guest" "$root/usr/local/sbin/vm-guest"
cat >"$root/etc/systemd/system/vm-guest.service" <<'UNIT'
[Unit]
Description=Commands from the host

[Service]
ExecStart=/usr/local/sbin/vm-guest
Restart=always
OOMScoreAdjust=-1000

[Install]
WantedBy=multi-user.target
UNIT
echo vm >"$root/etc/hostname"
echo '127.0.0.1 localhost vm' >"$root/etc/hosts"
printf '/dev/vda / ext4 defaults 0 0\n/dev/vdb none swap defaults 0 0\n' >"$root/etc/fstab"
printf 'virtio_console\noverlay\nloop\n' >"$root/etc/modules-load.d/vm.conf"
chroot "$root" systemctl --quiet enable vm-guest.service
# Tests start daemons of their own. Timers would only take time.
chroot "$root" systemctl --quiet disable containerd.service nfs-server.service nfs-blkmap.service nfs-client.target rpcbind.service \
  rpcbind.socket munge.service slurmctld.service slurmd.service
chroot "$root" systemctl --quiet mask apt-daily.timer apt-daily-upgrade.timer dpkg-db-backup.timer e2scrub_all.timer \
  e2scrub_reap.service fstrim.timer getty@tty1.service serial-getty@ttyS0.service systemd-pstore.service diod.service quota.service

mke2fs -q -t ext4 -O ^has_journal -E lazy_itable_init=0 -d "$root" "$folder/root.img" 6G >/dev/null
truncate -s 1G "$folder/swap.img"
mkswap -q "$folder/swap.img"
rm -rf "$root" "$early" "$folder/kernel"
