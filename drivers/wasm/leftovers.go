package wasm

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/sheaf-run/agent/internal/procstat"
)

// oomKills returns how many processes the kernel has killed for memory, in any cgroup; 0 if it does not
// report them.
func oomKills() uint64 {
	stat, err := os.ReadFile("/proc/vmstat")
	if err != nil {
		return 0
	}
	for line := range bytes.Lines(stat) {
		if v, ok := bytes.CutPrefix(line, []byte("oom_kill ")); ok {
			n, _ := strconv.ParseUint(string(bytes.TrimSpace(v)), 10, 64)
			return n
		}
	}
	return 0
}

// Fields of proc_pid_statm(5).
const (
	statmResident = 1
	statmData     = 5
)

// statmBytes returns a memory figure of a process, 0 if the process is gone.
func statmBytes(pid string, field int) uint64 {
	stat, _ := os.ReadFile("/proc/" + pid + "/statm")
	fields := strings.Fields(string(stat))
	if len(fields) <= field {
		return 0
	}
	pages, _ := strconv.ParseUint(fields[field], 10, 64)
	return pages * uint64(os.Getpagesize())
}

// killLeftovers kills workers with this command line that are not children of this process. There are none
// unless the kernel ignores tieToDriver.
func killLeftovers(line []string) {
	if line[len(line)-1] == "" {
		return // without a state directory it may belong to another agent
	}
	procs, _ := filepath.Glob("/proc/[0-9]*/cmdline")
	for _, file := range procs {
		raw, err := os.ReadFile(file)
		if err != nil {
			continue
		}
		args := strings.Split(strings.TrimSuffix(string(raw), "\x00"), "\x00")
		if !slices.Equal(args, line) || hasOtherDir(filepath.Dir(file), line[len(line)-1]) {
			continue
		}
		pid, err := strconv.Atoi(filepath.Base(filepath.Dir(file)))
		if err == nil && parentPid(pid) != os.Getpid() {
			_ = syscall.Kill(pid, syscall.SIGKILL)
		}
	}
}

// hasOtherDir reports whether a process, given by its directory in /proc, has another directory at a path than this one has.
func hasOtherDir(proc, path string) bool {
	theirs, err := os.Stat(filepath.Join(proc, "root", path))
	own, ownErr := os.Stat(path)
	return err == nil && (ownErr != nil || !os.SameFile(own, theirs))
}

// parentPid returns the parent's ID, 0 if the process is gone.
func parentPid(pid int) int { return procstat.Read(pid).PPID }
