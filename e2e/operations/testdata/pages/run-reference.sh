# Large files, and stand-ins for seqtk and Python.
printf '@a\nACGT\n+\nIIII\n' | gzip > big.fastq.gz
echo 'GET / 500 1' | gzip > access.log.gz
printf '#!/bin/sh\nexec cat\n' > /usr/local/bin/seqtk
printf '#!/bin/sh\nexec sh "$@"\n' > /usr/local/bin/python
chmod +x /usr/local/bin/seqtk /usr/local/bin/python
echo 'cp "$1" "$2"' > clean.py

# A stand-in for a service, and its requests.
printf '#!/bin/sh\necho "$1" > "$2"\n' > lookup
chmod +x lookup
printf 'email\na@example.com\nb@example.com\n' > people.csv
