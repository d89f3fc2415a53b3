package drivertest

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/sheaf"
)

func needsProgram(c Capabilities) bool          { return c.Program }
func needsSignals(c Capabilities) bool          { return c.Program && c.Signals }
func needsMounts(c Capabilities) bool           { return c.Program && c.Mounts }
func needsNoSymlinks(c Capabilities) bool       { return needsMounts(c) && c.NoSymlinks }
func needsWorkDir(c Capabilities) bool          { return c.Program && c.WorkDir }
func needsMemory(c Capabilities) bool           { return c.Program && c.Memory }
func needsMemoryAndSignals(c Capabilities) bool { return c.Program && c.Memory && c.Signals }
func needsPids(c Capabilities) bool             { return c.Program && c.Pids }
func needsPeak(c Capabilities) bool             { return c.Program && c.Peak }

func checks() []check {
	return []check{
		{"prepare is idempotent", nil, testPrepareTwice},
		{"a bad config is rejected as invalid", nil, testInvalidConfigs},
		{"a config that cannot be read does not start", nil, testUnreadableConfig},
		{"exit codes", nil, testExitCodes},
		{"a killed task has the exit code of its signal", nil, testKilled},
		{"stdout and stderr are separate", nil, testSeparateStreams},
		{"many short executions", nil, testManyShort},
		{"stopping an unknown or finished execution is a no-op", nil, testStopUnknown},
		{"logs are whole and in order", needsProgram, testLogOrder},
		{"a long line is whole", needsProgram, testLongLine},
		{"environment as given", needsProgram, testEnvironment},
		{"arguments as given", needsProgram, testArguments},
		{"arguments that are not UTF-8", needsProgram, testNonUTF8Arguments},
		{"stdin is empty", needsProgram, testEmptyStdin},
		{"endless output gets backpressure", needsProgram, testBackpressure},
		{"a busy loop can be stopped", needsProgram, testStopBusyLoop},
		{"a crash has the exit code of its signal", needsSignals, testCrash},
		{"a signal can be caught", needsSignals, testCatchSignal},
		{"a task that ignores its signal is killed", needsSignals, testIgnoreSignal},
		{"orphans are killed", needsSignals, testOrphans},
		{"temporary files are its own", needsSignals, testTempFiles},
		{"inputs are read-only and its own", needsMounts, testInputs},
		{"an input that became a link is rejected", needsNoSymlinks, testReplacedInput},
		{"hostile file names", needsMounts, testHostileNames},
		{"outputs can be written", needsMounts, testOutputs},
		{"files of the job are in its working directory", needsWorkDir, testJobFiles},
		{"its working directory can be an output", needsWorkDir, testWorkingDirOutput},
		{"memory limit", needsMemory, testMemoryLimit},
		{"an OOM kill of a child is reported although the task succeeds", needsMemoryAndSignals, testChildOOMKill},
		{"a task ends after an OOM kill of its child", needsMemoryAndSignals, testWaitForKilledChild},
		{"pids limit", needsPids, testPidsLimit},
		{"memory and cpu time are measured", needsPeak, testUsage},
		{"samples show which tasks are busy", needsProgram, testSamples},
	}
}

func testPrepareTwice(t *testing.T, b *fixture) {
	first, second := b.prepare(t), b.prepare(t)
	if first.GetDigest() != second.GetDigest() {
		t.Errorf("got digests %q and %q for the same config, want equal ones", first.GetDigest(), second.GetDigest())
	}
	b.handle = second.GetHandle()
	// Another run that prepared the same task releases its handle. The second handle stays valid.
	if err := b.driver.Release(context.Background(), first.GetHandle()); err != nil {
		t.Errorf("release: %v", err)
	}
	if err := b.driver.Release(context.Background(), "no such handle"); err != nil {
		t.Errorf("release of an unknown handle: %v", err)
	}
	wantExit(t, b.session.Run(b.start(t, "exit", "0")), 0)
}

func testInvalidConfigs(t *testing.T, b *fixture) {
	bad := map[string][]byte{"no JSON": []byte(`{`), "an unknown argument": []byte(`{"no_such_argument": 1}`)}
	maps.Copy(bad, b.Bad)
	for name, config := range bad {
		_, err := b.driver.Prepare(context.Background(), &driverpb.PrepareRequest{Run: b.run, ConfigJson: config, StateDir: b.stateDir})
		if sheaf.ClassOf(err) != sheaf.Invalid {
			t.Errorf("%s: got %v (class %s), want class invalid", name, err, sheaf.ClassOf(err))
		}
	}
}

func testUnreadableConfig(t *testing.T, b *fixture) {
	start := b.start(t, "exit", "0")
	start.ConfigJson = []byte(`{`)
	if x := b.session.Run(start).Exited; !x.GetNotStarted() || x.GetError() == "" {
		t.Errorf("exited = %v, want not started and why", x)
	}
}

func testExitCodes(t *testing.T, b *fixture) {
	for _, code := range []int32{0, 1, 3, 42, 255} {
		before := time.Now().UnixMilli()
		r := b.session.Run(b.start(t, "exit", fmt.Sprint(code)))
		wantExit(t, r, code)
		// Both sides use the machine's clock.
		if startedMs := r.Exited.GetStartedUnixMs(); startedMs < before-1 || startedMs > time.Now().UnixMilli()+1 ||
			r.Exited.GetDurationMs() < 0 {
			t.Errorf("started at %d for %d ms, want since %d", startedMs, r.Exited.GetDurationMs(), before)
		}
	}
}

func testSeparateStreams(t *testing.T, b *fixture) {
	r := b.succeed(t, b.start(t, "print", "to out \x1b[31m\aé\n", "to err"))
	wantOut(t, r, "to out \x1b[31m\aé\n")
	if string(r.Stderr) != "to err" {
		t.Errorf("got stderr %q, want %q", r.Stderr, "to err")
	}
}

// testManyShort starts many executions, 8 concurrently, with different exit codes.
func testManyShort(t *testing.T, b *fixture) {
	starts := make(chan *driverpb.Start, b.Short)
	want := map[string]int32{}
	for i := range b.Short {
		start := b.start(t, "exit", fmt.Sprint(i%7))
		want[start.GetExecution()] = int32(i % 7)
		starts <- start
	}
	close(starts)
	var workers sync.WaitGroup
	var mu sync.Mutex
	ended := 0
	for range shortConcurrency {
		workers.Go(func() {
			for start := range starts {
				x := b.session.Run(start).Exited
				if x.GetExitCode() != want[start.GetExecution()] || x.GetSignal() != "" || x.GetNotStarted() {
					t.Errorf("%v, want exit code %d", x, want[start.GetExecution()])
				}
				mu.Lock()
				ended++
				mu.Unlock()
			}
		})
	}
	workers.Wait()
	if ended != b.Short {
		t.Errorf("got %d finished executions, want %d", ended, b.Short)
	}
}

func testStopUnknown(t *testing.T, b *fixture) {
	b.session.Stop("never-was.0.1", "SIGTERM", time.Second)
	start := b.start(t, "exit", "3")
	wantExit(t, b.session.Run(start), 3)
	b.session.Stop(start.GetExecution(), "SIGKILL", 0)
	wantExit(t, b.session.Run(b.start(t, "exit", "3")), 3)
}

func testLogOrder(t *testing.T, b *fixture) {
	const n = 20000
	r := b.succeed(t, b.start(t, "lines", fmt.Sprint(n)))
	for stream, got := range map[string][]byte{"out": r.Stdout, "err": r.Stderr} {
		var want bytes.Buffer
		for i := range n {
			fmt.Fprintf(&want, "%s %d\n", stream, i)
		}
		if !bytes.Equal(got, want.Bytes()) {
			t.Errorf("std%s has %d bytes that end %q, want %d bytes", stream, len(got), truncate(got), want.Len())
		}
	}
}

func testLongLine(t *testing.T, b *fixture) {
	const n = 3<<20 + 17
	r := b.succeed(t, b.start(t, "bytes", fmt.Sprint(n)))
	if len(r.Stdout) != n || bytes.Count(r.Stdout, []byte("x")) != n {
		t.Errorf("stdout has %d bytes, want %d of x", len(r.Stdout), n)
	}
}

func testEnvironment(t *testing.T, b *fixture) {
	t.Setenv("SHEAF_TEST_LEAK", "of the host's environment")
	start := b.start(t, "env")
	start.Env = []string{"EMPTY=", "SHEAF_PARTITION_INDEX=7", "SPACED=a  b\nc='\"$HOME\""}
	r := b.succeed(t, start)
	// A line-by-line comparison would split the value that spans two lines.
	got := string(r.Stdout)
	for _, e := range start.GetEnv() {
		if !strings.Contains("\n"+got, "\n"+e+"\n") {
			t.Errorf("%q is missing in %q", e, got)
			continue
		}
		got = strings.TrimPrefix(strings.Replace("\n"+got, "\n"+e+"\n", "\n", 1), "\n")
	}
	for line := range strings.Lines(got) {
		name, _, _ := strings.Cut(strings.TrimSpace(line), "=")
		if name != "" && !slices.Contains(append(b.Env, "PATH"), name) {
			t.Errorf("got variable %q, want only the task's own", line)
		}
	}
}

func testArguments(t *testing.T, b *fixture) {
	args := []string{"", " ", "a b", `"`, `'`, "$HOME", "`id`", "$(id)", "a\nb", "*", "-rf", "--", "\\", "é世", "\x1b[2J",
		strings.Repeat("l", 10000)}
	r := b.succeed(t, b.start(t, append([]string{"args"}, args...)...))
	var want strings.Builder
	for _, a := range args {
		fmt.Fprintf(&want, "%q\n", a)
	}
	wantOut(t, r, want.String())
}

// testNonUTF8Arguments: names of files are bytes, and need not be UTF-8. A driver that cannot pass them on reports that.
func testNonUTF8Arguments(t *testing.T, b *fixture) {
	start := b.start(t, "args", "caf?", "\U000f0041")
	start.ConfigJson = bytes.Replace(start.ConfigJson, []byte("caf?"), []byte("caf\xe9"), 1)
	start.Env = []string{"NAME=caf\xe9"}
	r := b.session.Run(start)
	if x := r.Exited; x.GetNotStarted() && strings.Contains(x.GetError(), "UTF-8") {
		return
	}
	wantOut(t, r, fmt.Sprintf("%q\n%q\n", "caf\xe9", "\U000f0041"))
}

func testEmptyStdin(t *testing.T, b *fixture) {
	wantOut(t, b.succeed(t, b.start(t, "stdin")), "0 bytes, <nil>\n")
}
