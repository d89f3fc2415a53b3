package split

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/data/shard"
	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/sheaf"
)

// listedPathWarnings returns the warnings about a job that gets a text in some place.
func listedPathWarnings(t *testing.T, place, text string) string {
	t.Helper()
	in := t.TempDir()
	if err := errors.Join(os.Mkdir(in+"/a", 0o755), os.WriteFile(in+"/a/meta", []byte(text), 0o644),
		os.WriteFile(in+"/a/other", []byte("1"), 0o644)); err != nil {
		t.Fatal(err)
	}
	job := &sheaf.Job{Reuse: true, Count: 1, Task: sheaf.Task{Driver: "exec", Config: map[string]any{"command": "sh"}}}
	rows := &sheaf.Split{Rows: &sheaf.Rows{Columns: []string{"f"}, Values: [][]string{{"A"}}}}
	inputs := []sheaf.Input{{Name: "in", Source: sheaf.FileURL(in), Mount: "/in", Broadcast: place == "broadcast"}}
	switch place {
	case "row":
		job.Split, rows.Rows.Values[0][0] = rows, text
	case "named":
		job.Task.Config["args"] = []any{"-c", "cat " + in + "/a/meta"}
	case "whole":
		job.Inputs = inputs
	case "broadcast":
		job.Inputs, job.Split = inputs, rows
	case "*/", "*/meta", "*/other":
		job.Inputs, job.Split = inputs, &sheaf.Split{Glob: place, BatchSize: 1}
	default:
		job.Task.Files = []sheaf.JobFile{{Path: place, Data: []byte(text)}}
	}
	sources := source.Config{Files: []source.Root{{Path: in}}}
	_, warnings, printErr := Fingerprinter(t.Context(), job, sources)
	stats, err := List(t.Context(), job, nil, sources, func(*shard.View) error { return nil })
	if err = errors.Join(err, printErr); err != nil {
		t.Fatal(err)
	}
	for _, w := range stats.Warnings {
		if strings.HasPrefix(w, "reuse") {
			warnings = append(warnings, w)
		}
	}
	return strings.Join(warnings, "\n")
}

// TestListedPathsAreNamed: wherever and however a job lists data of the node, one warning names it.
func TestListedPathsAreNamed(t *testing.T) {
	dir := t.TempDir()
	if err := errors.Join(os.WriteFile(dir+"/r.fq", []byte("1"), 0o644), os.WriteFile(dir+"/a b", []byte("1"), 0o644)); err != nil {
		t.Fatal(err)
	}
	check := func(place, text, want string) {
		if want != "" {
			want = fmt.Sprintf(untrackedWarning, strings.ReplaceAll(want, "DIR", dir))
		}
		if got := listedPathWarnings(t, place, strings.ReplaceAll(text, "DIR", dir)); got != want {
			t.Errorf("%q in %s: got %q, want %q", text, place, got, want)
		}
	}
	for _, place := range []string{"row", "units.tsv", "params", "named", "whole", "broadcast", "*/", "*/meta"} {
		for text, want := range map[string]string{
			"DIR": "DIR", "DIR/r.fq": "DIR/r.fq", "A\tDIR/r.fq\r\nB\tDIR/a b\r\n": "DIR/r.fq", `{"ref":"DIR/a b"}`: "DIR/a b",
			"DIR/new,DIR/r.fq": "DIR/r.fq", "DIR/r.fq;DIR/new": "DIR/r.fq", "/usr/bin:DIR": "DIR", "--ref=DIR/r.fq -v": "DIR/r.fq",
			"DIR/*.fq": "DIR/*.fq", "DIR/[rs].fq": "DIR/[rs].fq", "DIR/r": "DIR/r*", "DIR/r{lane}": "DIR/r*", "file://DIR/r.fq": "DIR/r.fq",
			"DIR/new": "", "DIR/*.bam": "", "/tmp /dev/null /usr/bin /bin/sh / /* //": "", ">r/1\nACGT\n": "",
			"https://example.comDIR /home /api/users file://": "",
		} {
			check(place, text, want)
		}
		if place != "row" {
			check(place, "@PG\tCL:bwa DIR/r.fq\n##reference=DIR/r.fq\n\"GET DIR/r.fq HTTP/1.1\"\n", "")
			check(place, "\x00 DIR/r.fq", "")
		}
	}
	check("*/other", "DIR/r.fq", "")
	for place, before := range map[string]string{"c.yaml": "data: ", "config.sh": "DATA="} {
		for text, want := range map[string]string{"DIR": "DIR", "DIR/r.fq": "DIR/r.fq", "DIR/r": "DIR/r*", "DIR/new": "", "/tmp": ""} {
			check(place, before+text, want)
		}
	}
}
