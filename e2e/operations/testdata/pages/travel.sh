# A project, and stand-ins for its programs. Only the environment that uv builds has python.
mkdir project; cd project
mkdir -p pdfs/2019 data reads ref
echo 'Page 1' > pdfs/2019/a.pdf
echo 1,2 > data/a.csv
echo 'cat "$1"' > main.py
echo numpy > requirements.txt
echo ACGT > reads/a.fq
echo '>g' > ref/genome.fa
printf '#!/bin/sh\ncat ref/genome.fa "$1" > "$2"\n' > align.sh
printf '#!/bin/sh\necho done >> steps\n' > step.sh
cat > align.hcl <<'END'
job "align" {
  input "reads" { source = "reads" }
  shell = "cat reads/*.fq > bams/all.bam"
  output "bams" {}
}
END
printf '#!/bin/sh\ncp "$1" "${1%%.pdf}.txt"\n' > /usr/local/bin/pdftotext
cat > /usr/local/bin/uv <<'END'
#!/bin/sh
mkdir -p "$SHEAF_SETUP_DIR/bin"
printf '#!/bin/sh\nexec sh "$@"\n' > "$SHEAF_SETUP_DIR/bin/python"
chmod +x "$SHEAF_SETUP_DIR/bin/python"
END
chmod +x align.sh step.sh /usr/local/bin/pdftotext /usr/local/bin/uv
