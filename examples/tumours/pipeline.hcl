job "align" {
  input "reads" {
    source = "reads"
    files  = ["${row.fastq}"]
  }
  input "ref" { source = "ref" }
  split { rows = "samples.csv" }
  shell = "minimap2 -v 1 -ax sr ref/genome.fa reads/${row.fastq} | samtools sort -o lanes/x.bam"
  output "lanes" { intermediate = true }
}

job "merge" {
  input "lanes" { source = "job://align/lanes" }
  split {
    from     = "lanes"
    group_by = "sample"
  }
  shell = "samtools merge --write-index bam/x.bam lanes/*"
  output "bam" { intermediate = true }
}

job "call" {
  input "tumour" {
    source = "job://merge/bam"
    where  = { status = "tumour" }
  }
  input "normal" {
    source = "job://merge/bam"
    where  = { status = "normal", patient = "${row.patient}" }
  }
  input "ref" { source = "ref" }
  split {
    from  = ["tumour", "normal"]
    sweep = { chr = ["chr1", "chr2"] }
  }
  shell = "bcftools mpileup -f ref/genome.fa -r ${row.chr} {tumour,normal}/x.bam | bcftools call -mv > parts/x.vcf"
  output "parts" { intermediate = true }
}

job "gather" {
  input "parts" { source = "job://call/parts" }
  split {
    from     = "parts"
    group_by = "sample"
  }
  shell = "bcftools concat parts/* > vcf/${row.sample}.vcf"
  output "vcf" {}
}
