package cgroup

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"
)

// defaultSwappiness is the kernel's default.
const defaultSwappiness = "60"

// Limits are the resource limits of a group. 0 is no limit.
type Limits struct {
	Memory int64 // bytes, swap included
	Pids   int64 // processes and threads
	CPUMHz int64 // a share relative to other groups, not a ceiling
}

// Events counts how often limits were hit.
type Events struct {
	OOMKills int64 // processes killed for memory
	PidsMax  int64 // forks rejected
}

// Group is one cgroup, in every hierarchy with one of the controllers.
type Group struct {
	tree          *Tree
	path          string
	limits        Limits
	limitsApplied bool  // the files have the values of limits
	threads       int64 // threads in the group by Enter or Existing, which count against no limit
	base          int64 // bytes that count against no limit

	dirFD                 int // v2: the directory, for Attach; -1 in v1
	pidsCurrent           *os.File
	peak                  *os.File // the peak since the last reset
	usage                 *os.File
	oomEvents, pidsEvents *os.File
	baseline              baseline
}

// Group creates a group in the area, or opens an existing one of that name.
func (a *Area) Group(name string) (*Group, error) {
	g := &Group{tree: a.tree, path: filepath.Join(a.path, name), dirFD: -1}
	for _, dir := range a.tree.dirs(g.path) {
		if err := os.Mkdir(dir, 0o755); err != nil && !errors.Is(err, fs.ErrExist) {
			_ = g.Remove() // best effort: the first error counts
			return nil, fmt.Errorf("create cgroup: %w", err)
		}
	}
	if err := g.open(); err != nil {
		_ = g.Remove()
		return nil, fmt.Errorf("open cgroup %s: %w", g.path, err)
	}
	return g, nil
}

// Existing opens a group as [Tree.Existing] does, also where this process can create no groups of its own.
func Existing(path string, slack int64) (*Group, error) {
	t, err := findTree()
	if err != nil {
		return nil, err
	}
	return t.Existing(path, slack)
}

// Existing opens a group that another program created and will remove, by its path below the tree's mounts.
// Its present memory and processes, and slack more processes, count against no limit.
func (t *Tree) Existing(path string, slack int64) (*Group, error) {
	g := &Group{tree: t, path: path, dirFD: -1}
	if err := g.open(); err != nil {
		g.Close()
		return nil, fmt.Errorf("open cgroup %s: %w", path, err)
	}
	g.threads, g.base = max(readInt(g.pidsCurrent), 0)+slack, max(readInt(g.usage), 0)
	return g, nil
}

// Path returns the group's path, for [Existing].
func (g *Group) Path() string { return g.path }

func (g *Group) open() error {
	names := map[**os.File]string{&g.pidsCurrent: g.file("pids", "pids.current"), &g.pidsEvents: g.file("pids", "pids.events")}
	if g.tree.v2 {
		names[&g.peak], names[&g.usage], names[&g.oomEvents] = g.file("memory", "memory.peak"), g.file("memory", "memory.current"),
			g.file("memory", "memory.events")
	} else {
		names[&g.peak], names[&g.usage], names[&g.oomEvents] = g.file("memory", "memory.max_usage_in_bytes"),
			g.file("memory", "memory.usage_in_bytes"), g.file("memory", "memory.oom_control")
	}
	for f, path := range names {
		var err error
		// A write resets the peak.
		if *f, err = os.OpenFile(path, os.O_RDWR, 0); err != nil {
			*f, err = os.Open(path)
		}
		if err != nil && (f != &g.peak || !errors.Is(err, fs.ErrNotExist)) {
			return err
		}
	}
	if !g.tree.v2 {
		return nil
	}
	fd, err := unix.Open(g.tree.dirs(g.path)[0], unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	g.dirFD = fd
	return err
}

func (g *Group) file(controller, name string) string {
	return filepath.Join(g.tree.mounts[controller], g.path, name)
}

// Limit sets the limits of the next program. It writes only changed values.
func (g *Group) Limit(l Limits) error {
	if g.limitsApplied && g.limits == l {
		return nil
	}
	g.limitsApplied = false
	apply := g.limitV1
	if g.tree.v2 {
		apply = g.limitV2
	}
	if err := apply(l); err != nil {
		return fmt.Errorf("limit cgroup %s: %w", g.path, err)
	}
	g.limits, g.limitsApplied = l, true
	return nil
}

func (g *Group) limitV1(l Limits) error {
	memory, swap := g.file("memory", "memory.limit_in_bytes"), g.file("memory", "memory.memsw.limit_in_bytes")
	limit := formatLimit(g.memoryLimit(l), "-1")
	// Memory with swap may never be below memory alone, so it is lifted first.
	for _, w := range []struct{ path, value string }{{swap, "-1"}, {memory, limit}, {swap, limit}} {
		if err := writeControl(w.path, w.value, swap); err != nil {
			return err
		}
	}
	// Older kernels may not count swap, and lack its file. There, limited programs get no swap.
	if _, err := os.Stat(swap); errors.Is(err, fs.ErrNotExist) {
		if err := writeControl(g.file("memory", "memory.swappiness"), map[bool]string{true: "0", false: defaultSwappiness}[l.Memory > 0],
			""); err != nil {
			return err
		}
	}
	if err := writeControl(g.file("pids", "pids.max"), formatLimit(g.pidsLimit(l), "max"), ""); err != nil {
		return err
	}
	if g.tree.mounts["cpu"] == "" || l.CPUMHz == 0 {
		return nil
	}
	return writeControl(g.file("cpu", "cpu.shares"), strconv.FormatInt(Shares(l.CPUMHz), 10), "")
}

func (g *Group) memoryLimit(l Limits) int64 {
	if l.Memory == 0 {
		return 0
	}
	return l.Memory + g.base
}

func (g *Group) pidsLimit(l Limits) int64 {
	if l.Pids == 0 {
		return 0
	}
	return l.Pids + g.threads
}

func (g *Group) limitV2(l Limits) error {
	swap := g.file("memory", "memory.swap.max")
	err := errors.Join(
		writeControl(g.file("memory", "memory.max"), formatLimit(g.memoryLimit(l), "max"), ""),
		writeControl(swap, map[bool]string{true: "0", false: "max"}[l.Memory > 0], swap),
		writeControl(g.file("pids", "pids.max"), formatLimit(g.pidsLimit(l), "max"), ""),
	)
	if err != nil || g.tree.mounts["cpu"] == "" || l.CPUMHz == 0 {
		return err
	}
	return writeControl(g.file("cpu", "cpu.weight"), strconv.FormatInt(Weight(l.CPUMHz), 10), "")
}

func formatLimit(n int64, unlimited string) string {
	if n <= 0 {
		return unlimited
	}
	return strconv.FormatInt(n, 10)
}

// writeControl writes a file of the cgroup file system. A missing file is not an error if it is the optional one.
func writeControl(path, value, optional string) error {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if errors.Is(err, fs.ErrNotExist) && path == optional {
		return nil
	}
	if err != nil {
		return err
	}
	defer f.Close()
	if _, err := f.WriteString(value); err != nil {
		return fmt.Errorf("%s to %q: %w", filepath.Base(path), value, err)
	}
	return nil
}

// callingThread is an alias for the ID of the thread that writes it. The kernel then moves the thread without stopping all
// forks of the machine, which can take 20 ms.
const callingThread = 0

// Enter moves the calling thread into a v1 group, so that its children start in the group and never run
// outside it. The caller must have locked the goroutine to a thread that is not the process's first. In v2,
// where threads cannot move alone, Enter does nothing: see Attach.
func (g *Group) Enter() error {
	if g.tree.v2 {
		return nil
	}
	if err := g.add("tasks", callingThread); err != nil {
		return err
	}
	g.threads, g.limitsApplied = 1, false
	return nil
}

// Attach has a child start in a v2 group. In v1 it does nothing: see Enter.
func (g *Group) Attach(attr *syscall.SysProcAttr) {
	if g.tree.v2 {
		attr.UseCgroupFD, attr.CgroupFD = true, g.dirFD
	}
}

// Add moves a process into the group.
func (g *Group) Add(pid int) error { return g.add("cgroup.procs", pid) }

func (g *Group) add(file string, id int) error {
	for _, dir := range g.tree.dirs(g.path) {
		if err := writeControl(filepath.Join(dir, file), strconv.Itoa(id), ""); err != nil {
			return fmt.Errorf("enter cgroup %s: %w", g.path, err)
		}
	}
	return nil
}
