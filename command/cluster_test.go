package command

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/command/term/exit"
)

// TestClusterWorkflow walks through a user's work with one agent.
func TestClusterWorkflow(t *testing.T) {
	startDev(t, "-clients", "2")
	ctx := context.Background()
	dir := t.TempDir()
	for name, text := range map[string]string{"a.txt": "one\n", "b.txt": "two\n", "c.md": "three\n"} {
		writeFile(t, filepath.Join(dir, name), text)
	}
	texts := "  input \"texts\" {\n    source = \"file://" + dir + "\"\n    mount  = \"/texts\"\n  }\n"
	task := "  task \"t\" {\n    driver = \"exec\"\n    config {\n      command = \"sh\"\n" +
		"      args = [\"-c\", \"cat $SHEAF_INPUT_TEXTS/*.txt > $SHEAF_OUTPUT_ALL/all.txt\"]\n    }\n  }\n"
	job := writeFile(t, filepath.Join(dir, "job.hcl"), "job \"words\" {\n"+texts+"  split {\n    glob = \"/*.txt\"\n  }\n"+task+
		"  output \"all\" {\n    path  = \"/all\"\n    merge = \"concat\"\n  }\n}\n")
	noMatch := writeFile(t, filepath.Join(dir, "none.hcl"), "job \"none\" {\n"+texts+"  split {\n    glob = \"/*.nope\"\n  }\n"+
		strings.Replace(task, "> $SHEAF_OUTPUT_ALL/all.txt", "", 1)+"}\n")
	resultDir := filepath.Join(dir, "result")
	t.Chdir(filepath.Dir(dir))
	relative := "./" + filepath.Base(dir) + ":/in"

	for _, c := range []struct {
		name string
		args []string
		code int
		out  string // part of stdout
		err  string // part of stderr
	}{
		{"preview", []string{"input", "preview", "-json", job}, 0,
			`{"index":1,"key":"","bytes":4,"atoms":[{"path":"/texts/b.txt","size":4,"dir":false,"input":"texts"}]}`, ""},
		{"preview without matches", []string{"input", "preview", "-json", noMatch}, 2, "", `glob "/*.nope" below "/texts" matched nothing`},
		{"plan", []string{"job", "plan", job}, 0, `would run 2 partitions`, ""},
		{"plan without matches", []string{"job", "plan", noMatch}, 2, "", "matched nothing"},
		{"run", []string{"job", "run", "-id", "first", "-o", resultDir, job}, 0, "", "first succeeded"},
		{"idempotent submission", []string{"job", "run", "-id", "first", job, "-q"}, 0, "first\n", ""},
		{"same ID, different job", []string{"job", "run", "-id", "first", noMatch}, 2, "", "first exists with another job"},
		{"nothing matched", []string{"job", "run", noMatch}, 3, "", `files such as "/texts/a.txt"`},
		{"one line, relative", []string{"job", "run", "-input", relative, "-glob", "/*.txt", "-name", "line", "-exec", "--", "true"}, 0, "",
			"line-"},
		{"its partitions", []string{"partition", "list", "line", "-q"}, 0, "0\n1\n", ""},
		{"flags after arguments", []string{"job", "status", "words", "-t", "{{.status}} {{.partitions.succeeded}}"}, 0, "succeeded 2\n",
			""},
		{"a prefix", []string{"job", "status", "fir", "-q"}, 0, "first\n", ""},
		{"results", []string{"job", "results", "first", "-q"}, 0, "all/all.txt\n", ""},
		{"results of one partition", []string{"job", "results", "first", "-partition", "1", "-o", resultDir + "-1"}, 0, "", "1 file"},
		{"results of unknown partition", []string{"job", "results", "first", "-partition", "2", "-o", resultDir + "-2"}, 2, "",
			"no partition 2"},
		{"a failure", []string{"job", "run", "-exec", "-name", "flaky", "-count", "3", "--", "sh", "-c",
			"[ $SHEAF_PARTITION_INDEX != 1 ] || { echo 'no \x1bluck' >&2; exit 9; }"}, 3, "", `    | no \x1bluck`},
		{"its log", []string{"job", "logs", "last", "-failed"}, 0, `| no \x1bluck`, ""},
		{"log of unknown partition", []string{"job", "logs", "last", "-partition", "7"}, 2, "", "no partition 7"},
		{"a log as JSON", []string{"job", "logs", "last", "-failed", "-json"}, 0, `{"partition":1,"attempt":3,"node":"`, ""},
		{"an empty log", []string{"job", "logs", "last", "-partition", "0"}, 0, "", "nothing on stdout"},
		{"explain", []string{"job", "explain", "last/1"}, 0, "exit code 9", ""},
		{"its outcome, watched", []string{"job", "status", "-watch", "last"}, 3, "failed", ""},
		{"second attempt succeeds", []string{"job", "run", "-exec", "-name", "second", "--", "sh", "-c",
			"[ $SHEAF_ATTEMPT != 1 ] || { echo reset by db7 >&2; exit 7; }"}, 0, "", "succeeded"},
		{"explain first attempt", []string{"job", "explain", "second/0"}, 0, "attempt 1 failed with exit code 7: reset by db7", ""},
		{"list attempts", []string{"partition", "status", "second/0"}, 0, "reset by db7", "-attempt N"},
		{"log of first attempt", []string{"job", "logs", "second", "-stderr", "-attempt", "1"}, 0, "| reset by db7\n", ""},
		{"a list", []string{"job", "list", "-filter", `status == "failed"`, "-t", "{{len .}}"}, 0, "2\n", ""},
		{"a page", []string{"job", "list", "-per-page", "1", "-json"}, 0, `"id": "first"`, "-page-token"},
		{"malformed filter", []string{"job", "list", "-filter", "status =="}, 2, "", "malformed filter"},
		{"partitions in a state", []string{"partition", "list", "flaky", "-state", "failed", "-q"}, 0, "1\n", ""},
		{"partitions by a filter", []string{"partition", "list", "flaky", "-filter", "exit_code == 9", "-q"}, 0, "1\n", ""},
		{"no such state", []string{"partition", "list", "flaky", "-state", "x"}, 2, "", "unknown partition state"},
		{"no such order", []string{"partition", "list", "flaky", "-sort", "x"}, 2, "", `unknown -sort "x"`},
		{"retry without failures", []string{"job", "retry", "first"}, 2, "", "none of its partitions has failed"},
		{"wait", []string{"job", "wait", "first"}, 0, "", "succeeded"},
		{"stop a finished run", []string{"job", "stop", "first"}, 0, "first succeeded", ""},
		{"inspect", []string{"job", "inspect", "first", "-t", "{{.job.name}}"}, 0, "words\n", ""},
		{"time out", []string{"job", "run", "-exec", "-id", "long", "-timeout", "50ms", "--", "sleep", "60"}, 124, "", "long continues."},
		{"stop", []string{"job", "stop", "long"}, 0, "long cancelled", ""},
		{"wait for a cancelled run", []string{"job", "wait", "long"}, 4, "", "long cancelled"},
		{"detach", []string{"job", "run", "-detach", "-id", "later", "-exec", "--", "true"}, 0, "later\n", "follow it"},
		{"detach without a result", []string{"job", "run", "-detach", "-id", "later", "-o", resultDir, "-exec", "--", "true"}, 0, "later\n",
			"warning: -o has no effect with -detach"},
		{"wait for it", []string{"job", "wait", "last", "-q"}, 0, "later\n", ""},
		{"a run to follow", []string{"job", "run", "-detach", "-id", "talks", "-exec", "-count", "2", "--", "sh", "-c",
			"echo begun; sleep 0.2; echo over"}, 0, "talks\n", ""},
		{"follow it", []string{"job", "logs", "-f", "talks"}, 0, "| over\n", ""},
		{"delete", []string{"job", "delete", "later"}, 0, "later deleted\n", ""},
		{"status of a deleted run", []string{"job", "status", "later"}, 2, "", `run "later" was deleted`},
		{"nodes", []string{"node", "list", "-t", "{{len .}}"}, 0, "2\n", ""},
		{"a node", []string{"node", "status", "dev-2"}, 0, "driver mock", ""},
		{"members", []string{"server", "members", "-q"}, 0, "dev\n", ""},
		{"version", []string{"version", "-t", "{{.client}} {{.agent}}"}, 0, "test test\n", ""},
	} {
		got := runCLI(ctx, c.args...)
		if got.code != c.code || !strings.Contains(got.out, c.out) || !strings.Contains(got.err, c.err) {
			t.Errorf("%s: got exit code %d, want %d\nstdout: %s\n  want: %s\nstderr: %s\n  want: %s",
				c.name, got.code, c.code, got.out, c.out, got.err, c.err)
		}
	}

	if b, err := os.ReadFile(filepath.Join(resultDir, "outputs/all/all.txt")); err != nil || string(b) != "one\ntwo\n" {
		t.Errorf("got merged output %q, %v, want both files", b, err)
	}
	testResume(t, resultDir)
	testStatusShape(t)
	testInspectOutputRuns(t)
	testNewestFirst(t)
}

// testInspectOutputRuns: the output of `agent job inspect` is a valid job file.
func testInspectOutputRuns(t *testing.T) {
	file := writeFile(t, filepath.Join(t.TempDir(), "run.json"), runCLI(context.Background(), "job", "inspect", "first").out)
	if got := runCLI(context.Background(), "job", "run", "-id", "again", file); got.code != 0 ||
		!strings.Contains(got.err, "again succeeded") {
		t.Errorf("got exit code %d and %s, want success", got.code, got.err)
	}
}

// testNewestFirst: people see the newest run first, programs get the order of the API's pages.
func testNewestFirst(t *testing.T) {
	if _, older, ok := strings.Cut(runCLI(context.Background(), "job", "list").out, "\nagain "); !ok ||
		!strings.Contains(older, "\nfirst ") {
		t.Errorf("got\n%s\nwant the older run after the newer one", older)
	}
	if got := runCLI(context.Background(), "job", "list", "-q").out; !strings.HasPrefix(got, "again\nfirst\n") {
		t.Errorf("got IDs\n%s\nwant them sorted", got)
	}
}

// testResume: a second download completes a partial result.
func testResume(t *testing.T, resultDir string) {
	all := filepath.Join(resultDir, "outputs/all/all.txt")
	writeFile(t, all, "on")
	if got := runCLI(context.Background(), "job", "results", "first", "-o", resultDir); got.code != 0 {
		t.Fatalf("got exit code %d and %s, want success", got.code, got.err)
	}
	if b, err := os.ReadFile(all); err != nil || string(b) != "one\ntwo\n" {
		t.Errorf("got resumed output %q, %v, want both files", b, err)
	}
}

// testStatusShape checks the JSON of a status, which programs rely on.
func testStatusShape(t *testing.T) {
	got := runCLI(context.Background(), "job", "status", "-json", "flaky")
	var s struct {
		ID, Name, Status, Error string
		Partitions              map[string]int
	}
	if err := json.Unmarshal([]byte(got.out), &s); err != nil {
		t.Fatalf("got %v, want JSON: %s", err, got.out)
	}
	if s.Name != "flaky" || s.Status != "failed" || !strings.HasPrefix(s.ID, "flaky-") || !strings.Contains(s.Error, "exit code 9") {
		t.Errorf("got %+v, want the failed run flaky", s)
	}
	for state, want := range map[string]int{"total": 3, "succeeded": 2, "failed": 1, "pending": 0, "assigned": 0, "running": 0,
		"cancelled": 0, "reused": 0} {
		if n, ok := s.Partitions[state]; !ok || n != want {
			t.Errorf("got %d partitions %s, want %d (present: %v)", n, state, want, ok)
		}
	}
}

// TestDevRestoresDataDir: an agent restarted with the same data directory, even a relative one, has its earlier
// state.
func TestDevRestoresDataDir(t *testing.T) {
	t.Chdir(t.TempDir())
	for start := range 2 {
		t.Run(fmt.Sprint("start ", start+1), func(t *testing.T) {
			startDev(t, "-data-dir", "state")
			if start == 0 {
				if got := runCLI(context.Background(), "job", "run", "-id", "kept", "-exec", "--", "echo", "said"); got.code != 0 {
					t.Fatalf("got exit code %d and %s, want success", got.code, got.err)
				}
			}
			if got := runCLI(context.Background(), "job", "status", "kept"); !strings.HasPrefix(got.out, "kept succeeded") {
				t.Errorf("got %s%s, want the stored run", got.out, got.err)
			}
			if got := runCLI(context.Background(), "job", "logs", "kept"); !strings.HasSuffix(got.out, "| said\n") {
				t.Errorf("got %s%s, want the stored log", got.out, got.err)
			}
		})
	}
}

// TestDetachAndInterrupt: Ctrl-C detaches from a cluster's run and prints how to reattach; it cancels a local run.
func TestDetachAndInterrupt(t *testing.T) {
	for name, c := range map[string]struct {
		local       bool
		code        int
		wantMessage string
	}{"a cluster's": {false, exit.Interrupted, "follow it:  agent job status -watch gone"},
		"a local": {true, exit.Cancelled, "the run was stopped"}} {
		t.Run(name, func(t *testing.T) {
			args := []string{"job", "run", "-exec", "-id", "gone", "--", "sleep", "60"}
			if c.local {
				t.Setenv("XDG_CONFIG_HOME", t.TempDir())
				args = append(args[:2:2], append([]string{"-local"}, args[2:]...)...)
			} else {
				startDev(t)
			}
			ctx, interrupt := context.WithCancel(context.Background())
			defer interrupt()
			var errs bytes.Buffer
			stderr := writerFunc(func(p []byte) {
				if errs.Write(p); strings.Contains(string(p), "gone  ") {
					interrupt()
				}
			})
			root, _ := newRoot(strings.NewReader(""), io.Discard, stderr, args...)
			err := root.ExecuteContext(ctx)
			if err == nil || exit.Code(err) != c.code {
				t.Errorf("got %v, want exit code %d", err, c.code)
			} else if text := errs.String() + err.Error(); !strings.Contains(text, c.wantMessage) {
				t.Errorf("got %s, want %s", text, c.wantMessage)
			}
			if !c.local {
				if got := runCLI(context.Background(), "job", "stop", "gone"); got.code != 0 ||
					!strings.Contains(got.out, "gone cancelled") {
					t.Errorf("got %+v, want a run that continued until it was stopped", got)
				}
			}
		})
	}
}

type writerFunc func(p []byte)

func (w writerFunc) Write(p []byte) (int, error) { w(p); return len(p), nil }

// TestLocal: one command runs a job without a cluster, and explains why an impossible one cannot be placed.
func TestLocal(t *testing.T) {
	t.Setenv("XDG_CONFIG_HOME", t.TempDir())
	got := runCLI(context.Background(), "job", "run", "-local", "-exec", "-count", "3", "--", "sh", "-c",
		"echo Partition=$SHEAF_PARTITION_INDEX")
	if got.code != 0 || got.out != "Partition=0\nPartition=1\nPartition=2\n" {
		t.Errorf("got %+v, want three lines in order", got)
	}
	huge := writeFile(t, filepath.Join(t.TempDir(), "huge.hcl"),
		"job \"huge\" {\n  task \"t\" {\n    driver = \"exec\"\n    config {\n      command = \"true\"\n    }\n    resources {\n"+
			"      memory = \"60TiB\"\n    }\n  }\n}\n")
	if got := runCLI(context.Background(), "job", "run", "-local", huge); got.code != exit.Unplaced ||
		!strings.Contains(got.err, "memory") {
		t.Errorf("got %+v, want exit code 5 and the reason", got)
	}
}
