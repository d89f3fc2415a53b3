printf '#!/bin/sh\necho "{\\"energy\\": -$1}"\n' > mc
printf '#!/bin/sh\necho "$1" > "$2"\n' > lookup
chmod +x mc lookup
printf 'email\na@example.com\nb@example.com\n' > people.csv
