package cgroup

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

const (
	// agentGroup is the name of the agent's own group in v2.
	agentGroup = "sheaf-agent"
	// settleRounds bounds how often the processes are listed: they may fork while they are moved.
	settleRounds = 100
)

// Settle prepares the hierarchy for the groups of tasks, and returns an error if tasks cannot be limited. The agent calls it
// before it starts a driver.
//
// In v2 a group cannot have both processes and limited groups, except the machine's root. A unit or a container
// starts with the agent in the group of the tasks, so Settle moves all processes of that group to a leaf below it.
func Settle() error {
	t, err := findTree()
	if err != nil {
		return err
	}
	if err := t.moveToLeaf(); err != nil {
		return err
	}
	return t.enableControllers(t.unit)
}

func (t *Tree) moveToLeaf() error {
	group := filepath.Join(t.unified, t.unit)
	if _, err := os.Stat(filepath.Join(group, "cgroup.type")); !t.v2 || err != nil {
		return nil // only the machine's root lacks that file
	}
	own := filepath.Join(group, agentGroup)
	for range settleRounds {
		list, err := os.ReadFile(filepath.Join(group, "cgroup.procs"))
		if err != nil {
			return fmt.Errorf("list the processes in the agent's cgroup: %w", err)
		}
		pids := strings.Fields(string(list))
		if len(pids) == 0 {
			return nil
		}
		if err := os.MkdirAll(own, 0o755); err != nil {
			return fmt.Errorf("create the agent's cgroup: %w", err)
		}
		for _, pid := range pids {
			if pid == "0" {
				return fmt.Errorf("cgroup %s has processes of another container", group)
			}
			err := writeControl(filepath.Join(own, "cgroup.procs"), pid, "")
			if err != nil && !errors.Is(err, unix.ESRCH) { // it has exited
				return fmt.Errorf("move process %s to the agent's cgroup: %w", pid, err)
			}
		}
	}
	return fmt.Errorf("cgroup %s always has new processes", group)
}
