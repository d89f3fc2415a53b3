package inputs

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// TestRows: each row of a table becomes a partition, whose values reach the program unchanged. The result has a table
// with what each of them printed. With reuse, only new rows run.
func TestRows(t *testing.T) {
	t.Parallel()
	a := harness.StartDev(t)
	dir := t.TempDir()
	table := filepath.Join(dir, "runs.csv")
	write(t, table, "\ufeffname;temp (C);note\r\na;-1,5;\"two\nlines\"\r\nb;007;=1+1\r\n")
	spec := filepath.Join(dir, "job.hcl")
	write(t, spec, `
job "simulate" {
  reuse = true
  split {
    rows = "runs.csv"
  }
  task "t" {
    driver = "exec"
    config {
      command = "/bin/sh"
      args    = ["-c", "echo first; printf '%s|' \"$0\" \"$1\"", "${row["temp (C)"]}", "${row.note}"]
    }
  }
}
`)
	results := func(id string) string {
		t.Helper()
		out := filepath.Join(dir, id)
		a.MustRun("job", "run", "-id", id, "-o", out, spec)
		b, err := os.ReadFile(filepath.Join(out, "results.csv"))
		if err != nil {
			t.Fatal(err)
		}
		return string(b)
	}
	want := "name,temp (C),note,status,exit_code,last_line\n" +
		"a,\"-1,5\",\"two\nlines\",succeeded,0,lines|\n" +
		"b,007,'=1+1,succeeded,0,007|=1+1|\n"
	if got := results("one"); got != want {
		t.Errorf("results.csv: got\n%s\nwant\n%s", got, want)
	}
	write(t, table, "name;temp (C);note\nnew;3;x\na;-1,5;\"two\nlines\"\nb;007;=1+1\n")
	if got := results("two"); !strings.Contains(got, "new,3,x,succeeded,0,3|x|\n") ||
		!strings.Contains(got, "b,007,'=1+1,reused,0,007|=1+1|\n") {
		t.Errorf("results.csv: got\n%s\nwant the new row run and the others reused", got)
	}
	if got := a.MustRun("partition", "list", "two"); !strings.Contains(got, `name=new temp (C)=3 note=x`) {
		t.Errorf("got\n%s\nwant the values of the new row", got)
	}
	write(t, table, "name;temp (C);note\na;1\n")
	if r := a.Run("job", "run", spec); r.Code != 2 ||
		!strings.Contains(r.Stderr, "runs.csv:2: the table has 3 columns, and this row has 2") {
		t.Errorf("got exit code %d, want 2 and the expected message:\n%s", r.Code, r.Stderr)
	}
}
