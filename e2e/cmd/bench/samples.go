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

// sheetPipeline is a pipeline for both tools, at one size.
type sheetPipeline struct {
	key, unit string
	n         int
	// The goals of a first run, and of a later one.
	goal, laterGoal float64

	job, setup, check string
	add               string // adds one unit to the sheet
}

func copiedSamples(n int, goal float64) sheetPipeline {
	return sheetPipeline{key: "samples", unit: "sample", n: n, goal: goal, laterGoal: 0.5, job: samplesJobs,
		setup: smallTexts + writeSheet + writeSnakefile, check: "cmp out/all result/summary/report/all",
		add: "echo new $pair >texts/new$pair.txt; " + writeSheet}
}

// samples times pipelines beside Snakemake: a first run, an unchanged one, and one with a new row.
func (b *bench) samples(ctx context.Context) error {
	s, err := b.newShellBench(ctx)
	if err != nil {
		return err
	}
	defer os.RemoveAll(s.dir)
	for _, p := range []sheetPipeline{copiedSamples(200, 0.5), copiedSamples(2000, 0.3), pairedLanes(200, 0.75), pairedLanes(2000, 0.5)} {
		key, name := fmt.Sprint(p.key, ".", p.n), fmt.Sprintf("%s: %d, ", p.key, p.n)
		if !strings.Contains(key, b.rowKey) {
			continue
		}
		r := &everydayRun{shellBench: s, work: filepath.Join(s.dir, key)}
		row := everydayRow{key: key, name: name + "first run", goal: p.goal, n: p.n, job: p.job, setup: p.setup,
			reset: forgetAll + "; rm -rf .snakemake", own: runPipeline, peer: runSnakemake, check: p.check}
		if err := r.measureRow(ctx, row); err != nil {
			return err
		}
		time.Sleep(time.Duration(r.scale * float64(inputAge)))
		row.key, row.name, row.reset, row.goal = key+".unchanged", name+"unchanged", keepAll, p.laterGoal
		if err := r.compareRow(ctx, row); err != nil {
			return err
		}
		row.key, row.name, row.reset = key+".new", name+"one new "+p.unit, p.add
		if err := r.compareRow(ctx, row); err != nil {
			return err
		}
	}
	return nil
}
