package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// The same pipeline for both tools: three stages that copy a sample, and a summary.
const (
	samplesJobs = `job "one" {
  input "texts" {
    source = "texts"
    files  = ["${row.file}"]
  }
  split { rows = "samples.csv" }
  shell = "cat texts/${row.file} > a/${row.sample}"
  output "a" { intermediate = true }
}
job "two" {
  input "a" { source = "job://one/a" }
  split { from = "a" }
  shell = "cat a/${row.sample} > b/${row.sample}"
  output "b" { intermediate = true }
}
job "three" {
  input "b" { source = "job://two/b" }
  split { from = "b" }
  shell = "cat b/${row.sample} > c/${row.sample}"
  output "c" {}
}
job "summary" {
  input "c" { source = "job://three/c" }
  shell = "cat c/* > report/all"
  output "report" {}
}`
	writeSnakefile = `cat >Snakefile <<'END'
import csv
FILES = {row["sample"]: row["file"] for row in csv.DictReader(open("samples.csv"))}
rule summary:
    input: expand("out/c/{sample}", sample=FILES)
    output: "out/all"
    shell: "cat out/c/* > {output}"
rule one:
    input: lambda w: "texts/" + FILES[w.sample]
    output: "out/a/{sample}"
    shell: "cat {input} > {output}"
rule two:
    input: "out/a/{sample}"
    output: "out/b/{sample}"
    shell: "cat {input} > {output}"
rule three:
    input: "out/b/{sample}"
    output: "out/c/{sample}"
    shell: "cat {input} > {output}"
END
`
	runPipeline  = "agent run job.hcl -o result"
	runSnakemake = "snakemake --quiet -c2 --scheduler greedy"
	writeSheet   = `{ echo sample,file; ls texts | sed 's/\(.*\).txt/s\1,&/'; } >samples.csv; `
)

// samples times a pipeline beside Snakemake: a first run, an unchanged one, and one with a new sample.
func (b *bench) samples(ctx context.Context) error {
	s, err := b.newShellBench(ctx)
	if err != nil {
		return err
	}
	defer os.RemoveAll(s.dir)
	for _, size := range []struct {
		n    int
		goal float64
	}{{200, 0.5}, {2000, 0.3}} {
		n := size.n
		key, name := fmt.Sprint("samples.", n), fmt.Sprintf("samples: %d, ", n)
		if !strings.Contains(key, b.rowKey) {
			continue
		}
		r := &everydayRun{shellBench: s, work: filepath.Join(s.dir, key)}
		row := everydayRow{key: key, name: name + "first run", goal: size.goal, n: n, job: samplesJobs,
			setup: smallTexts + writeSheet + writeSnakefile, reset: forgetAll + "; rm -rf .snakemake",
			own: runPipeline, peer: runSnakemake,
			check: "cmp out/all result/summary/report/all"}
		if err := r.measureRow(ctx, row); err != nil {
			return err
		}
		time.Sleep(time.Duration(r.scale * float64(inputAge)))
		row.key, row.name, row.reset, row.goal = key+".unchanged", name+"unchanged", keepAll, 0.5
		if err := r.compareRow(ctx, row); err != nil {
			return err
		}
		row.key, row.name, row.reset = key+".new", name+"one new sample", "echo new $pair >texts/new$pair.txt; "+writeSheet
		if err := r.compareRow(ctx, row); err != nil {
			return err
		}
	}
	return nil
}
