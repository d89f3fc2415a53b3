# Logs, pairs of reads, and a program that prints its score.
mkdir -p logs/web reads
echo error > logs/web/a.log
echo fine | tee logs/db.log > 'logs/web/b c.log'
for name in a_R1 a_R2 b_R1 b_R2; do printf '@%s\nACGT\n+\nIIII\n' $name > reads/$name.fq; done
cat > train <<'END'
#!/bin/sh
echo model > "$3/model"
echo "{\"score\": 0.9$2}"
END
chmod +x train
# Large files, and stand-ins for seqtk and Python.
cat reads/*.fq | gzip > big.fastq.gz
echo 'GET / 500 1' | gzip > access.log.gz
printf '#!/bin/sh\nexec cat\n' > /usr/local/bin/seqtk
printf '#!/bin/sh\nexec sh "$@"\n' > /usr/local/bin/python
chmod +x /usr/local/bin/seqtk /usr/local/bin/python
echo 'cp "$1" "$2"' > clean.py
