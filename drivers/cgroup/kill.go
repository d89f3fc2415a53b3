package cgroup

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

const (
	// killTimeout is how long killed processes may take to end: in an uninterruptible system call they wait
	// for their disk.
	killTimeout  = 30 * time.Second
	pollInterval = time.Millisecond
	// removeTimeout is how long an empty group may stay busy.
	removeTimeout = 5 * time.Second
	reapRounds    = 5 // of a pollInterval each: creating another group is cheaper than waiting longer
)

// Alone reports whether the group contains only threads of this process.
func (g *Group) Alone() bool { return g.Threads() <= 0 }

// Threads returns how many threads of other processes are in the group.
func (g *Group) Threads() int64 { return readInt(g.pidsCurrent) - g.threads }

// Kill kills everything in the group except this process's own threads. It reports whether the group can be
// used for another program: nothing is left that counts against its limits.
func (g *Group) Kill() bool {
	if g.Alone() {
		return true
	}
	// No process may be forked while the others are listed and killed.
	_ = writeControl(g.file("pids", "pids.max"), "0", "") // if this fails, killing takes some more rounds
	g.limitsApplied = false
	if _, _, empty := killProcs(g.tree.dirs(g.path)[0]); !empty {
		return false
	}
	// Dead orphans count until init has reaped them. Some inits take their time.
	for range reapRounds {
		if g.Alone() {
			return true
		}
		time.Sleep(pollInterval)
	}
	return g.Alone()
}

// killProcs kills the processes in one directory until none are left. own reports that threads of this
// process are among them.
func killProcs(dir string) (killed int, own, empty bool) {
	seen := map[int]bool{}
	for deadline := time.Now().Add(killTimeout); ; time.Sleep(pollInterval) {
		others, self, err := listProcesses(dir)
		if err != nil {
			return killed, own, errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENODEV)
		}
		own = own || self
		for _, pid := range others {
			if !seen[pid] {
				seen[pid] = true
				killed++
			}
			_ = syscall.Kill(pid, syscall.SIGKILL) // an error means that it has already exited
		}
		if len(others) == 0 {
			return killed, own, true
		}
		if time.Now().After(deadline) {
			return killed, own, false
		}
	}
}

// listProcesses lists the processes in one directory except this one. own reports that threads of this process are among
// them.
func listProcesses(dir string) (others []int, own bool, err error) {
	list, err := readAll(filepath.Join(dir, "cgroup.procs"))
	self := os.Getpid()
	for field := range strings.FieldsSeq(string(list)) {
		pid, err := strconv.Atoi(field)
		if err != nil || pid <= 0 {
			continue // 0 is a process of another pid namespace
		}
		if pid == self {
			own = true
		} else {
			others = append(others, pid)
		}
	}
	return others, own, err
}

// readAll reads a file of a group. os.ReadFile would add it to Go's poller, which then wakes up for nothing.
func readAll(path string) ([]byte, error) {
	fd, err := syscall.Open(path, syscall.O_RDONLY|syscall.O_CLOEXEC, 0)
	if err != nil {
		return nil, &os.PathError{Op: "open", Path: path, Err: err}
	}
	f := os.NewFile(uintptr(fd), path)
	defer f.Close()
	return io.ReadAll(f)
}

// Processes lists the group's processes except this one, in the order of their pids.
func (g *Group) Processes() []int {
	list, _, _ := listProcesses(g.tree.dirs(g.path)[0]) // unreadable: none
	slices.Sort(list)
	return list
}

// Leave moves the calling thread out of the group that it entered, back to the group of this process.
func (g *Group) Leave() error {
	if g.threads == 0 {
		return nil
	}
	g.threads, g.limitsApplied = 0, false
	return g.moveToOwnGroup("tasks", callingThread)
}

// Release moves a process out of the group, to the group of this process.
func (g *Group) Release(pid int) error { return g.moveToOwnGroup("cgroup.procs", pid) }

func (g *Group) moveToOwnGroup(file string, id int) error {
	for c, mount := range g.tree.mounts {
		if err := writeControl(filepath.Join(mount, g.tree.ownGroups[c], file), strconv.Itoa(id), ""); err != nil {
			return fmt.Errorf("leave cgroup %s: %w", g.path, err)
		}
	}
	return nil
}

// Close closes the group's files and leaves the group in place. The Group must not be used afterwards.
func (g *Group) Close() {
	for _, f := range []*os.File{g.pidsCurrent, g.peak, g.usage, g.oomEvents, g.pidsEvents} {
		if f != nil {
			_ = f.Close() // read-only
		}
	}
	if g.dirFD >= 0 {
		_ = syscall.Close(g.dirFD)
		g.dirFD = -1
	}
}

// Remove removes the group, which must be empty.
func (g *Group) Remove() error {
	g.Close()
	var errs []error
	for _, dir := range g.tree.dirs(g.path) {
		errs = append(errs, removeDir(dir))
	}
	return errors.Join(errs...)
}

// removeDir removes a cgroup. It stays busy for a moment after its last process has exited.
func removeDir(dir string) error {
	for deadline := time.Now().Add(removeTimeout); ; time.Sleep(pollInterval) {
		err := syscall.Rmdir(dir)
		if err == nil || errors.Is(err, syscall.ENOENT) {
			return nil
		}
		if !errors.Is(err, syscall.EBUSY) || time.Now().After(deadline) {
			return fmt.Errorf("remove cgroup %s: %w", dir, err)
		}
	}
}
