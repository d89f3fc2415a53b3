package command

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/userfiles/treetest"
)

// shellJob returns a jobspec with a script and the output out.
func shellJob(script string) string {
	return fmt.Sprintf("job \"j\" {\n  shell = %q\n  output \"out\" {}\n}\n", script)
}

// TestResultsOfFailedRun: half a result was delivered with exit code 0.
func TestResultsOfFailedRun(t *testing.T) {
	startDev(t)
	t.Chdir(t.TempDir())
	wantExit(t, exit.OK, "", "job", "run", "-id", "good", "-collect", "--", "touch", "a")
	wantExit(t, exit.OK, "", "job", "results", "good", "-o", "whole")
	wantExit(t, exit.RunFailed, "", "job", "run", "-id", "bad", "-retries", "0", "--", "false")
	wantExit(t, exit.RunFailed, "is incomplete", "job", "results", "bad", "-partial", "-o", "half")
	if _, err := os.Stat("half/manifest.json"); err != nil {
		t.Errorf("got %v, want what exists written", err)
	}
}

func TestResultsOfOneOutput(t *testing.T) {
	startDev(t)
	t.Chdir(treetest.Write(t, map[string]string{
		"job.hcl": "job \"j\" {\nshell = \"touch rows/a total/b\"\noutput \"rows\" {}\noutput \"total\" {}\n}"}))
	wantExit(t, exit.OK, "", "job", "run", "job.hcl")
	wantExit(t, exit.OK, "1 file", "job", "results", "j", "-output", "total", "-o", "one")
	for name, want := range map[string]bool{"outputs/total/b": true, "outputs/rows": false, "partitions": false} {
		if _, err := os.Stat("one/" + name); (err == nil) != want {
			t.Errorf("%s: got %v, want it to exist: %t", name, err, want)
		}
	}
	if got := runCLI(t.Context(), "job", "results", "j", "-output", "total", "-q"); got.out != "total/b\n" {
		t.Errorf("got %+v, want a list of total/b", got)
	}
	wantExit(t, exit.Usage, "rows, total", "job", "results", "j", "-output", "sum")
}

// TestOutputsWithoutResultDir: they ended with the temporary cluster.
func TestOutputsWithoutResultDir(t *testing.T) {
	t.Setenv("XDG_STATE_HOME", t.TempDir())
	t.Chdir(treetest.Write(t, map[string]string{"files.hcl": shellJob("echo kept > out/a"), "none.hcl": shellJob("ls out")}))
	const note = "the outputs of j are in "
	got := runCLI(t.Context(), "job", "run", "-local", "files.hcl")
	_, folder, isKept := strings.Cut(got.err, note)
	if got.code != exit.OK || !isKept {
		t.Fatalf("got %+v, want the folder named", got)
	}
	folder, _, _ = strings.Cut(folder, "\n")
	wantContent(t, filepath.Join(folder, "out", "a"), "kept\n")
	for _, args := range [][]string{{"none.hcl"}, {"-o", "result", "files.hcl"}} {
		got = runCLI(t.Context(), append([]string{"job", "run", "-local"}, args...)...)
		if got.code != exit.OK || strings.Contains(got.err, note) {
			t.Errorf("%q: got %+v, want no folder", args, got)
		}
	}
}

// TestUnwrittenResult: a result that cannot be written to -o costs no task, unless an input has changed since.
func TestUnwrittenResult(t *testing.T) {
	for name, wantRuns := range map[string]string{"same input": "run\n", "changed input": "run\nrun\n"} {
		t.Run(name, func(t *testing.T) {
			t.Setenv("XDG_STATE_HOME", t.TempDir())
			elsewhere := t.TempDir()
			script := fmt.Sprintf("[ -e %[1]s/runs ] || touch %[1]s/disk; echo run >> %[1]s/runs; echo kept > out/a", elsewhere)
			spec := strings.Replace(shellJob(script), "  output", "  input \"data\" { source = \"data\" }\n  output", 1)
			t.Chdir(treetest.Write(t, map[string]string{"j.hcl": spec, "data/a": "1"}))
			dir := filepath.Join(elsewhere, "disk", "result")
			if got := runCLI(t.Context(), "job", "run", "-local", "-o", dir, "j.hcl"); got.code == exit.OK ||
				!strings.Contains(got.err, "the result is kept in") {
				t.Fatalf("got %+v, want a failure that keeps the result", got)
			}
			if err := os.Remove(filepath.Dir(dir)); err != nil {
				t.Fatal(err)
			}
			if name == "changed input" {
				writeFile(t, "data/a", "2")
			}
			wantExit(t, exit.OK, "", "job", "run", "-local", "-o", dir, "j.hcl")
			wantContent(t, filepath.Join(dir, "outputs", "out", "a"), "kept\n")
			wantContent(t, filepath.Join(elsewhere, "runs"), wantRuns)
		})
	}
}

// TestMissedFileIsSent: a task that does without a file next to its jobspec runs again with it, and prints once. No secret file is sent.
func TestMissedFileIsSent(t *testing.T) {
	t.Setenv("XDG_STATE_HOME", t.TempDir())
	reads := func(start, rest string) string { // the name is in no text of the job
		return fmt.Sprintf("job \"j\" {\n  shell = %q\n}\n", "f="+start+"; cat \"$f\""+rest+" 2>/dev/null || echo default")
	}
	t.Chdir(treetest.Write(t, map[string]string{"settings.ini": "mine\n", ".env": "KEY=1\n",
		"missed.hcl": reads("sett", "ings.ini"), "absent.hcl": reads("oth", "er.ini"), "secret.hcl": reads(".e", "nv")}))
	for spec, want := range map[string]string{"missed.hcl": "mine\n", "absent.hcl": "default\n"} {
		if got := runCLI(t.Context(), "job", "run", "-local", spec); got.code != exit.OK || got.out != want {
			t.Errorf("%s: got %+v, want the output %q", spec, got, want)
		}
	}
	wantExit(t, exit.RunFailed, `".env" looks like a secret`, "job", "run", "-local", "secret.hcl")
}
