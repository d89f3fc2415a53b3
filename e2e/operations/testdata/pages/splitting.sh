mkdir -p /srv/reads/one /srv/reads/two /srv/genomes /srv/tables
for who in one two; do for n in 1 2; do echo read > /srv/reads/$who/$n.fastq; done; done
for who in one two; do echo genome > /srv/genomes/$who.fa; done
printf 'id,amount\n1,20\n2,35\n' > /srv/tables/orders.csv
program train <<'PROGRAM'
echo "trained with $*"
PROGRAM
program minimap2 <<'PROGRAM'
cat "$2" "$3"
PROGRAM
