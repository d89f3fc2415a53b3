// Package proctree finds and kills the descendants of a process on machines without cgroups.
package proctree

import (
	"errors"
	"io"
	"math"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
)

// Kill kills a process and all its descendants. It stops each process before it lists its children, so that
// the process cannot fork more meanwhile.
func Kill(pid int) {
	stop := func(p int) bool { return !errors.Is(syscall.Kill(p, syscall.SIGSTOP), syscall.ESRCH) }
	for _, p := range slices.Backward(walk(pid, nil, stop)) {
		_ = syscall.Kill(p, syscall.SIGKILL)
	}
}

// List returns a process and its descendants, parents first.
func List(pid int) []int { return walk(pid, nil, func(int) bool { return true }) }

// walk appends the processes for which visit reports true to tree, and descends into them.
func walk(pid int, tree []int, visit func(pid int) bool) []int {
	if !visit(pid) {
		return tree
	}
	tree = append(tree, pid)
	threads, _ := os.ReadDir("/proc/" + strconv.Itoa(pid) + "/task") // an exited process has no descendants
	for _, t := range threads {
		tid, _ := strconv.Atoi(t.Name())
		for _, child := range Children(pid, tid) {
			tree = walk(child, tree, visit)
		}
	}
	return tree
}

// Children lists the child processes of one thread of a process. An orphan becomes a child of the first
// thread of its new parent.
func Children(pid, tid int) []int {
	list, _ := os.ReadFile(childrenPath(pid, tid))
	return parsePIDs(list)
}

// Orphans lists the children of this process's first thread. It is called after every task, so it keeps the file open.
func Orphans() []int {
	orphans.Lock()
	defer orphans.Unlock()
	if orphans.file == nil {
		orphans.file, _ = os.Open(childrenPath(os.Getpid(), os.Getpid())) // if it is nil, the read fails
	}
	list, _ := io.ReadAll(io.NewSectionReader(orphans.file, 0, math.MaxInt64))
	return parsePIDs(list)
}

// orphans is locked while the file is read: a read at offset 0 makes the kernel start the list again.
var orphans struct {
	sync.Mutex
	file *os.File
}

func childrenPath(pid, tid int) string {
	return "/proc/" + strconv.Itoa(pid) + "/task/" + strconv.Itoa(tid) + "/children"
}

func parsePIDs(list []byte) []int {
	var pids []int
	for field := range strings.FieldsSeq(string(list)) {
		if child, err := strconv.Atoi(field); err == nil {
			pids = append(pids, child)
		}
	}
	return pids
}

// HasExited reports whether all threads of a process have exited. It may still be a zombie.
func HasExited(pid int) bool {
	status, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/status")
	if err != nil {
		return errors.Is(syscall.Kill(pid, 0), syscall.ESRCH) // /proc may hide other users' processes
	}
	return strings.Contains(string(status), "\nState:\tZ") && strings.Contains(string(status), "\nThreads:\t1\n")
}
