# Reads, a reference, and stand-ins for minimap2 and samtools.
mkdir -p reads ref
echo '>g' > ref/genome.fa
for file in reads/s1_R1 reads/s1_R2 reads/s2_R1 reads/s2_R2; do echo "@$file" > $file.fq.gz; done
cat > /usr/local/bin/minimap2 <<'END'
#!/bin/sh
shift 2; cat "$@"
END
cat > /usr/local/bin/samtools <<'END'
#!/bin/sh
if [ $1 = sort ]; then cat > "$3"; else out=$2; shift 2; cat "$@" > "$out"; fi
END
chmod +x /usr/local/bin/minimap2 /usr/local/bin/samtools
