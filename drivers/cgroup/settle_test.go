package cgroup

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/internal/testkit/needs"
)

// TestSettle moves real processes in the v2 tree, which has no controllers on machines with v1.
func TestSettle(t *testing.T) {
	needs.Root(t)
	all, err := mountedHierarchies()
	if err != nil {
		t.Fatal(err)
	}
	unit := fmt.Sprintf("/sheaf-settle-%d", os.Getpid())
	tree := &Tree{v2: true, unified: all[unified].mount, unit: unit}
	dir, own := filepath.Join(tree.unified, unit), filepath.Join(tree.unified, unit, agentGroup)
	if err := os.Mkdir(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	var pids []string
	for range 3 {
		cmd := exec.Command("sleep", "1000")
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			_ = cmd.Process.Kill()
			_ = cmd.Wait() // killed
		})
		pids = append(pids, strconv.Itoa(cmd.Process.Pid))
		writeFile(t, dir, "cgroup.procs", pids[len(pids)-1])
	}
	for range 2 { // the second time there is nothing to move
		if err := tree.moveToLeaf(); err != nil {
			t.Fatal(err)
		}
		if rest := readFile(t, dir, "cgroup.procs"); rest != "" {
			t.Errorf("got processes %s in the unit's group, want none", rest)
		}
		if got := readFile(t, own, "cgroup.procs"); got != strings.Join(pids, "\n") {
			t.Errorf("the agent's group has the processes %q, want %q", got, pids)
		}
	}
	if killed, _, _ := killProcs(own); killed != len(pids) {
		t.Errorf("got %d killed processes, want %d", killed, len(pids))
	}
	for _, d := range []string{own, dir} {
		if err := removeDir(d); err != nil {
			t.Error(err)
		}
	}
}
