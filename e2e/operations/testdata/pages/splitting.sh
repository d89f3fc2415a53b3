mkdir -p /srv/photos/2023 /srv/photos/2024 /srv/reads/one /srv/reads/two /srv/genomes
for year in 2023 2024; do for n in 1 2 3; do echo photo $year $n > /srv/photos/$year/$year-$n.jpg; done; done
echo none of a year > /srv/photos/cover.jpg
for who in one two; do for n in 1 2; do echo read > /srv/reads/$who/$n.fastq; done; done
echo genome > /srv/genomes/one.fa
mkdir -p /srv/tables
printf 'id,amount\n1,20\n2,35\n' > /srv/tables/orders.csv
program album <<'PROGRAM'
find $SHEAF_INPUT_PHOTOS -type f | sort > "$SHEAF_OUTPUT_ALBUMS/$SHEAF_PARTITION_INDEX"
PROGRAM
program train <<'PROGRAM'
echo "trained with $*"
PROGRAM
mkdir -p ref reads
echo index > ref/g.mmi
echo read > reads/a.fq
program minimap2 <<'PROGRAM'
cat "$2" "$3"
PROGRAM
