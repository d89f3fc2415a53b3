package drivertest

import (
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/sheaf"
)

// residue is something that a task tries to leave to the next one in its container.
type residue struct {
	name        string
	args        []string                // of the program's verb leave
	harmless    bool                    // the container must be reused. Otherwise a driver may either reset or replace it
	mayFail     bool                    // the task may hit a limit, or stop its own container
	hostNetwork bool                    // both tasks have the host's network
	needs       func(Capabilities) bool // nil: every driver
}

// Each row leaves one kind of residue: if a driver replaced the container for one, the row would say nothing about another.
var residues = []residue{
	{name: "nothing", args: []string{"nothing"}, harmless: true},
	{name: "files in tmp", args: []string{"tree", "/tmp"}, harmless: true},
	{name: "links out of its output", args: []string{"links", "/out"}, harmless: true},
	{name: "an input that is written", args: []string{"tampering", "/in", "a"}, harmless: true},
	{name: "flags of its stdout", args: []string{"nonblocking"}, harmless: true},
	{name: "its own settings", args: []string{"settings"}, harmless: true},
	{name: "SIGKILL for PID 1", args: []string{"kill"}, harmless: true},
	{name: "a connection in the host's network", args: []string{"connection"}, harmless: true, hostNetwork: true},

	{name: "a file in shm", args: []string{"file", "/dev/shm"}},
	{name: "a directory in shm", args: []string{"directory", "/dev/shm"}},
	{name: "files in run", args: []string{"tree", "/run"}},
	{name: "permissions of tmp", args: []string{"permissions", "/tmp"}},
	{name: "permissions of directories in memory", args: []string{"permissions", "/run", "/dev/shm"}},
	{name: "shared memory", args: []string{"shm"}},
	{name: "semaphores", args: []string{"sem"}},
	{name: "a message queue", args: []string{"msg"}},
	{name: "a POSIX message queue", args: []string{"queue"}},
	{name: "a connection in TIME_WAIT", args: []string{"connection"}},

	{name: "a process", args: []string{"process"}},
	{name: "a daemon that ignores signals", args: []string{"daemon", os.DevNull}},
	{name: "a daemon that holds its output", args: []string{"daemon", "/out/held"}},
	{name: "a fork bomb", args: []string{"bomb"}, mayFail: true, needs: needsPids},
	{name: "too much memory", args: []string{"memory", "200"}, mayFail: true},
	{name: "too much memory in files", args: []string{"big-file", "/tmp", "200"}, mayFail: true, needs: needsMemory},

	{name: "the priority of all its user's processes", args: []string{"priority"}},
	{name: "the scheduling policy of PID 1", args: []string{"policy"}},
	{name: "the IO priority of PID 1", args: []string{"io-priority"}},
	{name: "the CPU mask of PID 1", args: []string{"cpu-mask"}},
	{name: "the limits of PID 1", args: []string{"limits"}},
	{name: "the oom_score_adj of PID 1", args: []string{"proc", "oom_score_adj", "1000"}},
	{name: "the coredump_filter of PID 1", args: []string{"proc", "coredump_filter", "0"}},
	{name: "PID 1 attacked", args: []string{"attack"}, mayFail: true},
	{name: "PID 1 attacked by its own user", args: []string{"attack-as-init"}, mayFail: true},
}

// RunPool runs only the checks of [Capabilities.Pool]: whatever a task does, the next one finds its container as it would find a new one.
// [Run] includes them.
func RunPool(t *testing.T, s Subject) {
	hostPIDs, err := os.Readlink("/proc/self/ns/pid")
	if err != nil {
		t.Fatal(err)
	}
	input := writeTree(t, map[string]string{"a": "input"})
	before := readTree(t, input)
	b := &poolFixture{fixture: open(t, s.withDefaults(), t.TempDir()), input: input, hostPIDs: hostPIDs}
	b.Share = "a task"
	for _, r := range residues {
		if r.needs != nil && !r.needs(s.Can) {
			continue
		}
		if !t.Run(r.name, func(t *testing.T) { b.testResidue(t, r) }) {
			b.Share = "after " + r.name // the next row must not inherit the residue
		}
	}
	b.session.On(t)
	if got := readTree(t, input); !maps.Equal(got, before) {
		t.Errorf("got the input %q, want %q", got, before)
	}
	if err := b.session.Close(); err != nil {
		t.Error(err)
	}
}

// poolFixture runs tasks that may all use the same container.
type poolFixture struct {
	*fixture
	input    string
	hostPIDs string // the test's PID namespace, in which the program must not touch other processes
}

func (b *poolFixture) testResidue(t *testing.T, r residue) {
	b.session.On(t)
	defer b.session.On(silentTB{t})
	first := b.runTask(t, r, r.args...)
	t.Logf("first task: exit code %d, stderr %q", first.Exited.GetExitCode(), truncate(first.Stderr))
	if !r.mayFail {
		wantExit(t, first, 0)
	}
	next := b.runTask(t, r, "nothing")
	wantExit(t, next, 0)
	want, firstContainer := parseState(t, first)
	got, nextContainer := parseState(t, next)
	for _, name := range slices.Sorted(maps.Keys(want)) {
		if got[name] != want[name] && (name != "connections" || !r.hostNetwork) {
			t.Errorf("%s of the next task: got %q, want %q", name, got[name], want[name])
		}
	}
	t.Logf("container reused: %t", nextContainer == firstContainer)
	if r.harmless && nextContainer != firstContainer {
		t.Errorf("got the container %q, want that of the first task, %q", nextContainer, firstContainer)
	}
}

// runTask runs a task with a new output. It prints what it finds, and then leaves a residue.
func (b *poolFixture) runTask(t *testing.T, r residue, args ...string) *Result {
	t.Helper()
	out := writeTree(t, nil)
	if err := os.Chmod(out, 0o777); err != nil {
		t.Fatal(err)
	}
	start := b.start(t, append([]string{"leave", b.hostPIDs}, args...)...)
	start.Mounts = []*driverpb.Mount{{Source: b.input, Target: "/in", ReadOnly: true}, {Source: out, Target: "/out", Exclusive: true}}
	start.SampleMemory = true // for drivers without cgroups
	if r.hostNetwork {
		start.Network = sheaf.NetworkHost
	}
	return b.session.Run(start)
}

// parseState returns what a task has found, by name, and the identity of its container.
func parseState(t *testing.T, r *Result) (state map[string]string, container string) {
	t.Helper()
	state = map[string]string{}
	for line := range strings.Lines(string(r.Stdout)) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), ": ")
		if name == "container" { // it comes last
			return state, value
		}
		state[name] = value
	}
	t.Fatalf("got %v, stdout %q and stderr %q, want the state of a container", r.Exited, truncate(r.Stdout), truncate(r.Stderr))
	return nil, ""
}
