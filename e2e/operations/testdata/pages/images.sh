systemctl start containerd
