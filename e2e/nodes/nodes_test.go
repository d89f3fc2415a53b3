package nodes

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/jobtest"
	"github.com/sheaf-run/agent/sheaf"
)

// TestDrain: a node is drained during a run. Its executions end there, nothing new starts, and the outputs of this and
// an earlier run move. When the node is gone permanently, nothing is missing.
func TestDrain(t *testing.T) {
	t.Parallel()
	f := jobtest.StartFleet(t, 3)
	write(t, f.Gate(), "")
	f.Server.MustRun("job", "run", "-q", "-id", "earlier", f.GatedJob("earlier", 12, 12))
	if err := os.Remove(f.Gate()); err != nil {
		t.Fatal(err)
	}
	f.Server.MustRun("job", "run", "-detach", "-id", "live", f.GatedJob("live", 24, 8))
	busy := func(name string) (n int) {
		for _, p := range f.PartitionsOn("live", name) {
			if p.State == sheaf.PartitionAssigned || p.State == sheaf.PartitionRunning {
				n++
			}
		}
		return n
	}
	victim := -1
	harness.WaitFor(t, "a node runs as much as it can and has more", func() bool {
		for i := range f.Clients {
			if name := "w" + strconv.Itoa(i); busy(name) > 2 && len(f.PartitionsOn("earlier", name)) > 0 {
				victim = i
			}
		}
		return victim >= 0
	})
	name := "w" + strconv.Itoa(victim)
	f.Server.MustRun("node", "drain", "-no-wait", name)
	harness.WaitFor(t, "what "+name+" has not started has moved", func() bool { return busy(name) == 2 })
	if got := f.Server.MustRun("node", "status", name); !strings.Contains(got, "draining: 2 executions") {
		t.Errorf("got status\n%s\nwant two executions draining", got)
	}
	if r := f.Server.Run("node", "eligibility", "-enable", name); r.Code == 0 || !strings.Contains(r.Stderr, "-cancel") {
		t.Errorf("enable a draining node: got exit code %d, want a failure and the expected message\n%s", r.Code, r.Stderr)
	}
	write(t, f.Gate(), "")
	f.Server.MustRun("node", "drain", name)
	f.Server.MustRun("job", "wait", "live")
	for _, run := range []string{"earlier", "live"} {
		if assigned := f.PartitionsOn(run, name); len(assigned) > 0 {
			t.Errorf("got %d outputs of run %s on %s, want 0", len(assigned), run, name)
		}
	}
	for _, p := range f.Server.Partitions("live") {
		if p.Failures != 0 || p.Losses != 0 {
			t.Errorf("partition %d: got %+v, want no failures or losses", p.Index, p)
		}
	}
	if r := f.Server.Run("node", "purge", name); r.Code == 0 {
		t.Error("purged a ready node, want an error")
	}
	f.Clients[victim].Kill()
	if err := os.RemoveAll(f.Clients[victim].DataDir); err != nil {
		t.Fatal(err)
	}
	harness.WaitFor(t, name+" is down", func() bool { return f.Node(name).Status == sheaf.NodeDown })
	f.Server.MustRun("node", "purge", name)
	if r := f.Server.Run("node", "status", name); r.Code == 0 {
		t.Error("the purged node still exists")
	}
	f.CheckResult("earlier", 12)
	f.CheckResult("live", 24)
}

// TestDrainForced: the executions on a node are killed immediately and run elsewhere, without counting as retries. A node
// whose drain is cancelled is used again.
func TestDrainForced(t *testing.T) {
	t.Parallel()
	f := jobtest.StartFleet(t, 2)
	f.Server.MustRun("job", "run", "-detach", "-id", "held", f.GatedJob("held", 4, 0))
	f.Server.WaitRun("held", "all slots are full", func(s sheaf.RunSummary) bool { return s.Partitions.Running == 4 })
	f.Server.MustRun("node", "drain", "-force", "w0")
	if assigned := f.PartitionsOn("held", "w0"); len(assigned) > 0 {
		t.Errorf("got %+v on w0, want nothing", assigned)
	}
	if got := f.Node("w0"); got.Eligible || got.Drain == nil || got.Drain.Done == nil {
		t.Errorf("w0 is %+v", got)
	}
	f.Server.MustRun("node", "drain", "-cancel", "w0")
	write(t, f.Gate(), "")
	f.Server.MustRun("job", "wait", "held")
	f.Server.MustRun("job", "run", "-detach", "-id", "again", f.GatedJob("again", 4, 4))
	f.Server.MustRun("job", "wait", "again")
	if assigned := f.PartitionsOn("again", "w0"); len(assigned) == 0 {
		t.Error("got no partitions on w0 after its drain was cancelled, want some")
	}
	for _, p := range f.Server.Partitions("held") {
		if p.Failures != 0 || p.Losses != 0 {
			t.Errorf("partition %d: got %+v, want no failures or losses", p.Index, p)
		}
	}
	f.CheckResult("held", 4)
}

// TestMissingOutputs: if the merge finds a corrupt record, the node reports it and the output is recreated. Outputs found missing after the
// run are counted, and recreated on request.
func TestMissingOutputs(t *testing.T) {
	t.Parallel()
	f := jobtest.StartFleet(t, 2)
	f.Server.MustRun("job", "run", "-detach", "-id", "r", f.GatedJob("r", 8, 7, jobtest.OneCopy))
	f.Server.WaitRun("r", "all but one are committed", func(s sheaf.RunSummary) bool { return s.Partitions.Succeeded == 7 })
	for i, a := range f.Clients {
		if len(f.PartitionsOn("r", "w"+strconv.Itoa(i))) == 0 {
			continue
		}
		segments, err := filepath.Glob(filepath.Join(a.DataDir, "client", "store", "runs", "r", "seg-*"))
		if err != nil || len(segments) == 0 {
			t.Fatalf("no segment: %v", err)
		}
		b := []byte(read(t, segments[0]))
		index := strings.Index(string(b), `"output":"out"`) // in the first record's manifest
		if index < 0 {
			t.Fatal("the segment has no manifest")
		}
		b[index+3] ^= 0x20
		if err := os.WriteFile(segments[0], b, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write(t, f.Gate(), "")
	f.Server.MustRun("job", "wait", "r")
	again := 0
	for _, p := range f.Server.Partitions("r") {
		if p.Attempt > 1 {
			again++
		}
		if p.Failures != 0 {
			t.Errorf("partition %d: got %+v, want no failures", p.Index, p)
		}
	}
	if again == 0 {
		t.Error("got no second attempts, want the corrupt outputs recreated")
	}
	f.CheckResult("r", 8)

	victim := f.Server.Partitions("r")[3]
	gone := 0
	for _, a := range f.Clients {
		dir := filepath.Join(a.DataDir, "client", "store", "runs", "r", "out", fmt.Sprintf("3.%d", victim.Attempt))
		if _, err := os.Stat(dir); err == nil {
			gone++
			if err := os.RemoveAll(dir); err != nil {
				t.Fatal(err)
			}
		}
	}
	if gone != 1 {
		t.Fatalf("got output 3 on %d nodes, want 1", gone)
	}
	if r := f.Server.Run("job", "results", "-o", filepath.Join(t.TempDir(), "result"), "r"); r.Code == 0 {
		t.Fatal("downloaded a result with a missing output, want an error")
	}
	harness.WaitFor(t, "the loss is counted", func() bool { return f.Server.Status("r").Unreached == 1 })
	f.Server.MustRun("job", "retry", "-lost", "r")
	f.Server.MustRun("job", "wait", "r")
	f.CheckResult("r", 8)
	if got := f.Server.Status("r"); got.Unreached != 0 || got.Generation != 2 {
		t.Errorf("got %+v, want generation 2 with all outputs", got)
	}
}

// TestLostNodeOutputs: a merge that needs outputs on a lost node waits for the grace period, and then has them recreated.
func TestLostNodeOutputs(t *testing.T) {
	t.Parallel()
	f := jobtest.StartFleet(t, 2)
	f.Server.MustRun("job", "run", "-detach", "-id", "r", f.GatedJob("r", 8, 6, jobtest.OneCopy))
	f.Server.WaitRun("r", "all but two are committed", func(s sheaf.RunSummary) bool { return s.Partitions.Succeeded == 6 })
	if len(f.PartitionsOn("r", "w0")) == 0 {
		t.Fatal("got no outputs on w0, want some")
	}
	f.Clients[0].Kill()
	harness.WaitFor(t, "w0 is down", func() bool { return f.Node("w0").Status == sheaf.NodeDown })
	write(t, f.Gate(), "")
	f.Server.MustRun("job", "wait", "r")
	f.CheckResult("r", 8)
	f.Clients[0].Start()
}

// TestDeletedRunsLeaveNodes: the outputs of deleted runs disappear from every node's disk, even if the node was away at that time.
func TestDeletedRunsLeaveNodes(t *testing.T) {
	t.Parallel()
	f := jobtest.StartFleet(t, 2)
	write(t, f.Gate(), "")
	dirs := func() (n int) {
		for _, a := range f.Clients {
			if _, err := os.Stat(filepath.Join(a.DataDir, "client", "store", "runs", "r")); err == nil {
				n++
			}
		}
		return n
	}
	f.Server.MustRun("job", "run", "-q", "-id", "r", f.GatedJob("r", 8, 8))
	if dirs() != 2 {
		t.Fatalf("got the run's data on %d nodes, want 2", dirs())
	}
	f.Clients[1].Kill()
	f.Server.MustRun("job", "delete", "r")
	harness.WaitFor(t, "the node that is there has deleted it", func() bool { return dirs() == 1 })
	f.Clients[1].Start()
	harness.WaitFor(t, "the node that was away has deleted it", func() bool { return dirs() == 0 })
}

// TestDuplicateNodes: of two live nodes with the same name, the second is rejected with the reason. So is a second agent with
// a copy of the first one's data directory, even while the first is away, until an operator adopts the copy.
func TestDuplicateNodes(t *testing.T) {
	t.Parallel()
	f := jobtest.StartFleet(t, 1)
	spawn := func(name, dataDir string) *harness.Agent {
		a := f.NewClient(name)
		a.DataDir = dataDir
		a.Spawn()
		return a
	}
	harness.WaitFor(t, "w0 is there", func() bool { return f.Node("w0").Status == sheaf.NodeReady })
	copied := t.TempDir()
	f.Clients[0].Stop()
	if err := os.CopyFS(filepath.Join(copied, "client"), os.DirFS(filepath.Join(f.Clients[0].DataDir, "client"))); err != nil {
		t.Fatal(err)
	}
	f.Clients[0].Start()
	f.Server.MustRun("job", "run", "-detach", "-id", "held", f.GatedJob("held", 2, 0))
	f.Server.WaitRun("held", "both run", func(s sheaf.RunSummary) bool { return s.Partitions.Running == 2 })

	for name, x := range map[string]struct{ name, dir, want string }{
		"the same name": {"w0", t.TempDir(), "another node is called w0"},
		"the same data": {"w1", copied, "another agent runs with this node's identity"},
	} {
		a := spawn(x.name, x.dir)
		harness.WaitFor(t, name+" is rejected", func() bool { return strings.Contains(a.Log(), x.want) })
		a.Stop()
	}
	write(t, f.Gate(), "")
	f.Server.MustRun("job", "wait", "held")
	for _, p := range f.Server.Partitions("held") {
		if p.Attempt != 1 {
			t.Errorf("partition %d: got %+v, want one attempt", p.Index, p)
		}
	}

	id := f.Node("w0").ID
	f.Clients[0].Stop()
	a := spawn("w1", copied)
	harness.WaitFor(t, "the copy is rejected while the original is down", func() bool { return strings.Contains(a.Log(), "older copy") })
	a.Stop()
	if got := a.Log(); !strings.Contains(got, "agent node adopt") {
		t.Errorf("got log\n%s\nwant the command that adopts the copy", got)
	}
	f.Server.MustRun("node", "adopt", "-data-dir", copied)
	a = spawn("w1", copied)
	harness.WaitFor(t, "the copy takes the node's place", func() bool { return f.Node(string(id)).Name == "w1" })
	a.Stop()
}

// TestFrozenClient: an agent and its children are frozen for longer than the lease, and then continue. By then, its work has
// run elsewhere: each partition is committed once, and the outputs of the thawed agent are deleted.
func TestFrozenClient(t *testing.T) {
	t.Parallel()
	f := jobtest.StartFleet(t, 2)
	f.Server.MustRun("job", "run", "-detach", "-id", "r", f.GatedJob("r", 4, 0, jobtest.OneCopy))
	f.Server.WaitRun("r", "all run", func(s sheaf.RunSummary) bool { return s.Partitions.Running == 4 })
	assigned := f.PartitionsOn("r", "w0")
	if len(assigned) == 0 {
		t.Fatal("got no tasks on w0, want some")
	}
	thaw := freeze(t, f.Clients[0].Process().PID())
	harness.WaitFor(t, "w0 is down", func() bool { return f.Node("w0").Status == sheaf.NodeDown })
	write(t, f.Gate(), "")
	f.Server.MustRun("job", "wait", "r")
	thaw()
	harness.WaitFor(t, "w0 is back", func() bool { return f.Node("w0").Status == sheaf.NodeReady })
	harness.WaitFor(t, "the thawed client's outputs are deleted", func() bool {
		remaining, err := filepath.Glob(filepath.Join(f.Clients[0].DataDir, "client", "store", "runs", "r", "out", "*"))
		return err == nil && len(remaining) == 0
	})
	for _, p := range f.Server.Partitions("r") {
		if p.State != sheaf.PartitionSucceeded || p.Node != f.Node("w1").ID {
			t.Errorf("partition %d: got %+v, want it succeeded on w1", p.Index, p)
		}
	}
	for _, p := range assigned {
		if now := f.Server.Partitions("r")[p.Index]; now.Attempt < 2 || now.Losses != 1 {
			t.Errorf("frozen partition %d: got %+v, want another attempt and one loss", p.Index, now)
		}
	}
	f.CheckResult("r", 4)
}

// freeze stops a process and its descendants, and returns a function that continues them, which otherwise happens at
// the end of the test. Because children may start others before they are stopped, freeze repeats until a pass finds no
// new process.
func freeze(t *testing.T, pid int) (thaw func()) {
	t.Helper()
	frozen := map[int]bool{}
	thaw = func() {
		for pid := range frozen {
			_ = syscall.Kill(pid, syscall.SIGCONT)
		}
	}
	t.Cleanup(thaw)
	for before := -1; before < len(frozen); {
		before = len(frozen)
		for _, pid := range descendants(pid) {
			if err := syscall.Kill(pid, syscall.SIGSTOP); err == nil {
				frozen[pid] = true
			} else if !errors.Is(err, syscall.ESRCH) {
				t.Fatal(err)
			}
		}
	}
	return thaw
}

// descendants returns a process and all its descendants.
func descendants(pid int) []int {
	list := []int{pid}
	children, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", pid))
	for _, c := range children {
		b, err := os.ReadFile(c)
		if err != nil {
			continue
		}
		for _, s := range strings.Fields(string(b)) {
			if child, err := strconv.Atoi(s); err == nil {
				list = append(list, descendants(child)...)
			}
		}
	}
	return list
}
