systemctl start containerd
mkdir texts
echo one fish two fish > texts/a.txt
echo 'import sys; print(len(open(sys.argv[1]).read().split()))' > count.py
