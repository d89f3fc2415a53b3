package safety

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/sshtest"
)

// hostCount is small because each host gets a copy of the agent.
const hostCount = 2

func TestViaHistories(t *testing.T) {
	network, err := sshtest.Start(t.Context(), harness.TempDir(t), make([]string, hostCount))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(network.Stop)
	idle := make(chan *host, hostCount)
	for _, h := range network.Hosts {
		idle <- &host{network: network, name: filepath.Base(h.Dir), home: h.Dir + "/home"}
	}
	for seed := 1; seed <= harness.Scale(4, 100); seed++ {
		t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) {
			t.Parallel()
			h := newHistory(t, seed)
			h.task = pick(h, tasks...) // even a few seeds have tasks with different effects
			h.host = <-idle
			defer func() { h.host.crash(); idle <- h.host }()
			h.check(os.RemoveAll(h.host.home + "/.local/state"))
			h.play()
		})
	}
}

// host is an SSH host that one history uses at a time.
type host struct {
	network    *sshtest.Network
	name, home string
}

// crash kills the user's processes on the host. It stops them first, so that none can react.
func (h *host) crash() {
	processes := h.network.Processes()
	for _, signal := range []syscall.Signal{syscall.SIGSTOP, syscall.SIGKILL} {
		for pid, command := range processes {
			if strings.HasPrefix(command, h.name+": ") {
				_ = syscall.Kill(pid, signal) // it may have exited
			}
		}
	}
}

func (p *project) viaFlag() string {
	if p.host == nil {
		return ""
	}
	return fmt.Sprintf(" -via %s:%s/scratch", p.host.name, p.root)
}

// purge deletes files of the mirror, as the cleaner of a scratch file system does.
func (h *history) purge() {
	prefix := pick(h, "", "in/", "in/"+pick(h, h.items...))
	if h.task.hasOut && h.oneIn(2) {
		prefix = "out/"
	}
	h.t.Logf("purge %s* on the host", prefix)
	mirrors, err := filepath.Glob(h.root + "/scratch/work-*")
	h.check(err)
	for _, mirror := range mirrors {
		for path := range h.readTree(mirror) {
			if strings.HasPrefix(path, prefix) {
				h.check(os.RemoveAll(filepath.Join(mirror, path)))
			}
		}
	}
}

func (h *history) removeMirror() {
	h.t.Log("remove the mirror and its manifest")
	h.check(os.RemoveAll(h.root + "/scratch"))
}

// purgeAndFetch purges the mirror between the end of a detached run and the user's return.
func (h *history) purgeAndFetch() {
	h.mustRun("agent job wait" + h.viaFlag() + " .")
	h.purge()
	process := h.start("agent job attach" + h.viaFlag() + " .")
	code := h.wait(process)
	h.t.Logf("job attach: exit code %d\n%s", code, process.Log())
	if code != 0 {
		h.t.Errorf("job attach: got exit code %d, want 0", code)
	}
}

// touchSources has the user's files sent again: without a trace, a purge looks like a removal by the run.
func (h *history) touchSources() {
	h.t.Log("touch the user's files")
	for path := range h.sources {
		if err := os.Chtimes(h.path(path), time.Time{}, time.Now()); !os.IsNotExist(err) {
			h.check(err)
		}
	}
}
