package main

// The pipeline of examples/tumours for both tools, with cat for each program. A patient has a tumour and a normal of two lanes each.
const (
	lanesJobs = `job "align" {
  input "texts" {
    source = "texts"
    files  = ["${row.file}"]
  }
  split { rows = "samples.csv" }
  shell = "cat texts/${row.file} > lanes/x"
  output "lanes" { intermediate = true }
}
job "merge" {
  input "lanes" { source = "job://align/lanes" }
  split {
    from     = "lanes"
    group_by = "sample"
  }
  shell = "cat lanes/* > bam/x"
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
  split {
    from  = ["tumour", "normal"]
    sweep = { chr = [1, 2] }
  }
  shell = "grep -h ${row.chr} tumour/x normal/x > parts/x"
  output "parts" { intermediate = true }
}
job "gather" {
  input "parts" { source = "job://call/parts" }
  split {
    from     = "parts"
    group_by = "sample"
  }
  shell = "cat parts/* > vcf/${row.sample}"
  output "vcf" {}
}`
	writeLanesSnakefile = `cat >Snakefile <<'END'
import csv
LANES, PATIENT, NORMAL = {}, {}, {}
for row in csv.DictReader(open("samples.csv")):
    LANES.setdefault(row["sample"], []).append("out/lanes/" + row["file"])
    if row["status"] == "tumour":
        PATIENT[row["sample"]] = row["patient"]
    else:
        NORMAL[row["patient"]] = row["sample"]
rule all:
    input: expand("out/vcf/{sample}", sample=PATIENT)
rule align:
    input: "texts/{file}"
    output: "out/lanes/{file}"
    shell: "cat {input} > {output}"
rule merge:
    input: lambda w: LANES[w.sample]
    output: "out/bam/{sample}"
    shell: "cat {input} > {output}"
rule call:
    input: "out/bam/{sample}", lambda w: "out/bam/" + NORMAL[PATIENT[w.sample]]
    output: "out/parts/{sample}.{chr}"
    shell: "grep -h {wildcards.chr} {input} > {output}"
rule gather:
    input: expand("out/parts/{{sample}}.{chr}", chr=[1, 2])
    output: "out/vcf/{sample}"
    shell: "cat {input} > {output}"
END
`
	writeLanes = `ls texts | awk 'BEGIN { print "sample,patient,status,file" }
		{ p = int((NR - 1) / 4); s = NR % 2 ? "normal" : "tumour"; print s p "," p "," s "," $0 }' >samples.csv; `
)

func pairedLanes(n int, goal float64) sheetPipeline {
	return sheetPipeline{key: "lanes", unit: "lane", n: n, goal: goal, laterGoal: 0.25, job: lanesJobs,
		setup: smallTexts + writeLanes + writeLanesSnakefile, check: "diff -r out/vcf result/gather/vcf",
		add: "echo new 12 $pair >texts/new$pair.txt; echo tumour0,0,tumour,new$pair.txt >>samples.csv"}
}
