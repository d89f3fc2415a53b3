package tasks

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/sheaf-run/agent/drivers/containerd/containerdtest"
	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/jobtest"
	"github.com/sheaf-run/agent/sheaf"
)

// gatedCount is the number of partitions in the restart tests' runs: the first gatedFree end immediately, then gatedSlots at a time wait
// for the gate, and the rest waits for those.
const gatedCount, gatedFree, gatedSlots = 12, 4, 4

// gatedRun is a run in progress whose tasks are observed.
type gatedRun struct {
	*jobtest.OpenWatcher
	t        *testing.T
	agent    *harness.Agent
	driver   string
	inputDir string
	unread   map[string]int32 // containers whose last output nobody could read
	young    map[string]int32 // containers whose first output the killed agent may not have written
}

// startGated submits the run and waits until some partitions are committed and the slots are full.
func startGated(t *testing.T, driver, config string) *gatedRun {
	t.Helper()
	g := &gatedRun{t: t, agent: harness.StartDev(t), driver: driver, inputDir: t.TempDir()}
	var files []string
	for i := range gatedCount {
		path := filepath.Join(g.inputDir, strconv.Itoa(i))
		write(t, path, "")
		files = append(files, path)
	}
	var nodes []sheaf.Node
	g.agent.RunJSON(&nodes, "node", "list", "-json")
	g.OpenWatcher = jobtest.WatchOpens(t, files...)
	g.agent.MustRun("job", "run", "-detach", "-id", "gated", jobspec(t, fmt.Sprintf(`
job "gated" {
  count = %d
  input "in" {
    source = "file://%s"
    mount  = "/in"
  }
  task "wait" {
    driver = %q
    config {
      %s
    }
    env = {
      FREE = "%d"
    }
    resources {
      cpu = %d
    }
  }
  output "out" {
    path = "/out"
  }
  retry {
    attempts = 1
  }
}`, gatedCount, g.inputDir, driver, config, gatedFree, nodes[0].Resources.CPU/gatedSlots)))
	g.agent.WaitRun("gated", "the first partitions are committed and the slots are full", func(s sheaf.RunSummary) bool {
		return s.Partitions.Succeeded == gatedFree && len(g.Running()) == gatedSlots
	})
	return g
}

// waitCheckpoint waits until a restart would keep all running executions: the agent has saved them, which it does after they
// have run for a while.
func (g *gatedRun) waitCheckpoint() {
	g.t.Helper()
	harness.WaitFor(g.t, "the checkpoint has all running executions", func() bool {
		list := g.agent.SavedExecutions()
		runs, found := g.Running(), 0
		for _, x := range list {
			if _, ok := runs[strconv.Itoa(int(x.Partition))]; ok {
				found++
			}
		}
		return found == gatedSlots
	})
}

// pluginPID returns the PID of the agent's driver, or 0 if there is none.
func pluginPID(a *harness.Agent, driver string) int {
	a.T.Helper()
	all, err := filepath.Glob("/proc/[0-9]*/cmdline")
	if err != nil {
		a.T.Fatal(err)
	}
	for _, path := range all {
		command, _ := os.ReadFile(path)
		if !strings.HasPrefix(string(command), harness.Binary+"\x00plugin\x00"+driver+"\x00") {
			continue
		}
		pid, _ := strconv.Atoi(filepath.Base(filepath.Dir(path)))
		if parentPID(pid) == a.Process().PID() {
			return pid
		}
	}
	return 0
}

// openPipes returns how many of the tasks' named pipes the driver's process has open.
func openPipes(a *harness.Agent, driver string) int {
	a.T.Helper()
	n := 0
	links, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", pluginPID(a, driver)))
	for _, link := range links {
		info, err := os.Stat(link)
		path, linkErr := os.Readlink(link)
		if err == nil && linkErr == nil && info.Mode()&os.ModeNamedPipe != 0 && strings.HasPrefix(path, a.DataDir) {
			n++
		}
	}
	return n
}

// parentPID returns the parent's PID, or 0 if the process is gone.
func parentPID(pid int) int {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return 0
	}
	// The name, in parentheses, may contain any characters.
	fields := strings.Fields(string(stat[strings.LastIndexByte(string(stat), ')')+1:]))
	ppid, _ := strconv.Atoi(fields[1])
	return ppid
}

func (g *gatedRun) openGate() { write(g.t, filepath.Join(g.inputDir, "gate"), "") }

// finish opens the gate, waits until the run ends, and checks what must hold whatever was killed: nothing ran twice concurrently, committed
// partitions did not run again, and the result is complete.
func (g *gatedRun) finish(before []sheaf.Partition) []sheaf.Partition {
	t := g.t
	t.Helper()
	g.openGate()
	out := filepath.Join(t.TempDir(), "result")
	g.agent.MustRun("job", "wait", "gated")
	g.agent.MustRun("job", "results", "-o", out, "gated")
	after := g.agent.Partitions("gated")
	started := g.Started()
	g.Check()
	stdout := ""
	for i, p := range after {
		name := strconv.Itoa(i)
		execution := fmt.Sprintf("%d.%d", i, p.Attempt)
		if got := read(t, out, "outputs", "out", name); got != execution+"\n" {
			t.Errorf("partition %d: want the output of attempt %d, got %q", i, p.Attempt, got)
		}
		printed := "begun " + execution + "\ndone " + execution + "\n"
		got := read(t, out, "partitions", name, "stdout")
		_, unread := g.unread[name]
		_, young := g.young[name]
		lacksEnd, lacksStart := strings.HasPrefix(printed, got), got == "done "+execution+"\n"
		if got != printed && !(unread && lacksEnd) && !(young && lacksStart) {
			t.Errorf("partition %d: want the stdout of attempt %d, got %q", i, p.Attempt, got)
		}
		if output := read(t, out, "partitions", name, "stderr"); got != printed && !strings.Contains(output, "may be missing") {
			t.Errorf("partition %d lost some of its stdout: got stderr %q, want a warning", i, output)
		}
		stdout += got
		if b := before[i]; b.State == sheaf.PartitionSucceeded &&
			(p.Attempt != b.Attempt || !p.Ended.Equal(*b.Ended) || p.Output != b.Output || len(started[name]) != 1) {
			t.Errorf("committed partition %d ran again: before %+v, after %+v, started by %v", i, b, p, started[name])
		}
		if p.State != sheaf.PartitionSucceeded || p.Failures != 0 {
			t.Errorf("partition %d: got %+v, want a success without failures", i, p)
		}
	}
	if got := read(t, out, "stdout"); got != stdout {
		t.Errorf("got stdout %q, want %q", got, stdout)
	}
	if files, err := os.ReadDir(filepath.Join(out, "outputs", "out")); err != nil || len(files) != gatedCount {
		t.Errorf("got %d files, %v, want %d", len(files), err, gatedCount)
	}
	return after
}

// checkReruns compares the end of the run with the processes that ran when something was killed.
func (g *gatedRun) checkReruns(after []sheaf.Partition, running map[string]int32, survive bool) {
	g.t.Helper()
	started := g.Started()
	for i, p := range after {
		name := strconv.Itoa(i)
		starts, losses := 1, 0
		if _, wasRunning := running[name]; wasRunning && !survive {
			starts, losses = 2, 1
		}
		if len(started[name]) != starts {
			g.t.Errorf("partition %d: got processes %v, want %d", i, started[name], starts)
		}
		if _, wasRunning := running[name]; wasRunning && (int(p.Attempt) != starts || p.Losses != losses) {
			g.t.Errorf("interrupted partition %d: got %+v, want attempt %d and %d losses", i, p, starts, losses)
		}
	}
}

// gatedConfigs returns the task's config for each driver.
func gatedConfigs(t *testing.T) map[string]string {
	t.Helper()
	native := jobtest.BuildProgram(t, "../testdata/gated")
	program, err := os.ReadFile(native)
	if err != nil {
		t.Fatal(err)
	}
	archive := jobtest.ImageArchive(t,
		containerdtest.Image{Ref: "sheaf.test/gated:1", Files: map[string][]byte{"bin/gated": program}, Entrypoint: []string{"/bin/gated"}})
	return map[string]string{
		"exec":       `command = "` + native + `"`,
		"wasm":       `module = "` + jobtest.BuildWasm(t, "../testdata/gated") + `"`,
		"containerd": `image = "docker-archive:` + archive + `"`,
	}
}

// TestKills: the agent, a driver's process or containerd is killed during a run. The run completes, and committed
// partitions do not run again. Containers continue as the same processes; programs and WebAssembly tasks are ended
// before they run again. The result is complete.
func TestKills(t *testing.T) {
	configs := gatedConfigs(t)
	for _, driver := range []string{"exec", "wasm", "containerd"} {
		for _, victim := range []string{"agent", "plugin", "containerd"} {
			if victim == "containerd" && driver != victim {
				continue
			}
			t.Run(driver+" "+victim, func(t *testing.T) {
				g := startGated(t, driver, configs[driver])
				survive := driver == "containerd"
				if survive {
					g.waitCheckpoint()
				}
				before, running := g.agent.Partitions("gated"), g.Running()
				g.killAndRestart(victim)
				if survive {
					g.checkReattached(running)
				} else {
					g.waitReplaced(running)
				}
				g.checkReruns(g.finish(before), running, survive)
			})
		}
	}
}

// killAndRestart kills the victim and, unless something else does, restarts it.
func (g *gatedRun) killAndRestart(victim string) {
	g.t.Helper()
	switch victim {
	case "agent":
		g.agent.Kill()
		g.agent.Start()
		return
	case "containerd":
		harness.Containerd.Kill()
		if err := harness.Containerd.Run(); err != nil {
			g.t.Fatal(err)
		}
		return
	}
	pid := pluginPID(g.agent, g.driver)
	if pid == 0 {
		g.t.Fatalf("the agent has no process of driver %s", g.driver)
	}
	if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
		g.t.Fatal(err)
	}
	harness.WaitFor(g.t, "the driver's process is gone", func() bool { return parentPID(pid) == 0 })
}

// waitReplaced waits until the killed executions have ended and new ones run in their place.
func (g *gatedRun) waitReplaced(running map[string]int32) {
	g.t.Helper()
	harness.WaitFor(g.t, "the slots are full again", func() bool {
		now := g.Running()
		for name, pid := range running {
			if now[name] == pid {
				return false
			}
		}
		return len(now) == gatedSlots
	})
}

// checkReattached waits until the driver reads the containers' output again, and checks that they are still the same
// processes.
func (g *gatedRun) checkReattached(running map[string]int32) {
	g.t.Helper()
	harness.WaitFor(g.t, "the driver reads the output of the containers", func() bool {
		return openPipes(g.agent, g.driver) >= 2*len(running)
	})
	now := g.Running()
	for name, pid := range running {
		if now[name] != pid {
			g.t.Errorf("partition %s: want PID %d, got %d", name, pid, now[name])
		}
		if err := syscall.Kill(int(pid), 0); err != nil {
			g.t.Errorf("process %d of partition %s: %v", pid, name, err)
		}
	}
}

// TestEndsWhileDead: containers that end while no agent runs do not run again, and their outputs are complete. Output
// that they print in the meantime may be lost.
func TestEndsWhileDead(t *testing.T) {
	t.Parallel()
	g := startGated(t, "containerd", gatedConfigs(t)["containerd"])
	g.waitCheckpoint()
	before, running := g.agent.Partitions("gated"), g.Running()
	g.unread = running
	g.agent.Kill()
	g.openGate()
	harness.WaitFor(t, "the containers have ended", func() bool { return len(g.Running()) == 0 })
	g.agent.Start()
	g.checkReruns(g.finish(before), running, true)
}

// TestKillYoungContainers: containers that had just started when the agent was killed are adopted or ended, and never
// run next to their successors. What the agent had read of their output and not yet written is marked as missing: that is the
// limit in docs/limits.md#guarantees. containerd could keep it only in a file that mixes stdout with stderr, and has unmasked secrets.
func TestKillYoungContainers(t *testing.T) {
	g := startGated(t, "containerd", gatedConfigs(t)["containerd"])
	before := g.agent.Partitions("gated")
	g.young = g.Running()
	g.killAndRestart("agent")
	g.finish(before)
}
