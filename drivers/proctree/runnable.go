package proctree

import (
	"bytes"
	"os"
	"slices"
	"strconv"
	"syscall"
)

// IsBusy reports whether a thread of some processes is runnable.
func IsBusy(pids []int) bool {
	return slices.ContainsFunc(pids, func(pid int) bool {
		threads, _ := os.ReadDir("/proc/" + strconv.Itoa(pid) + "/task") // it may have exited
		return slices.ContainsFunc(threads, func(t os.DirEntry) bool { return IsRunnable(t.Name()) })
	})
}

// IsRunnable reports whether the thread with an ID runs or waits for a CPU. Unlike its CPU time, that does not depend on other programs.
func IsRunnable(tid string) bool {
	fd, err := syscall.Open("/proc/"+tid+"/task/"+tid+"/stat", syscall.O_RDONLY|syscall.O_CLOEXEC, 0)
	if err != nil {
		return false
	}
	defer func() { _ = syscall.Close(fd) }()
	var buf [128]byte // the state follows the ID and the name, in parentheses, and then there are only numbers
	n, _ := syscall.Read(fd, buf[:])
	stat := buf[:max(n, 0)]
	return bytes.HasPrefix(stat[bytes.LastIndexByte(stat, ')')+1:], []byte(" R"))
}
