job "trim" {
  input "reads" {
    source = "reads"
    files  = ["${row.r1}", "${row.r2}"]
  }
  split { rows = "samples.csv" }
  shell = "seqtk mergepe reads/${row.r1} reads/${row.r2} | seqtk trimfq - > fq/pairs.fq"
  output "fq" { intermediate = true }
}

job "align" {
  input "fq" { source = "job://trim/fq" }
  input "reference" { source = "reference" }
  split { from = "fq" }
  shell = "minimap2 -v 1 -ax sr reference/genome.fa fq/pairs.fq | samtools sort --no-PG -o bam/${row.sample}.bam"
  output "bam" {}
}

job "count" {
  input "bam" { source = "job://align/bam" }
  split { from = "bam" }
  shell = "echo ${row.group},$(samtools view -c -F 4 bam/*) > counts/${row.sample}.csv"
  output "counts" {}
}

job "summary" {
  conda = "env.yml"
  input "counts" { source = "job://count/counts" }
  shell = "cat counts/* | datamash -t , --sort groupby 1 mean 2 > report/mapped.csv"
  output "report" {}
}
