// Package proctree finds and kills the descendants of a process on machines without cgroups.
package proctree

import (
	"errors"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
)

// Kill kills a process and all its descendants. It stops each process before it lists its children, so that
// the process cannot fork more meanwhile.
func Kill(pid int) {
	for _, p := range slices.Backward(stop(pid, nil)) {
		_ = syscall.Kill(p, syscall.SIGKILL)
	}
}

func stop(pid int, tree []int) []int {
	if errors.Is(syscall.Kill(pid, syscall.SIGSTOP), syscall.ESRCH) {
		return tree
	}
	tree = append(tree, pid)
	threads, _ := os.ReadDir("/proc/" + strconv.Itoa(pid) + "/task") // an exited process has no descendants
	for _, t := range threads {
		tid, _ := strconv.Atoi(t.Name())
		for _, child := range Children(pid, tid) {
			tree = stop(child, tree)
		}
	}
	return tree
}

// Children lists the child processes of one thread of a process. An orphan becomes a child of the first
// thread of its new parent.
func Children(pid, tid int) []int {
	list, _ := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/task/" + strconv.Itoa(tid) + "/children")
	var pids []int
	for field := range strings.FieldsSeq(string(list)) {
		if child, err := strconv.Atoi(field); err == nil {
			pids = append(pids, child)
		}
	}
	return pids
}
