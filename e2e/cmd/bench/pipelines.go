package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// pipeline is three stages over a sheet of samples. In each script, IN is the file that it reads, and OUT the one that it writes.
type pipeline struct {
	key, name string
	goal      float64
	n, size   int
	setup     string
	scripts   [3]string
	// writesGoal, if set, bounds the bytes that Sheaf writes. Snakemake's are those of the tasks.
	writesGoal float64
}

var pipelines = []pipeline{
	{key: "large", name: "6 samples of 200 MB", goal: 1.1, writesGoal: 1.1, n: 6, size: 200e6, setup: largeTexts,
		scripts: [3]string{"tr a-z A-Z < IN > OUT", "tr 0-8 1-9 < IN > OUT", "wc -l < IN > OUT"}},
	{key: "scripts", name: "300 small samples, scripts with pipes", goal: 0.75, n: 300, setup: smallTexts,
		scripts: [3]string{"grep -v '#' IN | sort > OUT", "cut -d ' ' -f 2,5 IN | uniq > OUT", "tr -d ' ' < IN | wc -c > OUT"}},
	{key: "programs", name: "300 small samples, one program in each script", goal: 0.5, n: 300, setup: smallTexts,
		scripts: [3]string{"sort IN > OUT", "cut -d ' ' -f 2,5 IN > OUT", "wc -c < IN > OUT"}},
}

// The results of the last two stages are wanted.
const (
	pipelineJobs = `job "one" {
  input "texts" {
    source = "texts"
    files  = ["${row.file}"]
  }
  split { rows = "samples.csv" }
  shell = %q
  output "a" { intermediate = true }
}
job "two" {
  input "a" { source = "job://one/a" }
  split { from = "a" }
  shell = %q
  output "b" {}
}
job "three" {
  input "b" { source = "job://two/b" }
  split { from = "b" }
  shell = %q
  output "c" {}
}`
	pipelineRules = `cat >Snakefile <<'END'
import csv
FILES = {row["sample"]: row["file"] for row in csv.DictReader(open("samples.csv"))}
rule all:
    input: expand("out/c/{sample}", sample=FILES)
rule one:
    input: lambda w: "texts/" + FILES[w.sample]
    output: "out/a/{sample}"
    shell: %q
rule two:
    input: "out/a/{sample}"
    output: "out/b/{sample}"
    shell: %q
rule three:
    input: "out/b/{sample}"
    output: "out/c/{sample}"
    shell: %q
END
`
)

func (p pipeline) row() everydayRow {
	files := [4]string{"texts/${row.file}", "a/${row.sample}", "b/${row.sample}", "c/${row.sample}"}
	var own, peer []any
	for i, script := range p.scripts {
		own = append(own, strings.NewReplacer("IN", files[i], "OUT", files[i+1]).Replace(script))
		peer = append(peer, strings.NewReplacer("IN", "{input}", "OUT", "{output}").Replace(script))
	}
	return everydayRow{key: "pipelines." + p.key, name: "pipelines: " + p.name, goal: p.goal, n: p.n, size: p.size, pairs: 5,
		showsBytes: true, writesGoal: p.writesGoal, job: fmt.Sprintf(pipelineJobs, own...),
		setup: p.setup + writeSheet + fmt.Sprintf(pipelineRules, peer...), reset: forgetAll + "; rm -rf .snakemake",
		own: runPipeline, peer: runSnakemake, check: "diff -r out/b result/two/b; diff -r out/c result/three/c"}
}

// firstRuns times the first run of each pipeline beside Snakemake.
func (b *bench) firstRuns(ctx context.Context) error {
	s, err := b.newShellBench(ctx)
	if err != nil {
		return err
	}
	defer os.RemoveAll(s.dir)
	for _, p := range pipelines {
		r := &everydayRun{shellBench: s, work: filepath.Join(s.dir, p.key)}
		if err := cmp.Or(r.measureRow(ctx, p.row()), os.RemoveAll(r.work)); err != nil {
			return fmt.Errorf("%s: %w", p.name, err)
		}
	}
	return nil
}

// ioBytes is the number of bytes that processes have passed to read, write and similar calls.
type ioBytes struct{ read, written int64 }

// ownIOBytes returns that of this process, and of all its descendants that have exited.
func ownIOBytes() (t ioBytes, _ error) {
	text, err := os.ReadFile("/proc/self/io")
	_, scanErr := fmt.Sscanf(string(text), "rchar: %d\nwchar: %d", &t.read, &t.written)
	return t, errors.Join(err, scanErr)
}

// addIOBytes adds the bytes of a row's two commands, from one more run of each.
func (r *everydayRun) addIOBytes(ctx context.Context, row everydayRow) error {
	if _, err := measureCommand(r.script(ctx, row.reset, false)); err != nil {
		return err
	}
	var used [2]ioBytes
	for i, line := range []string{row.own, row.peer} {
		before, err := ownIOBytes()
		_, runErr := measureCommand(r.script(ctx, line, false))
		after, afterErr := ownIOBytes()
		if err := errors.Join(err, runErr, afterErr); err != nil {
			return err
		}
		used[i] = ioBytes{after.read - before.read, after.written - before.written}
	}
	add := func(kind string, own, peer int64, goal float64) {
		r.add(Figure{Key: row.key + "." + kind, Name: row.name + ", bytes " + kind, Value: float64(own) / float64(peer), Unit: "x",
			Target: goal, AtMost: true, Detail: fmt.Sprintf("%.1f MB, and %.1f MB for the peer", float64(own)/1e6, float64(peer)/1e6)})
	}
	add("read", used[0].read, used[1].read, 0)
	add("written", used[0].written, used[1].written, row.writesGoal)
	return nil
}
