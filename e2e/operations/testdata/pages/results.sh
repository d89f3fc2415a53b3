mkdir -p /srv/texts
for n in 1 2 3; do echo some words $n > /srv/texts/$n.txt; done
