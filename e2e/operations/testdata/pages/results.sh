mkdir -p /srv/texts
for n in 1 2 3; do echo some words $n > /srv/texts/$n.txt; done
program add-counts <<'PROGRAM'
awk '{ n += $1 } END { print n }' $SHEAF_INPUT_COUNTS/words > $SHEAF_OUTPUT_TOTAL/words
PROGRAM
