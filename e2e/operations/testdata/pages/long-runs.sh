printf '#!/bin/sh\necho "$1" > "$2"\n' > lookup
chmod +x lookup
printf 'email\na@example.com\nb@example.com\n' > people.csv
