// Package cgroup limits and kills a driver's processes. It supports cgroup v1 and v2, and uses the one with
// the memory and pids controllers. It creates all groups in a tree "sheaf/<area>", so that [Area.KillAll] can
// find and kill the processes of an earlier run of the driver.
//
// The tree is where the groups' limits add to those of the agent: below the agent's unit if systemd delegated
// the unit's group to it, else below the root of the hierarchy.
//
// A [Group] is reused for one program after another: creating one costs more than starting a program. It
// belongs to one goroutine at a time.
package cgroup

import (
	"errors"
	"fmt"
	"hash/fnv"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sys/unix"
)

// ErrNone is returned by Find if this machine or user has no cgroup tree that limits memory and pids.
var ErrNone = errors.New("no writable cgroup tree has the memory and pids controllers")

// treeName is the name of the package's tree in each hierarchy.
const treeName = "sheaf"

// Tree describes the machine's cgroup mounts that this package uses.
type Tree struct {
	v2        bool
	mounts    map[string]string // controller ("memory", "pids", "cpu") to mount point; in v2 all are the same
	ownGroups map[string]string // controller to this process's group
	unified   string            // v2's mount point
	unit      string            // the group that systemd delegated to this process; "" if there is none
}

// Version is 1 or 2.
func (t *Tree) Version() int {
	if t.v2 {
		return 2
	}
	return 1
}

// Find finds the tree that this process can use. The agent must have called [Settle] before.
func Find() (*Tree, error) {
	t, err := findTree()
	if err != nil {
		return nil, err
	}
	if err := t.enableControllers(t.unit); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrNone, err)
	}
	return t, nil
}

func findTree() (*Tree, error) {
	all, err := mountedHierarchies()
	if err != nil {
		return nil, err
	}
	return all.tree()
}

// controllers are those that limit tasks. A tree without cpu only lacks shares.
var controllers = []string{"memory", "pids", "cpu"}

func (all hierarchies) tree() (*Tree, error) {
	t := &Tree{mounts: map[string]string{}, ownGroups: map[string]string{}}
	_, memory := all["memory"]
	_, pids := all["pids"]
	t.v2 = !memory || !pids
	t.unit = all.delegatedUnit(t.v2)
	t.unified = all[unified].mount
	for _, c := range controllers {
		h, ok := all[c]
		if t.v2 {
			h, ok = all[unified], slices.Contains(t.availableControllers(), c)
		}
		if ok {
			t.mounts[c], t.ownGroups[c] = h.mount, h.ownGroup
		}
	}
	if t.mounts["memory"] == "" || t.mounts["pids"] == "" {
		return nil, ErrNone
	}
	for _, dir := range t.dirs(t.unit) {
		if err := unix.Access(dir, unix.W_OK); err != nil {
			return nil, fmt.Errorf("%w: %s: %w", ErrNone, dir, err)
		}
	}
	return t, nil
}

// availableControllers lists the controllers of v2 that this process can use.
func (t *Tree) availableControllers() []string {
	list, _ := os.ReadFile(filepath.Join(t.unified, t.unit, "cgroup.controllers")) // unreadable: none
	return strings.Fields(string(list))
}

// dirs returns the directories of a group in all hierarchies, without duplicates.
func (t *Tree) dirs(path string) []string {
	if t.v2 {
		return []string{filepath.Join(t.unified, path)}
	}
	var dirs []string
	for _, mount := range t.mounts {
		if dir := filepath.Join(mount, path); !slices.Contains(dirs, dir) {
			dirs = append(dirs, dir)
		}
	}
	return dirs
}

// enableControllers lets the groups directly below each of these groups of v2 use the controllers. A group has a
// controller's files only if its parents enable it in cgroup.subtree_control.
func (t *Tree) enableControllers(groups ...string) error {
	if !t.v2 {
		return nil
	}
	for _, group := range groups {
		dir := filepath.Join(t.unified, group)
		for c := range t.mounts {
			if err := os.WriteFile(filepath.Join(dir, "cgroup.subtree_control"), []byte("+"+c), 0); err != nil {
				return fmt.Errorf("enable cgroup controller %s in %s: %w", c, dir, err)
			}
		}
	}
	return nil
}

// Area is the part of the tree that belongs to one owner.
type Area struct {
	tree *Tree
	path string
}

// Owner names the area of a driver with a state directory: it distinguishes the agents of one machine, and an agent
// finds its area again after a restart. In another mount namespace the same path may be another directory, so the name has its inode.
func Owner(driver, stateDir string) string {
	var dir unix.Stat_t
	if unix.Stat(stateDir, &dir) != nil {
		return PathOwner(driver, stateDir)
	}
	return fmt.Sprintf("%s-%x-%x", PathOwner(driver, stateDir), dir.Dev, dir.Ino)
}

// PathOwner is the [Owner] of a directory that does not exist, and that of any directory in version 0.9.0.
func PathOwner(driver, stateDir string) string {
	h := fnv.New64a()
	h.Write([]byte(stateDir + containerID()))
	return fmt.Sprintf("%s-%016x", driver, h.Sum64())
}

// initialPIDNamespace is the same on all versions of Linux.
const initialPIDNamespace = "pid:[4026531836]"

// containerID distinguishes containers that see the same cgroups, and in which one path names different directories. It is "" on the host.
var containerID = sync.OnceValue(func() string {
	if namespace, err := os.Readlink("/proc/self/ns/pid"); err == nil && namespace != initialPIDNamespace {
		return namespace
	}
	var own, host unix.Stat_t
	if unix.Stat("/", &own) == nil && unix.Stat("/proc/1/root", &host) == nil && (own.Dev != host.Dev || own.Ino != host.Ino) {
		return fmt.Sprint("root:", own.Dev, own.Ino)
	}
	return ""
})

// Area creates an owner's part of the tree. The owner's name must be a valid file name that stays the same
// over restarts.
func (t *Tree) Area(owner string) (*Area, error) {
	a := &Area{tree: t, path: filepath.Join(t.unit, treeName, owner)}
	for _, dir := range t.dirs(a.path) {
		if err := createAreaDir(dir); err != nil {
			return nil, fmt.Errorf("create cgroup %s: %w", dir, err)
		}
	}
	if err := t.enableControllers(filepath.Dir(a.path), a.path); err != nil {
		return nil, err
	}
	return a, nil
}

// createAreaDir creates a directory in the package's tree, and the tree if it is missing: another process may be
// removing it together with its own area.
func createAreaDir(dir string) error {
	for {
		err := os.Mkdir(filepath.Dir(dir), 0o755)
		if err == nil || errors.Is(err, fs.ErrExist) {
			err = os.Mkdir(dir, 0o755)
			if errors.Is(err, fs.ErrNotExist) {
				continue
			}
		}
		if errors.Is(err, fs.ErrExist) {
			return nil
		}
		return err
	}
}

// KillAll kills every process in the area and removes the area's groups. It spares this process's own threads
// and their groups. It returns how many processes it killed.
func (a *Area) KillAll() (int, error) {
	killed, err := a.killIn(a.path)
	legacy := filepath.Join(treeName, filepath.Base(a.path))
	if a.tree.unit == "" {
		return killed, err
	}
	// An agent that ran outside a unit, or of an earlier version, had its groups below the root.
	n, legacyErr := a.killIn(legacy)
	for _, dir := range a.tree.dirs(legacy) {
		_ = os.Remove(dir) // it is usually missing
		_ = os.Remove(filepath.Dir(dir))
	}
	return killed + n, errors.Join(err, legacyErr)
}

// killIn kills every process in the groups directly below path, and removes the groups.
func (a *Area) killIn(path string) (int, error) {
	killed := 0
	var errs []error
	for _, dir := range a.tree.dirs(path) {
		entries, err := os.ReadDir(dir)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			errs = append(errs, fmt.Errorf("list cgroups: %w", err))
			continue
		}
		for _, e := range entries {
			if !e.IsDir() {
				continue
			}
			group := filepath.Join(dir, e.Name())
			n, own, empty := killProcs(group)
			killed += n
			if own {
				continue
			}
			if !empty {
				errs = append(errs, fmt.Errorf("cgroup %s still has processes after %v", group, killTimeout))
			} else if err := removeDir(group); err != nil {
				errs = append(errs, err)
			}
		}
	}
	return killed, errors.Join(errs...)
}

// Remove removes the area, which must have no groups left. With the last area it also removes the package's
// tree.
func (a *Area) Remove() error {
	var errs []error
	for _, dir := range a.tree.dirs(a.path) {
		errs = append(errs, removeDir(dir))
		_ = os.Remove(filepath.Dir(dir)) // fails while other owners have areas in it
	}
	return errors.Join(errs...)
}
