package client

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/internal/testkit/inconclusive"
	"github.com/sheaf-run/agent/sheaf"
)

func withOutput(j *sheaf.Job) {
	j.Outputs = []sheaf.Output{{Name: "res", Path: "/out", Merge: sheaf.MergeUnion, OnConflict: sheaf.ConflictError}}
}

// outputFile is the path at which a client keeps the spy's output of an attempt.
func outputFile(cfg Config, attempt string) string {
	return filepath.Join(cfg.DataDir, "store", "runs", "r", "out", attempt, "res", "out.txt")
}

// waitForRemoval waits for a file to be deleted.
func waitForRemoval(t *testing.T, path string) {
	t.Helper()
	waitForFile(t, path, false)
}

// waitForFile waits for a file to be created, or to be deleted.
func waitForFile(t *testing.T, path string, want bool) {
	t.Helper()
	for deadline := time.Now().Add(waitTimeout); ; {
		if _, err := os.Stat(path); os.IsNotExist(err) != want {
			return
		}
		if time.Now().After(deadline) {
			inconclusive.Fatalf(t, "timed out: %s exists = %t", path, !want)
		}
		select {
		case <-time.After(5 * time.Millisecond):
		case <-t.Context().Done():
		}
	}
}

// TestOrphansAreQueried: a restarted client finds output without a record. It deletes the output only when
// the servers reply that it is not committed. Committed output stays even if its record is corrupt.
func TestOrphansAreQueried(t *testing.T) {
	const leftover = 1100 // more than one query holds
	l := newFakeLeader(t)
	cfg := l.config(withSpy)
	_, stop := l.start(cfg)
	l.run("r", spyJob(map[string]any{"write": "precious"}, withOutput), 1)
	l.assign("r", 0, 1, 1)
	l.result("r.0.1")
	l.disconnect() // the client has handled the ack
	stop()
	// As after a crash, when the client checks every run.
	if err := os.Remove(filepath.Join(cfg.DataDir, "store", "unsettled")); err != nil {
		t.Fatal(err)
	}

	segments, _ := filepath.Glob(filepath.Join(cfg.DataDir, "store", "runs", "r", "seg-*"))
	if len(segments) != 1 {
		t.Fatalf("segments: got %v, want one", segments)
	}
	b, err := os.ReadFile(segments[0])
	if err != nil {
		t.Fatal(err)
	}
	b[len(b)-20] ^= 0x40
	if err := os.WriteFile(segments[0], b, 0o600); err != nil {
		t.Fatal(err)
	}
	for p := range leftover {
		dir := filepath.Dir(outputFile(cfg, fmt.Sprintf("%d.1", p+1)))
		if err := os.MkdirAll(dir, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	half := outputFile(cfg, "7.1")
	if err := os.WriteFile(half, []byte("half"), 0o600); err != nil {
		t.Fatal(err)
	}

	l.mu.Lock()
	l.results = map[string]*result{}
	l.silent, l.verdict = true, wire.Verdict_VERDICT_SUPERSEDED
	l.verdicts = map[string]wire.Verdict{"r.0.1": wire.Verdict_VERDICT_ALREADY}
	l.mu.Unlock()
	l.start(cfg)
	l.mu.Lock()
	hello := l.hello
	l.mu.Unlock()
	if len(hello.GetQueued())+len(hello.GetExecuting())+len(hello.GetFinished()) != 0 {
		t.Errorf("got hello %v, want no executions", hello)
	}
	l.waitFor("the first are queried", func() bool { return len(l.results) > 0 })
	if _, err := os.Stat(half); err != nil {
		t.Fatalf("deleted before the verdict: %v", err)
	}
	l.mu.Lock()
	for id, r := range l.results {
		if r.outcome != sheaf.OutcomeLost {
			t.Errorf("%s: got outcome %v, want lost", id, r.outcome)
		}
	}
	queried := len(l.results)
	l.silent = false
	l.mu.Unlock()
	if queried > 1024 {
		t.Errorf("got %d concurrent queries, want at most 1024", queried)
	}
	l.disconnect() // the client repeats the queries without a verdict
	l.waitFor("all are queried", func() bool { return len(l.results) == leftover+1 })
	waitForRemoval(t, filepath.Dir(filepath.Dir(half)))
	waitForRemoval(t, filepath.Dir(filepath.Dir(outputFile(cfg, fmt.Sprintf("%d.1", leftover)))))
	if b, err := os.ReadFile(outputFile(cfg, "0.1")); err != nil || string(b) != "precious" {
		t.Errorf("committed output: got %q, %v, want it kept", b, err)
	}
}

// TestSupersededFailure: a superseded failure loses its output and keeps its log.
func TestSupersededFailure(t *testing.T) {
	l := newFakeLeader(t)
	l.verdict = wire.Verdict_VERDICT_SUPERSEDED
	cfg := l.config(withSpy)
	c, _ := l.start(cfg)
	l.run("r", spyJob(map[string]any{"write": "x", "exit": 7.0}, withOutput, func(j *sheaf.Job) {
		j.Failure.OnExit = []sheaf.ExitPolicy{{Codes: []int{7}, Action: sheaf.ActionIgnore}}
	}), 1)
	l.mu.Lock()
	l.silent = true
	l.mu.Unlock()
	l.assign("r", 0, 1, 1)
	if r := l.result("r.0.1"); r.outcome != sheaf.OutcomeFailed || r.failure != sheaf.FailExit || r.digest == [32]byte{} {
		t.Fatalf("got %+v, want an exit failure with a digest", r)
	}
	if _, err := os.Stat(outputFile(cfg, "0.1")); err != nil {
		t.Fatalf("before the verdict: got %v, want the output kept", err)
	}
	l.mu.Lock()
	l.silent = false
	l.mu.Unlock()
	l.disconnect()
	waitForRemoval(t, outputFile(cfg, "0.1"))
	if log := readLog(t, serveNodes(t, c), &wire.ReadLogRequest{Run: "r", Partition: 0, Attempt: 1}); !strings.Contains(log,
		"env SHEAF_PARTITION_INDEX=0\n") {
		t.Errorf("got log %q, want it kept", log)
	}
}

// TestGrace: a task gets its kill_timeout to end by itself. A task that cannot receive the signal gets none.
func TestGrace(t *testing.T) {
	l := newFakeLeader(t)
	c, _ := l.start(l.config(withSpy))
	n := serveNodes(t, c)
	for name, want := range map[string]string{"spy": "stop within 1000 ms\n", "deaf": "stop within 0 ms\n"} {
		job := spyJob(map[string]any{"hold": "/nonexistent"}, func(j *sheaf.Job) {
			j.Task.Driver, j.Task.Timeout = name, sheaf.Duration(100*time.Millisecond)
		})
		l.run(name, job, 1)
		l.assign(name, 0, 1, 1)
		if r := l.result(name + ".0.1"); r.failure != sheaf.FailTimeout {
			t.Errorf("%s: got %v %v, want a timeout", name, r.failure, r.text)
		}
		if log := readLog(t, n, &wire.ReadLogRequest{Run: name, Partition: 0, Attempt: 1}); !strings.HasSuffix(log, want) {
			t.Errorf("%s: got log %q, want %q at its end", name, log, want)
		}
	}
}

// TestScratchIsCleared: drivers' sockets are in the node's own directory, and the next agent removes the
// leftovers of a killed one.
func TestScratchIsCleared(t *testing.T) {
	l := newFakeLeader(t)
	cfg := l.config()
	leftover := filepath.Join(cfg.DataDir, "tmp", "plugin-dir1")
	if err := os.MkdirAll(leftover, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(leftover, "spool"), []byte("x"), 0o600); err != nil {
		t.Fatal(err)
	}
	_, stop := l.start(cfg)
	waitForRemoval(t, leftover)
	l.run("r", mockJob(map[string]any{}), 1)
	l.assign("r", 0, 1, 1)
	l.waitFor("the result", func() bool { return len(l.results) == 1 })
	if sockets, err := filepath.Glob(filepath.Join(cfg.DataDir, "tmp", "plugin-dir*", "*")); err != nil || len(sockets) == 0 {
		t.Errorf("got sockets %v, %v, want one in the node's directory", sockets, err)
	}
	stop()
	// The number of the last session stays: earlier versions clear it, see Client.markerPath.
	if rest, err := os.ReadDir(filepath.Join(cfg.DataDir, "tmp")); err != nil || len(rest) != 1 || rest[0].Name() != "session" {
		t.Errorf("after a clean shutdown: got %v, %v, want only the session marker", rest, err)
	}
}
