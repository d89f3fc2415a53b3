# The files that the example names.
mkdir -p /etc/sheaf.d
(umask 077; echo drowssap > /etc/sheaf.d/s3.key)
systemctl start containerd
