package executor

import (
	"strings"
	"testing"

	"github.com/sheaf-run/agent/data/output/store"
	"github.com/sheaf-run/agent/jobspec/shellscript"
	"github.com/sheaf-run/agent/sheaf"
)

func TestDiscardedFilesFailTheTask(t *testing.T) {
	shell := func(script string) *sheaf.Job {
		return &sheaf.Job{Outputs: []sheaf.Output{{Name: "sums", Path: "/sums"}},
			Task: sheaf.Task{Driver: "exec", Config: map[string]any{"args": []any{"-c", shellscript.StrictMode + script, sheaf.ShellName}}}}
	}
	program := &sheaf.Job{Outputs: []sheaf.Output{{Name: "sums", Path: "/sums"}}}
	allowsEmpty := shell("sort in/a > tmp")
	allowsEmpty.Outputs[0].AllowEmpty = true
	sent := func(script string) collection {
		return collection{job: shell("./run.sh"), files: []sheaf.JobFile{{Path: "run.sh", Data: []byte(script)}}}
	}
	uploaded := func(script string) collection {
		return collection{job: shell("./run.sh"), files: []sheaf.JobFile{{Path: "run.sh", Source: "upload://default/0"}},
			readUpload: func(string) ([]byte, error) { return []byte(script), nil }}
	}
	for name, c := range map[string]struct {
		work collection
		want string
	}{
		"beside an input":            {collection{job: shell("gzip -k in/a"), wroteInputs: true, isClean: true}, "write to sums/NAME"},
		"a program, beside an input": {collection{job: program, wroteInputs: true}, "write to $SHEAF_OUTPUT_SUMS/NAME"},
		"an index, and a result":     {collection{job: program, wroteInputs: true, hasFiles: true}, ""},
		"in the working directory":   {collection{job: shell("sort in/a > sorted")}, "write to sums/NAME"},
		"a filter without hits":      {collection{job: shell("sort in/a > tmp; pick tmp sums/")}, ""},
		"the same with a variable":   {collection{job: shell("sort in/a > tmp; pick tmp $SHEAF_OUTPUT_SUMS")}, ""},
		"a script that does not":     {sent("sort $1 > sorted"), "write to sums/NAME"},
		"a variable in a script":     {sent("sums = open('sorted', 'w')"), "write to sums/NAME"},
		"a script that names it":     {sent("sort $1 > tmp; pick tmp sums"), ""},
		"a script with its variable": {sent("os.environ['SHEAF_OUTPUT_SUMS']"), ""},
		"an upload that does not":    {uploaded("sort $1 > sorted"), "write to sums/NAME"},
		"an upload that names it":    {uploaded("sort $1 > tmp; pick tmp sums/"), ""},
		"allow_empty":                {collection{job: allowsEmpty}, ""},
		"a worker":                   {collection{job: shell("serve"), inWorker: true}, ""},
		"nothing left":               {collection{job: shell("true"), isClean: true}, ""},
		"no outputs":                 {collection{job: &sheaf.Job{}, wroteInputs: true}, ""},
	} {
		got := c.work.checkResultKept()
		if (got != nil) != (c.want != "") || got != nil && !strings.Contains(got.message, c.want) {
			t.Errorf("%s: got %+v, want %q", name, got, c.want)
		}
	}
}

func TestTruncatedStdoutFailsWithoutOutputs(t *testing.T) {
	const limit = 256 << 10
	s, err := store.Open(t.TempDir(), store.Options{Stdout: limit})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	run, err := s.Run("r")
	if err != nil {
		t.Fatal(err)
	}
	for i, c := range []struct {
		size    int
		outputs []sheaf.Output
		fails   bool
	}{{2 * limit, nil, true}, {limit, nil, false}, {2 * limit, []sheaf.Output{{Name: "o"}}, false}} {
		logs, err := run.Logs(store.Key{Partition: i, Attempt: 1})
		if err == nil {
			_, err = logs.Write(false, make([]byte, c.size))
		}
		if err != nil {
			t.Fatal(err)
		}
		work := collection{job: &sheaf.Job{Outputs: c.outputs}, logWriter: &logWriter{logs: logs}}
		if got := work.checkResultKept(); (got != nil) != c.fails {
			t.Errorf("%d bytes and %d outputs: got %+v, want a failure = %t", c.size, len(c.outputs), got, c.fails)
		}
	}
}
