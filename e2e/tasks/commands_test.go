package tasks

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/jobtest"
	"github.com/sheaf-run/agent/internal/testkit/needs"
	"github.com/sheaf-run/agent/sheaf"
)

// TestFileChanges: a file that changes between split and run fails only its own partition, with the reason.
func TestFileChanges(t *testing.T) {
	t.Parallel()
	needs.Root(t) // for the mounts of its tasks
	a := harness.StartDev(t)
	inputDir := t.TempDir()
	for i := range 3 {
		write(t, filepath.Join(inputDir, fmt.Sprint(i)), "as it was listed\n")
	}
	// The first partition to run changes another's file, which the split has already recorded.
	script := "if [ $SHEAF_PARTITION_INDEX = 0 ]; then echo more >> " + inputDir +
		"/2; fi; if [ $SHEAF_PARTITION_INDEX = 2 ]; then while [ $(wc -c < " + inputDir + "/2) = 17 ]; do sleep 0.02; done; fi"
	r := a.Run("job", "run", "-id", "changes", jobspec(t, fmt.Sprintf(`
job "changes" {
  input "in" {
    source = "file://%s"
    mount  = "/in"
  }
  split {
    glob = "/*"
  }
  task "read" {
    driver = "exec"
    config {
      %s
    }
  }
  retry {
    attempts = 1
  }
}`, inputDir, shellConfig(script))))
	if r.Code != 3 || !strings.Contains(r.Stderr, "changed") || !strings.Contains(r.Stderr, "/in/2") {
		t.Errorf("got exit code %d, want 3 and the file's name:\n%s", r.Code, r.Stderr)
	}
	if strings.Contains(r.Stderr, "job retry") || !strings.Contains(r.Stderr, "submit the job again") {
		t.Errorf("got\n%s\nwant advice to resubmit: a retry would fail again", r.Stderr)
	}
	for i, want := range []sheaf.PartitionState{sheaf.PartitionSucceeded, sheaf.PartitionSucceeded, sheaf.PartitionFailed} {
		if p := a.Partitions("changes")[i]; p.State != want {
			t.Errorf("partition %d: got %+v, want %s", i, p, want)
		}
	}
}

// TestStop: a cancelled run ends its tasks, keeps committed outputs, and exits waiting commands with code 4. Cancelling
// it again is not an error.
func TestStop(t *testing.T) {
	t.Parallel()
	needs.Root(t)
	a := harness.StartDev(t)
	inputDir := t.TempDir()
	held := filepath.Join(inputDir, "held")
	write(t, held, "")
	w := jobtest.WatchOpens(t, held)
	a.MustRun("job", "run", "-detach", "-id", "stopped",
		jobspec(t, jobtest.ShellJob("stopped", 2, `if [ $SHEAF_PARTITION_INDEX = 1 ]; then exec 3<`+held+`; sleep 1000; fi`, "")))
	a.WaitRun("stopped", "one is committed and one runs", func(s sheaf.RunSummary) bool {
		return s.Partitions.Succeeded == 1 && len(w.Running()) == 1
	})
	for range 2 {
		a.MustRun("job", "stop", "stopped")
	}
	harness.WaitFor(t, "the task has exited", func() bool { return len(w.Running()) == 0 })
	if r := a.Run("job", "wait", "stopped"); r.Code != 4 {
		t.Errorf("wait for a cancelled run: got exit code %d, want 4:\n%s", r.Code, r.Stderr)
	}
	if s := a.Status("stopped"); s.Status != sheaf.RunCancelled || s.Partitions.Succeeded != 1 || s.Partitions.Cancelled != 1 {
		t.Errorf("got %+v, want one partition succeeded and one cancelled", s.RunStub)
	}
}

// TestJobTimeout: a run that exceeds its own timeout fails with that reason.
func TestJobTimeout(t *testing.T) {
	t.Parallel()
	a := harness.StartDev(t)
	r := a.Run("job", "run", jobspec(t, jobtest.ShellJob("late", 3, "sleep 1000", `timeout = "500ms"`)))
	if s := a.Status("late"); r.Code != 3 || s.Status != sheaf.RunFailed || !strings.Contains(r.Stderr, "500ms") {
		t.Errorf("got exit code %d, want 3 and the expected message; the run is %+v:\n%s", r.Code, s.RunStub, r.Stderr)
	}
}

// TestStopAfter: after stop_after failures, the remaining partitions are cancelled without starting.
func TestStopAfter(t *testing.T) {
	t.Parallel()
	a := harness.StartDev(t)
	started := t.TempDir()
	r := a.Run("job", "run", "-id", "hopeless",
		jobspec(t, jobtest.ShellJob("hopeless", 2000, `: > `+started+`/$SHEAF_PARTITION_INDEX; exit 9`,
			"failure {\n stop_after = 5\n }\n retry {\n attempts = 1\n }")))
	s := a.Status("hopeless")
	if r.Code != 3 || s.Status != sheaf.RunFailed {
		t.Fatalf("got exit code %d, want 3; the run is %+v", r.Code, s.RunStub)
	}
	if p := s.Partitions; p.Failed <= 5 || p.Cancelled == 0 || p.Failed+p.Cancelled != 2000 {
		t.Errorf("got %+v, want more than 5 failed and the rest cancelled", p)
	}
	files, err := os.ReadDir(started)
	if err != nil || len(files) < 6 || len(files) >= 2000 {
		t.Errorf("got %d started partitions, %v, want more than 5 and not all", len(files), err)
	}
}

// TestRunReferences: a run is named by its ID, a unique prefix of it, its job's name or `last`; one ID is one run.
func TestRunReferences(t *testing.T) {
	t.Parallel()
	a := harness.StartDev(t)
	spec := jobspec(t, jobtest.ShellJob("named", 1, "true", ""))
	a.MustRun("job", "run", "-id", "first-1", spec)
	a.MustRun("job", "run", "-id", "second-2", spec)
	for ref, want := range map[string]sheaf.RunID{"first-1": "first-1", "first": "first-1", "f": "first-1", "named": "second-2",
		"last": "second-2", "sec": "second-2"} {
		if got := a.Status(ref).ID; got != want {
			t.Errorf("%q: got %s, want %s", ref, got, want)
		}
	}
	a.MustRun("job", "run", "-id", "first-2", spec)
	for _, c := range []struct {
		ref   string
		wants []string
	}{{"first", []string{"first-1", "first-2"}}, {"nobody", []string{"nobody"}}} {
		r := a.Run("job", "status", c.ref)
		for _, want := range c.wants {
			if r.Code != 2 || !strings.Contains(r.Stderr, want) {
				t.Errorf("status of %q: got exit code %d, want 2 and the expected message:\n%s", c.ref, r.Code, r.Stderr)
			}
		}
	}
	a.MustRun("job", "run", "-id", "first-1", spec)
	if got := a.Partitions("first-1")[0].Attempt; got != 1 {
		t.Errorf("got %d attempts of a run submitted twice, want 1", got)
	}
	r := a.Run("job", "run", "-id", "first-1", jobspec(t, jobtest.ShellJob("named", 2, "true", "")))
	if r.Code != 2 || !strings.Contains(r.Stderr, "first-1") {
		t.Errorf("another job under the same ID: got exit code %d, want 2 and the expected message:\n%s", r.Code, r.Stderr)
	}
}

// TestRetryCommand: only the failed or the named partitions run again, in the same run.
func TestRetryCommand(t *testing.T) {
	t.Parallel()
	a := harness.StartDev(t)
	dir := t.TempDir()
	script := `echo try >> ` + dir + `/$SHEAF_PARTITION_INDEX
        if [ $SHEAF_PARTITION_INDEX -ge 3 ] && [ ! -e ` + dir + `/mended ]; then echo broken >&2; exit 9; fi
        echo result > $SHEAF_OUTPUT_OUT/$SHEAF_PARTITION_INDEX`
	spec := jobspec(t, jobtest.ShellJob("mend", 6, script, jobtest.OutBlock+"\n retry {\n attempts = 1\n }"))
	if r := a.Run("job", "run", "-id", "mend", spec); r.Code != 3 {
		t.Fatalf("got exit code %d, want 3:\n%s", r.Code, r.Stderr)
	}
	attempts := func() (n []int) {
		for i := range 6 {
			n = append(n, strings.Count(read(t, dir, fmt.Sprint(i)), "try"))
		}
		return n
	}
	if r := a.Run("job", "retry", "-partition", "0", "mend"); r.Code != 2 {
		t.Errorf("retry a succeeded partition: got exit code %d, want 2:\n%s", r.Code, r.Stderr)
	}
	a.MustRun("job", "retry", "-partition", "4", "mend")
	if r := a.Run("job", "wait", "mend"); r.Code != 3 {
		t.Errorf("the partition fails again: got exit code %d, want 3:\n%s", r.Code, r.Stderr)
	}
	if got, want := attempts(), []int{1, 1, 1, 1, 2, 1}; !slices.Equal(got, want) {
		t.Errorf("got attempts %v, want %v", got, want)
	}
	write(t, filepath.Join(dir, "mended"), "")
	a.MustRun("job", "retry", "-failed", "mend")
	a.MustRun("job", "wait", "mend")
	if got, want := attempts(), []int{1, 1, 1, 2, 3, 2}; !slices.Equal(got, want) {
		t.Errorf("got attempts %v, want %v", got, want)
	}
	out := filepath.Join(t.TempDir(), "result")
	a.MustRun("job", "results", "-o", out, "mend")
	for i := range 6 {
		if got := read(t, out, "outputs", "out", fmt.Sprint(i)); got != "result\n" {
			t.Errorf("partition %d: got %q, want \"result\\n\"", i, got)
		}
	}
}

// TestPartialResults: committed outputs can be downloaded during the run, all or by partition. A wait that times out exits
// with 124. Logs of running and failed partitions are readable.
func TestPartialResults(t *testing.T) {
	t.Parallel()
	a := harness.StartDev(t)
	dir := t.TempDir()
	gate := filepath.Join(dir, "gate")
	script := `echo result > $SHEAF_OUTPUT_OUT/$SHEAF_PARTITION_INDEX
        echo first; echo second; echo third
        case $SHEAF_PARTITION_INDEX in
        1) echo bad luck >&2; exit 9;;
        2) ` + jobtest.WaitForFile(gate) + `;;
        esac; echo last`
	a.MustRun("job", "run", "-detach", "-id", "partial",
		jobspec(t, jobtest.ShellJob("partial", 3, script, jobtest.OutBlock+"\n retry {\n attempts = 1\n }")))
	a.WaitRun("partial", "two are done", func(s sheaf.RunSummary) bool {
		return s.Partitions.Succeeded == 1 && s.Partitions.Failed == 1 && s.Partitions.Running == 1
	})
	if r := a.Run("job", "wait", "-timeout", "100ms", "partial"); r.Code != 124 {
		t.Errorf("wait with a timeout: got exit code %d, want 124:\n%s", r.Code, r.Stderr)
	}
	if r := a.Run("job", "results", "-o", filepath.Join(dir, "no"), "partial"); r.Code != 2 {
		t.Errorf("results of an unfinished run: got exit code %d, want 2:\n%s", r.Code, r.Stderr)
	}
	for flag, args := range map[string][]string{"partial": {"-partial"}, "partition": {"-partition", "0"}} {
		out := filepath.Join(dir, flag)
		if r := a.Run(append(append([]string{"job", "results", "-o", out}, args...), "partial")...); r.Code != 3 {
			t.Errorf("%s: got exit code %d, want 3:\n%s", flag, r.Code, r.Stderr)
		}
		if got := read(t, out, "outputs", "out", "0", "0"); got != "result\n" {
			t.Errorf("%s: got %q from partition 0, want \"result\\n\"", flag, got)
		}
		if _, err := os.Stat(filepath.Join(out, "outputs", "out", "2")); err == nil {
			t.Errorf("%s: the result has an uncommitted output", flag)
		}
	}
	if got := a.MustRun("job", "logs", "-failed", "partial"); !strings.HasPrefix(got, "1@") || !strings.HasSuffix(got, "| bad luck\n") ||
		strings.Count(got, "\n") != 1 {
		t.Errorf("got %q, want the stderr of partition 1", got)
	}
	if got := a.MustRun("job", "logs", "-partition", "0", "-tail", "2", "partial"); strings.Count(got, "\n") != 2 ||
		!strings.Contains(got, "| third\n") || !strings.HasSuffix(got, "| last\n") {
		t.Errorf("got %q, want the last two lines", got)
	}
	followed := follow(a, "job", "logs", "-f", "-partition", "2", "partial")
	for _, want := range []string{"first", "second", "third"} {
		if got := <-followed; !strings.HasSuffix(got, "| "+want) {
			t.Errorf("got line %q, want %q", got, want)
		}
	}
	write(t, gate, "")
	if got := <-followed; !strings.HasSuffix(got, "| last") {
		t.Errorf("got %q, want the last line", got)
	}
	if got, more := <-followed; more {
		t.Errorf("got %q, want the end of the log", got)
	}
	if r := a.Run("job", "wait", "partial"); r.Code != 3 {
		t.Errorf("got exit code %d, want 3:\n%s", r.Code, r.Stderr)
	}
}

// follow runs a command and sends its lines as they are printed; the channel is closed when the command ends.
func follow(a *harness.Agent, args ...string) <-chan string {
	a.T.Helper()
	ctx, stop := context.WithTimeout(context.Background(), harness.Timeout)
	cmd := exec.CommandContext(ctx, harness.Binary, args...)
	cmd.Env = append(os.Environ(), a.Env()...)
	out, err := cmd.StdoutPipe()
	if err != nil {
		a.T.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		a.T.Fatal(err)
	}
	lines := make(chan string)
	go func() {
		defer close(lines)
		for s := bufio.NewScanner(out); s.Scan(); {
			lines <- s.Text()
		}
	}()
	a.T.Cleanup(func() {
		stop()
		for range lines {
		}
		_ = cmd.Wait()
	})
	return lines
}

// TestUnplaceable: a job that fits on no node waits and reports why; -local exits with code 5.
func TestUnplaceable(t *testing.T) {
	t.Parallel()
	a := harness.StartDev(t)
	spec := jobspec(t, `
job "giant" {
  task "t" {
    driver = "exec"
    config {
      command = "true"
    }
    resources {
      memory = "1000GiB"
    }
  }
}`)
	a.MustRun("job", "run", "-detach", "-id", "giant", spec)
	a.WaitRun("giant", "it reports why it waits", func(s sheaf.RunSummary) bool {
		return strings.Contains(strings.Join(s.Waiting, "\n"), "memory")
	})
	var explanation struct {
		Reasons []struct {
			What string `json:"what"`
		} `json:"reasons"`
	}
	if err := json.Unmarshal([]byte(a.MustRun("job", "explain", "-json", "giant")), &explanation); err != nil {
		t.Fatal(err)
	}
	if len(explanation.Reasons) == 0 || !strings.Contains(fmt.Sprint(explanation.Reasons), "memory") {
		t.Errorf("got %+v, want a reason about memory", explanation)
	}
	if r := harness.Run("job", "run", "-local", spec); r.Code != 5 || !strings.Contains(r.Stderr, "memory") {
		t.Errorf("unplaceable local job: got exit code %d, want 5 and the expected message:\n%s", r.Code, r.Stderr)
	}
}
