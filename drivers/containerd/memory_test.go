package containerd_test

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/drivers/containerd"
	"github.com/sheaf-run/agent/drivers/driverpb"
)

// TestSameLimits: a container has the same limits with cgroup v1 and v2, and as programs of other drivers: no swap, and
// the weight that does not depend on runc. A kernel without swap accounting can run it, too.
func TestSameLimits(t *testing.T) {
	start := &driverpb.Start{MemoryBytes: 64 << 20, CpuMhz: 1000, Pids: 5}
	for _, c := range []struct {
		unified, swap bool
		want          string
	}{
		{false, true, `{"memory":{"limit":67108864,"swap":67108864},"cpu":{"shares":1000},"pids":{"limit":5}}`},
		{false, false, `{"memory":{"limit":67108864},"cpu":{"shares":1000},"pids":{"limit":5}}`},
		{true, true, `{"memory":{"limit":67108864},"pids":{"limit":5},"unified":{"cpu.weight":"39","memory.swap.max":"0"}}`},
		{true, false, `{"memory":{"limit":67108864},"pids":{"limit":5},"unified":{"cpu.weight":"39"}}`},
	} {
		got, err := json.Marshal(containerd.Limits(c.unified, c.swap, start))
		if err != nil || string(got) != c.want {
			t.Errorf("v2 only: %v, swap accounting: %v: limits %s, %v; want %s", c.unified, c.swap, got, err, c.want)
		}
	}
	n, _ := open(t, containerd.New(), t.TempDir(), busybox(t, ""))
	const weight = `cat /sys/fs/cgroup/cpu.weight 2>/dev/null || cat /sys/fs/cgroup/cpu/cpu.shares`
	dedicated, pooled := n.sh(weight), n.pooled(weight)
	dedicated.CpuMhz, pooled.CpuMhz = 3000, 3000
	if one, other := n.session.Run(dedicated), n.session.Run(pooled); len(one.Stdout) == 0 || string(one.Stdout) != string(other.Stdout) {
		t.Errorf("got CPU weight %q in a dedicated container and %q in a pooled one, want equal ones", one.Stdout, other.Stdout)
	}
}

// TestEarlierCgroup: the driver re-attaches to a container whose cgroup is elsewhere, as an earlier version or an agent
// outside a systemd unit placed it, measures it and terminates it.
func TestEarlierCgroup(t *testing.T) {
	const elsewhere = "sheaf-test-elsewhere"
	t.Cleanup(func() {
		for _, pattern := range []string{"/sys/fs/cgroup/", "/sys/fs/cgroup/*/"} {
			groups, _ := filepath.Glob(pattern + elsewhere)
			for _, group := range groups {
				if err := os.Remove(group); err != nil {
					t.Error(err)
				}
			}
		}
	})
	d := containerd.New()
	n, _ := open(t, d, t.TempDir(), busybox(t, ""))
	containerd.SetCgroupParent(d, "/"+elsewhere)
	start := n.sh(tickScript)
	n.session.Start(start)
	n.session.Printed(start.GetExecution(), "tick 3\n")
	_ = n.session.Cancel() // always the error of the context
	second, running := open(t, containerd.New(), n.stateDir, n.image, &driverpb.Known{Execution: start.GetExecution()})
	if len(running) != 1 {
		t.Fatalf("got running %q, want one", running)
	}
	second.session.Stop(start.GetExecution(), "SIGUSR1", longGrace)
	r := second.session.Wait(start.GetExecution())
	wantExit(t, r, 7)
	if r.Exited.GetPeakMemoryBytes() == 0 || r.Exited.GetCpuMs() == 0 {
		t.Errorf("got %v, want CPU time and peak memory", r.Exited)
	}
}

// oomScore returns a process's oom_score_adj.
func oomScore(t *testing.T, pid string) int {
	t.Helper()
	data, err := os.ReadFile("/proc/" + pid + "/oom_score_adj")
	if err != nil {
		t.Fatal(err)
	}
	n, err := strconv.Atoi(strings.TrimSpace(string(data)))
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// TestKilledBeforeTheAgent: when memory runs out, the kernel prefers every process of a container to the agent,
// whatever the scores of the agent and of containerd are.
func TestKilledBeforeTheAgent(t *testing.T) {
	before := oomScore(t, "self")
	score := func(n int) {
		if err := os.WriteFile("/proc/self/oom_score_adj", []byte(strconv.Itoa(n)), 0); err != nil {
			t.Fatal(err)
		}
	}
	t.Cleanup(func() { score(before) })
	n, _ := open(t, containerd.New(), t.TempDir(), busybox(t, ""))
	var separate []string // removed in the background, after their exit was reported
	for _, agent := range []int{0, 300} {
		score(agent)
		start := n.sh("cat /proc/self/oom_score_adj /proc/1/oom_score_adj")
		if r := n.session.Run(start); string(r.Stdout) != strings.Repeat(strconv.Itoa(agent+500)+"\n", 2) {
			t.Errorf("agent score %d: got %q for the task and its PID 1, want 500 more", agent, r.Stdout)
		}
		separate = append(separate, containerID(n, start))
		shared := n.pooled("cat /proc/self/oom_score_adj")
		shared.Share = strconv.Itoa(agent)
		if r := n.session.Run(shared); string(r.Stdout) != strconv.Itoa(agent+500)+"\n" {
			t.Errorf("agent score %d: got %q in a pooled container, want 500 more", agent, r.Stdout)
		}
		for _, id := range pooledContainers(n) {
			if slices.Contains(separate, id) {
				continue
			}
			if got := oomScore(t, strconv.Itoa(containerPid(t, daemon, id))); got <= agent {
				t.Errorf("got supervisor score %d, want more than the agent's %d", got, agent)
			}
		}
	}
}

// printMemoryLimit prints the memory limit as Java and other programs find it.
const printMemoryLimit = `d=/sys/fs/cgroup; cat $d/memory.max 2>/dev/null || cat $d/memory/memory.limit_in_bytes`

// TestLimitsAreVisible: programs find the limits of their container below /sys/fs/cgroup, as with other tools.
func TestLimitsAreVisible(t *testing.T) {
	n, _ := open(t, containerd.New(), t.TempDir(), busybox(t, ""))
	for _, memory := range []int64{64 << 20, 96 << 20} {
		start := n.sh(printMemoryLimit)
		start.MemoryBytes = memory
		if r := n.session.Run(start); string(r.Stdout) != strconv.FormatInt(memory, 10)+"\n" {
			t.Errorf("limit %d: got %q with stderr %q, want the limit", memory, r.Stdout, r.Stderr)
		}
		shared := n.pooled(printMemoryLimit)
		shared.MemoryBytes = memory
		r := n.session.Run(shared)
		got, err := strconv.ParseInt(strings.TrimSpace(string(r.Stdout)), 10, 64)
		if supervisor := got - memory; err != nil || supervisor < 0 || supervisor > 32<<20 {
			t.Errorf("limit %d in a pooled container: got %q with stderr %q, want at most 32 MiB more", memory, r.Stdout, r.Stderr)
		}
	}
}
