package proctree

import (
	"os/exec"
	"sync"
)

// helpers has the pids of the children that this process runs for itself.
var helpers = struct {
	sync.Mutex
	pids map[int]bool
}{pids: map[int]bool{}}

// StartHelper starts a child that must not be mistaken for the orphan of a task. Call wait instead of cmd.Wait.
func StartHelper(cmd *exec.Cmd) (wait func() error, err error) {
	helpers.Lock()
	defer helpers.Unlock()
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	pid := cmd.Process.Pid
	helpers.pids[pid] = true
	return func() error {
		err := cmd.Wait()
		helpers.Lock()
		defer helpers.Unlock()
		delete(helpers.pids, pid)
		return err
	}, nil
}

// IsHelper reports whether [StartHelper] has started a child.
func IsHelper(pid int) bool {
	helpers.Lock()
	defer helpers.Unlock()
	return helpers.pids[pid]
}
