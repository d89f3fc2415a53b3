package command

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/sheaf-run/agent/sheaf"
)

// TestQuickJobReadsThePathsGiven: a path with an escape sequence, as in './run%20a', means exactly that directory.
func TestQuickJobReadsThePathsGiven(t *testing.T) {
	here, err := os.Getwd()
	if err != nil {
		t.Fatal(err)
	}
	for given, want := range map[string]string{
		"./run%20a":          sheaf.FileURL(filepath.Join(here, "run%20a")),
		"/data/100%/a?b#c d": "file:///data/100%25/a%3Fb%23c%20d",
		"/data/$${x}/${y}":   "file:///data/$$%7Bx%7D/$%7By%7D",
		"file:///run%20a":    "file:///run%20a",
		"s3://bucket/a%20b/": "s3://bucket/a%20b/",
	} {
		q := quickJob{wasm: given, inputs: []string{given + ":/in"}}
		job, err := q.job(nil, &pflag.FlagSet{})
		if err != nil {
			t.Errorf("%q: %v", given, err)
			continue
		}
		if module := job.Task.Config["module"]; job.Inputs[0].Source != want || module != want {
			t.Errorf("%q reads %q and runs %q, want %q", given, job.Inputs[0].Source, module, want)
		}
	}
}

// TestCommandOrJobspec: a command behind -- is a program, unless it is the name of a jobspec.
func TestCommandOrJobspec(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	write(t, "three.hcl", countedJob)
	write(t, "three", countedJob)
	script := write(t, "script.sh", "#!/bin/sh\n")
	if err := os.Chmod(script, 0o755); err != nil {
		t.Fatal(err)
	}
	for args, want := range map[string]string{
		"-- three.hcl":         `command = "true"`,
		"-- three":             `command = "true"`,
		"-- ./script.sh":       `command = "./script.sh"`,
		"-- ls":                `command = "ls"`,
		"-- wc -l three.hcl":   `command = "wc"`,
		"-j 2 -- sort -u":      "constant = 2",
		"-count 3 -exec -- ls": "count = 3",
	} {
		out, code, err := run(t, strings.Fields("job run -print "+args)...)
		if code != 0 || !strings.Contains(out, want) {
			t.Errorf("%s: code %d, %v, printed %s", args, code, err, out)
		}
	}
	if _, code, err := run(t, "job", "run", "-print", "--", "missing.hcl"); code != ExitUsage ||
		!strings.Contains(err.Error(), "missing.hcl") {
		t.Errorf("a missing jobspec: code %d, %v", code, err)
	}
}
