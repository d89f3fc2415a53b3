package pipelines

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// stages is a diamond: join reads the outputs of clean and upper. All samples write files of the same names in the middle.
const stages = `
job "clean" {
  input "reads" {
    source = "reads"
    files  = ["${row.file}", "${row.extra}"]
  }
  split { rows = "samples.csv" }
  shell = <<-END
    echo clean ${row.sample} >> "$RAN"
    if grep -rq bad reads/; then echo broken sample >&2; exit 4; fi
    text=$(find reads/ -type f | sort | xargs cat | sed '/^#/d')
    if [ -n "$text" ]; then echo "$text" > o/text; fi
  END
  task "clean" { trace = false }
  output "o" {
    intermediate = true
    allow_empty  = true
  }
}
job "upper" {
  input "i" { source = "job://clean/o" }
  split { from = "i" }
  shell = "echo upper ${row.sample} >> \"$RAN\"; tr a-z A-Z < i/text > o/text"
  task "upper" { trace = false }
  output "o" { intermediate = true }
}
job "join" {
  input "a" { source = "job://clean/o" }
  input "b" { source = "job://upper/o" }
  split { from = ["a", "b"] }
  shell = "echo join ${row.sample} >> \"$RAN\"; echo ${row.group} $SHEAF_ROW_GROUP $(cat a/* b/*) > o/${row.sample}"
  task "join" { trace = false }
  output "o" {}
}
job "summary" {
  input "i" { source = "job://join/o" }
  shell = "echo summary >> \"$RAN\"; cat i/* > o/all"
  task "summary" { trace = false }
  output "o" {}
}
`

func allStages(sample string) []string {
	return []string{"clean " + sample, "upper " + sample, "join " + sample, "summary"}
}

// TestSampleHistory: after each edit, exactly the affected stages of the affected samples run, and -o equals a run from nothing.
func TestSampleHistory(t *testing.T) {
	t.Parallel()
	p := newProject(t)
	p.write("p.hcl", stages)
	sheet := func(rows ...string) func() {
		return func() { p.write("samples.csv", "sample,file,extra,group,note\r\n"+strings.Join(rows, "\r\n")) }
	}
	edit := func(name, text string) func() { return func() { p.write("reads/"+name, text) } }
	for _, name := range []string{"a", "b", "c", "dir/x", "dir/y", "unused"} {
		edit(name, name+"\n")()
	}
	for i, step := range []struct {
		name    string
		change  func()
		ran     []string
		summary string
	}{
		{"first", sheet("b,b,,g,", "c,c,dir,g,"), append(allStages("b")[:3], allStages("c")...),
			"g g b B\ng g c dir/x dir/y C DIR/X DIR/Y\n"},
		{"a row at the top", sheet("a,a,,g,", "b,b,,g,", "c,c,dir,g,"), allStages("a"), ""},
		{"an unused column and file", func() { sheet("a,a,,g,x", "b,b,,g,y", "c,c,dir,g,")(); edit("unused", "2\n")() }, nil, ""},
		{"another order", sheet("c,c,dir,g,", "b,b,,g,y", "a,a,,g,x"), nil, ""},
		{"a column of the last stage", sheet("c,c,dir,g,", "b,b,,h,y", "a,a,,g,x"), []string{"join b", "summary"}, ""},
		{"equal bytes", edit("a", "# comment\na\n"), []string{"clean a"}, ""},
		{"a file in a folder", edit("dir/y", "z\n"), allStages("c"), ""},
		{"a dropped sample", edit("c", "# none\n"), allStages("c"), ""},
		{"a filter", edit("b", "# none\n"), []string{"clean b", "summary"}, "g g a A\ng g dir/x z DIR/X Z\n"},
	} {
		step.change()
		p.run("state", 0, "run", "p.hcl", "-o", "out")
		p.wantRan(step.name, step.ran...)
		fresh := fmt.Sprint("fresh", i)
		p.run(fresh, 0, "run", "p.hcl", "-o", fresh)
		p.ran()
		got, want := p.tree("out"), p.tree(fresh)
		if !strings.Contains(got["join/results.csv"], "sample,file") {
			t.Errorf("%s: got the table %q, want the columns of the sheet", step.name, got["join/results.csv"])
		}
		want["join/results.csv"] = got["join/results.csv"] // it says what was reused
		if _, hasIntermediate := got["upper/"]; !maps.Equal(got, want) || hasIntermediate {
			t.Errorf("%s: got %q, want %q, without intermediate outputs", step.name, got, want)
		}
		if step.summary != "" && got["summary/o/all"] != step.summary {
			t.Errorf("%s: got the summary %q, want %q", step.name, got["summary/o/all"], step.summary)
		}
	}
}

// TestFailedSample: the other samples reach -o, the summary waits, and a repair runs only what is missing.
func TestFailedSample(t *testing.T) {
	t.Parallel()
	p := newProject(t)
	p.write("p.hcl", stages)
	p.write("samples.csv", "sample,file,extra,group\na,a,,g\nb,b,,g\n")
	p.write("reads/a", "a\n")
	p.write("reads/b", "bad\n")
	out := p.run("state", 3, "run", "p.hcl", "-o", "out")
	p.wantRan("with a bad sample", "clean a", "upper a", "join a", "clean b")
	if !strings.Contains(out, "sample=b") || !strings.Contains(out, "1 skipped") || p.tree("out")["join/o/a"] != "g g a A\n" {
		t.Errorf("got %q and the output:\n%s\nwant sample a, and a message about sample b", p.tree("out"), out)
	}
	p.write("reads/b", "b\n")
	p.run("state", 0, "run", "p.hcl", "-o", "out")
	p.wantRan("after the repair", allStages("b")...)
}

// TestSampleErrors: errors in the sheet or the file are rejected before any task.
func TestSampleErrors(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ row, old, text, want string }{
		{"b,gone,,g", "", "", `row 2 (sample=b): "gone" of input "reads" does not exist`},
		{"b,../p.hcl,,g", "", "", `row 2 (sample=b): "../p.hcl" is no path below`},
		{"", "${row.group}", "${row.groop}", `did you mean "group"`},
		{"", `from = "i"`, `from = "j"`, `the job has no input "j"`},
		{"", `split { from = "i" }`, `split { glob = "*" }`, `needs rows`},
	} {
		p := newProject(t)
		p.write("p.hcl", strings.Replace(stages, c.old, c.text, 1))
		p.write("samples.csv", "sample,file,extra,group\na,a,,g\n"+c.row)
		p.write("reads/a", "a\n")
		out, err := p.command("state", "run", "p.hcl").CombinedOutput()
		if err == nil || !strings.Contains(string(out), c.want) {
			t.Errorf("got %v and:\n%s\nwant an error with %q", err, out, c.want)
		}
		p.wantRan(c.want)
	}
}

// TestWorkerAfterRowsOfAJob: it would silently get only some of the columns.
func TestWorkerAfterRowsOfAJob(t *testing.T) {
	t.Parallel()
	for _, split := range []string{`split { rows = "job://qc/passed/samples.csv" }`, `split { from = "i" }`} {
		p := newProject(t)
		jobs := strings.Replace(fmt.Sprintf(sheetStages, ""), "o/${row.sample}", "o/text", 1)
		p.write("p.hcl", strings.Replace(jobs, split, split+"\ntask \"t\" {\nworker {}\n}", 1))
		if got := p.run("state", 2, "job", "validate", "p.hcl"); !strings.Contains(got, "takes all columns") {
			t.Errorf("%s: got %q, want the worker rejected", split, got)
		}
	}
}

// TestRetryContinuesAllStages: on a cluster, and after a job that splits with a glob.
func TestRetryContinuesAllStages(t *testing.T) {
	t.Parallel()
	a, dir := harness.StartDev(t), t.TempDir()
	for name, text := range map[string]string{"in/a.txt": "a\n", "in/b.txt": "b\n", "more/a.txt": "1\n", "more/b.txt": "2\n", "p.hcl": `
job "first" {
  input "in" { source = "in" }
  split { glob = "*.txt" }
  shell = "[ ${item.name} = a.txt -o $SHEAF_ATTEMPT -gt 1 ]; cp ${item.path} o/"
  retry { attempts = 1 }
  output "o" {}
}
job "second" {
  input "i" { source = "job://first/o" }
  input "more" {
    source = "more"
    files  = ["${row.item}"]
  }
  split { from = "i" }
  shell = "cat i/* more/* > o/${item.name_stem}"
  output "o" {}
}
job "all" {
  input "i" { source = "job://second/o" }
  shell = "cat i/* > o/all"
  output "o" {}
}
job "last" {
  input "i" { source = "job://all/o" }
  shell = "cp i/all o/"
  output "o" {}
}`} {
		harness.WriteFile(t, filepath.Join(dir, name), text)
	}
	a.MustRun("job", "run", "-detach", "-upload", filepath.Join(dir, "p.hcl"))
	harness.WaitFor(t, "all runs fail", func() bool { return strings.Count(a.MustRun("job", "list"), " failed") == 4 })
	a.MustRun("job", "retry", "first")
	a.MustRun("job", "wait", "last")
	a.MustRun("job", "results", "last", "-o", filepath.Join(dir, "out"))
	if got, want := harness.ReadFile(t, dir, "out/outputs/o/all"), "a\n1\nb\n2\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// TestIntermediateReadWhole: renamed files were missed by a reader of the merged output.
func TestIntermediateReadWhole(t *testing.T) {
	t.Parallel()
	p := newProject(t)
	p.write("p.hcl", strings.Replace(stages, `source = "job://join/o"`, `source = "job://upper/o"`, 1))
	p.write("samples.csv", "sample,file,extra,group\na,a,,g\nb,a,,g\n")
	p.write("reads/a", "a\n")
	if out := p.run("state", 3, "run", "p.hcl"); !strings.Contains(out, "written by both partitions") {
		t.Errorf("got\n%s\nwant a conflict", out)
	}
}

// TestLimit: the full run reuses a trial, and a trial leaves what the full run has made.
func TestLimit(t *testing.T) {
	t.Parallel()
	p := newProject(t)
	p.write("p.hcl", stages)
	p.write("samples.csv", "sample,file,extra,group\na,a,,g\nb,b,,g\n")
	p.write("reads/a", "a\n")
	p.run("state", 0, "run", "p.hcl", "-limit", "1", "-o", "out")
	p.wantRan("a trial, which does not miss the file of b", allStages("a")...)
	p.write("reads/b", "b\n")
	p.run("state", 0, "run", "p.hcl", "-o", "out")
	p.wantRan("the full run", allStages("b")...)
	p.run("state", 0, "run", "p.hcl", "-limit", "1", "-o", "out")
	p.ran()
	if kept, _ := filepath.Glob(filepath.Join(p.dir, "out/*/.sheaf-previous")); len(kept) == 0 {
		t.Error("got no .sheaf-previous after a trial, want the whole result in it")
	}
	p.run("state", 0, "run", "p.hcl", "-o", "out")
	p.wantRan("after another trial")
	p.run("state", 2, "run", "p.hcl", "-limit", "1", "-rerun")
}

// TestVariablesAroundTrial: a trial neither hides a changed variable from the full run, nor gives it outputs of another value.
func TestVariablesAroundTrial(t *testing.T) {
	t.Parallel()
	for script, want := range map[string]string{"echo none": "none\nb\n", "echo $MODE": "b\nb\n"} {
		p := newProject(t)
		p.write("1.sh", script)
		p.write("2.sh", "echo $MODE")
		p.write("s.csv", "tool\n1\n2\n")
		p.write("p.hcl", `job "j" {
  split { rows = "s.csv" }
  shell = "sh '`+p.dir+`'/${row.tool}.sh > o/${row.tool}"
  output "o" {}
}`)
		got := p.script(`run() { MODE=$1 agent run p.hcl "$2" >&2; }
			run a -o=out; run b -limit=1; run b -o=out; cat out/j/o/*; run c -limit=1; run b -o=out; cat out/j/o/*`)
		if got != want+want {
			t.Errorf("%s: got %q, want %q twice", script, got, want)
		}
	}
}

// TestTrialOnCluster: a trial uploads only its files, and no other job takes it for the result.
func TestTrialOnCluster(t *testing.T) {
	t.Parallel()
	a, dir := harness.StartDev(t), t.TempDir()
	for name, text := range map[string]string{"in/a": "a\n", "in/b": "b\n", "in/c": "c\n", "first.hcl": `job "first" {
  reuse = true
  keep  = 1
  input "in" { source = "in" }
  split { glob = "*" }
  shell = "cp in/* o/"
  output "o" {}
}`, "second.hcl": `job "second" {
  input "i" { source = "job://first/o" }
  shell = "cat i/*"
}`} {
		harness.WriteFile(t, filepath.Join(dir, name), text)
	}
	a.MustRun("job", "run", "-upload", filepath.Join(dir, "first.hcl"))
	harness.WriteFile(t, filepath.Join(dir, "in/id_rsa"), "an upload of this file is rejected")
	a.MustRun("job", "run", "-upload", "-limit", "2", "-o", filepath.Join(dir, "out"), filepath.Join(dir, "first.hcl"))
	if got, _ := filepath.Glob(filepath.Join(dir, "out/outputs/o/*")); len(got) != 2 {
		t.Errorf("got %q, want two files", got)
	}
	a.MustRun("job", "run", "-o", filepath.Join(dir, "second"), filepath.Join(dir, "second.hcl"))
	if got := harness.ReadFile(t, dir, "second/stdout"); got != "a\nb\nc\n" {
		t.Errorf("got %q, want the whole result", got)
	}
}

// sheetStages takes its rows from a job, which drops some.
const sheetStages = `
job "qc" {
  input "sheet" { source = "sheet" }
  shell = "sed /bad/d sheet/all.csv > passed/samples.csv"
  output "passed" {}
  %s
}
job "first" {
  reuse = true
  input "reads" {
    source = "reads"
    files  = ["${row.file}"]
  }
  split { rows = "job://qc/passed/samples.csv" }
  shell = "cat reads/* > o/text; ls >> o/text"
  output "o" { intermediate = true }
}
job "second" {
  reuse = true
  input "i" { source = "job://first/o" }
  split { from = "i" }
  shell = "echo $SHEAF_ROW_GROUP $(cat i/text) > o/${row.sample}"
  output "o" {}
}
`

// TestRowsOfAJob: the columns are found by name, also those that only a later stage uses, and tasks do not see the table.
func TestRowsOfAJob(t *testing.T) {
	t.Parallel()
	p := newProject(t)
	p.write("p.hcl", fmt.Sprintf(sheetStages, ""))
	p.write("reads/1", "one\n")
	p.write("sheet/all.csv", "\ufeffnote;group;file;sample\r\n;g;1;a\r\nbad;g;2;b\r\n")
	p.run("state", 0, "run", "p.hcl", "-o", "out")
	if got, want := p.tree("out/second/o"), "g one o reads\n"; got["a"] != want || got["b"] != "" {
		t.Errorf("got %q, want only a with %q", got, want)
	}
	for sheet, want := range map[string]string{"file,group\n1,g\n": `has no column "sample"`, "sample,file,group\na,2,g\n": "row 1 (",
		"sample,file,group\nbad,1,g\n": "has no rows"} {
		p.write("sheet/all.csv", sheet)
		if out := p.run("state", 3, "run", "p.hcl"); !strings.Contains(out, want) {
			t.Errorf("got\n%s\nwant %q", out, want)
		}
	}
}

// TestStandingStages: a column reaches the last stage, although all files before it are the same.
func TestStandingStages(t *testing.T) {
	t.Parallel()
	a, dir := harness.StartDev(t), harness.TempDir(t)
	harness.WriteFile(t, filepath.Join(dir, "p.hcl"), fmt.Sprintf(sheetStages, "on_request = true"))
	harness.WriteFile(t, filepath.Join(dir, "reads/1"), "one\n")
	for _, group := range []string{"g", "h"} {
		harness.WriteFile(t, filepath.Join(dir, "sheet/all.csv"), "sample,file,group\na,1,"+group+"\n")
		if group == "g" {
			a.MustRun("job", "run", filepath.Join(dir, "p.hcl"))
		}
		a.MustRun("standing", "start", "qc")
		harness.WaitFor(t, "the last stage has the group "+group, func() bool {
			out := filepath.Join(t.TempDir(), "out")
			return a.Run("job", "results", "second", "-o", out).Code == 0 &&
				strings.HasPrefix(harness.ReadFile(t, out, "outputs/o/a"), group)
		})
	}
}

// TestParallelismOfAllStages: -j counts the tasks of all stages.
func TestParallelismOfAllStages(t *testing.T) {
	t.Parallel()
	a, dir := harness.StartDev(t), t.TempDir()
	const task = `shell = "date +%s%N > o/${row.n}; sleep 0.1; date +%s%N >> o/${row.n}"` + "\n output \"o\" {}\n}\n"
	harness.WriteFile(t, filepath.Join(dir, "p.hcl"), "job \"a\" {\n split { sweep = { n = [1, 2, 3, 4] } }\n"+task+
		"job \"b\" {\n input \"i\" { source = \"job://a/o\" }\n split { from = \"i\" }\n"+task)
	a.MustRun("job", "run", "-j", "1", "-o", filepath.Join(dir, "out"), filepath.Join(dir, "p.hcl"))
	files, _ := filepath.Glob(filepath.Join(dir, "out/*/o/*"))
	var tasks []string
	for _, name := range files {
		tasks = append(tasks, harness.ReadFile(t, name))
	}
	slices.Sort(tasks)
	if times := strings.Fields(strings.Join(tasks, "")); len(times) != 16 || !slices.IsSorted(times) {
		t.Errorf("got the starts and ends %q, want eight tasks, one at a time", times)
	}
}
