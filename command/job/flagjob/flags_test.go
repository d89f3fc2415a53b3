package flagjob

import (
	"cmp"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/sheaf-run/agent/sheaf"
)

// TestRecordFlags: a table becomes pieces by flags alone, or by flags that change a jobspec, and {} is the piece.
func TestRecordFlags(t *testing.T) {
	want := sheaf.Split{Glob: "/**", BatchSize: 1, Records: sheaf.RecordsCSV, MaxBytes: 1 << 20, Header: 1}
	f := jobFlags{exec: true, inputs: []string{"/srv:/in"}, records: recordFlags{kind: "csv", maxBytes: "1MiB", header: 1}}
	job, err := f.newJob([]string{"wc", "{}"}, &pflag.FlagSet{})
	if err != nil {
		t.Fatal(err)
	}
	if args := job.Task.Config["args"]; !reflect.DeepEqual(*job.Split, want) || !reflect.DeepEqual(args, []any{"${item.path}"}) {
		t.Errorf("got split %+v and args %q, want %+v and the item", *job.Split, args, want)
	}
	job.Split, job.Count = nil, 1
	job.Task.Config["args"] = []any{}
	if err := (&jobFlags{records: f.records}).override(job, &pflag.FlagSet{}); err != nil || !reflect.DeepEqual(*job.Split, want) {
		t.Errorf("overridden jobspec: got %+v, %v, want %+v", job.Split, err, want)
	}
	c, zero := new(cobra.Command), new(jobFlags)
	zero.records.bind(c)
	if err := cmp.Or(c.Flags().Set("header", "0"), zero.override(job, &pflag.FlagSet{})); err != nil || !job.Split.NoHeader {
		t.Errorf("only -header 0: got %+v, %v, want it stated", job.Split, err)
	}
	f.records.maxBytes = "5q"
	if _, err := f.newJob([]string{"wc"}, &pflag.FlagSet{}); err == nil {
		t.Error("-max-bytes 5q: got no error, want one")
	}
}

// TestPathsAreLiteral: a path with an escape sequence, as in './run%20a', means exactly that directory.
func TestPathsAreLiteral(t *testing.T) {
	cwd, err := os.Getwd()
	if err != nil {
		t.Fatal(err)
	}
	for location, want := range map[string]string{
		"./run%20a":          sheaf.FileURL(filepath.Join(cwd, "run%20a")),
		"/data/100%/a?b#c d": "file:///data/100%25/a%3Fb%23c%20d",
		"/data/$${x}/${y}":   "file:///data/$$%7Bx%7D/$%7By%7D",
		"file:///run%20a":    "file:///run%20a",
		"s3://bucket/a%20b/": "s3://bucket/a%20b/",
	} {
		f := jobFlags{wasm: location, inputs: []string{location + ":/in"}}
		job, err := f.newJob(nil, &pflag.FlagSet{})
		if err != nil {
			t.Errorf("%q: %v", location, err)
			continue
		}
		if module := job.Task.Config["module"]; job.Inputs[0].Source != want || module != want {
			t.Errorf("%q: got source %q and module %q, want %q", location, job.Inputs[0].Source, module, want)
		}
	}
}

func TestSweepFlag(t *testing.T) {
	f := jobFlags{exec: true, items: itemFlags{sweeps: []string{"lr=0.10,1e-3", `city="New York, NY",Paris`, "seed=1..3"}}}
	job, err := f.newJob([]string{"train", "--lr", "{lr}"}, &pflag.FlagSet{})
	if err != nil {
		t.Fatal(err)
	}
	want := []sheaf.Parameter{{Name: "lr", Values: []string{"0.10", "1e-3"}}, {Name: "city", Values: []string{"New York, NY", "Paris"}},
		{Name: "seed", Values: []string{"1..3"}}}
	if !slices.EqualFunc(job.Split.Sweep, want, func(a, b sheaf.Parameter) bool {
		return a.Name == b.Name && slices.Equal(a.Values, b.Values)
	}) {
		t.Errorf("got sweep %q, want %q", job.Split.Sweep, want)
	}
	for _, invalid := range []string{"lr", "=1", "lr=", "lr=1\n2", "lr=0.1..0.5", "lr=1..99999999"} {
		f := jobFlags{exec: true, items: itemFlags{sweeps: []string{invalid}}}
		if _, err := f.newJob([]string{"train"}, &pflag.FlagSet{}); err == nil {
			t.Errorf("-sweep %q: got no error, want one", invalid)
		}
	}
	duplicate := itemFlags{sweeps: []string{"x=1", "x=2"}}
	if _, err := duplicate.parameters(); err == nil {
		t.Error("duplicate parameter: got no error, want one")
	}
}

// TestTrailingSlashes: flags rejected the slash after a directory, which jobspecs accept.
func TestTrailingSlashes(t *testing.T) {
	f := jobFlags{exec: true, inputs: []string{"/srv:/in/"}, glob: "*", basePath: "/in/sub/", outputs: []string{"out:/out//"}}
	job, err := f.newJob([]string{"true"}, &pflag.FlagSet{})
	for _, step := range []string{"new job", "overridden job"} {
		if err != nil {
			t.Fatal(err)
		}
		got := []string{job.Inputs[0].Mount, job.Split.BasePath, job.Outputs[0].Path}
		if want := []string{"/in", "/in/sub", "/out"}; !slices.Equal(got, want) {
			t.Errorf("%s: got %q, want %q", step, got, want)
		}
		err = f.override(job, &pflag.FlagSet{})
	}
}
