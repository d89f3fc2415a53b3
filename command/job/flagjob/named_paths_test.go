package flagjob

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/userfiles/treetest"
)

func TestCheckNamedPaths(t *testing.T) {
	dir := treetest.Write(t, map[string]string{"out/a/res/r": "", "out/a/mine": "", "out/own.txt": "", "raw/1": "", "in/1": "",
		"res/x": ""})
	const rejected = `error: job "b" would read`
	for script, want := range map[string]string{
		"cat out/a/res/r":                 rejected,
		"wc <./out/a/res/new":             rejected,
		`cat "$PWD"/out/a/res/*`:          rejected,
		"cd /; cat DIR/out/a/res/r":       rejected,
		"rows":                            `error: job "b" would take its rows`,
		"echo see out/a/res/r":            "",
		"cat out/a/mine out/own.txt in/1": "",
		"cat out/*.txt":                   "",
		"grep -f res/x >res/y":            "",
	} {
		var stderr strings.Builder
		b := &Builder{UI: &output.UI{Stderr: &stderr}, ResultDir: filepath.Join(dir, "out")}
		job := shellJob(dir, "b", strings.ReplaceAll(script, "DIR", dir))
		if script == "rows" {
			job.Split = &sheaf.Split{Rows: &sheaf.Rows{File: "out/a/res/r"}}
		}
		attach(t, b, dir, job)
		if err := b.CheckNamedPaths([]*sheaf.Job{shellJob(dir, "a", "true"), job}); err != nil {
			stderr.WriteString("error: " + err.Error())
		}
		if got := stderr.String(); !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("%s: got %q, want %q", script, got, want)
		}
	}
}
