mkdir data
echo one > data/a.txt
echo two > data/b.txt
