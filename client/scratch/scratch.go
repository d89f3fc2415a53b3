// Package scratch creates temporary directories for more data than fits into memory: /tmp often is in RAM, where a run's
// inputs and outputs would push out everything else.
//
// A directory is locked while its program runs. So the next program can delete the directories of killed ones, and
// systemd-tmpfiles keeps those of long runs.
package scratch

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/sheaf-run/agent/data/rmtree"
	"github.com/sheaf-run/agent/internal/filelock"
)

const (
	// prefix begins the names of the directories. Earlier versions used sheaf-client- without a lock.
	prefix = "sheaf-data"
	// minFree is the free space at which the default location is used, even if another has more.
	minFree = 2 << 30
	// maxAttempts limits how often to create a directory: another program may delete a new one before it is locked.
	maxAttempts = 10
)

// Dir is a temporary directory.
type Dir struct {
	Path  string // absolute
	InRAM bool   // no location on a disk was usable
	lock  *os.File
	stop  func() // ends its signs of life; may be nil
}

// location is a parent for temporary directories.
type location struct {
	path  string
	free  int64 // bytes
	inRAM bool
}

// New creates a directory in the first location on a disk with enough free space, or else in the one with the most.
func New() (*Dir, error) {
	var errs []error
	for _, p := range rankLocations(locations(), measure) {
		d, err := p.create()
		if err == nil {
			return d, nil
		}
		errs = append(errs, err)
	}
	return nil, fmt.Errorf("create a temporary directory: %w", errors.Join(errs...))
}

// locations lists the candidates, the default first. If TMPDIR is set, it is the only one: the user chose it.
func locations() []string {
	if chosen := os.Getenv("TMPDIR"); chosen != "" {
		if absolute, err := filepath.Abs(chosen); err == nil { // tasks and runtimes have other working directories
			chosen = absolute
		}
		return []string{chosen}
	}
	list := []string{os.TempDir(), "/var/tmp"}
	if cache, err := os.UserCacheDir(); err == nil {
		list = append(list, cache)
	}
	return list
}

// rankLocations sorts locations by preference: those on a disk with enough space, then other disks by their free space, then RAM.
// Locations that cannot be measured are omitted, unless there are no others.
func rankLocations(paths []string, measure func(string) (location, error)) []location {
	var list []location
	for _, path := range paths {
		if p, err := measure(path); err == nil {
			list = append(list, p)
		}
	}
	if len(list) == 0 {
		return []location{{path: paths[0]}}
	}
	rank := func(p location) (class int, negFree int64) {
		switch {
		case p.inRAM:
			return 2, -p.free
		case p.free < minFree:
			return 1, -p.free
		}
		return 0, 0
	}
	slices.SortStableFunc(list, func(a, b location) int {
		classA, negFreeA := rank(a)
		classB, negFreeB := rank(b)
		return cmp.Or(cmp.Compare(classA, classB), cmp.Compare(negFreeA, negFreeB))
	})
	return list
}

func (p location) create() (*Dir, error) {
	dir, err := filepath.Abs(p.path)
	if err != nil {
		return nil, err
	}
	if err := os.MkdirAll(dir, 0o700); err != nil { // the cache may be missing
		return nil, err
	}
	if err := filelock.Check(dir, "TMPDIR"); err != nil {
		return nil, err
	}
	for range maxAttempts {
		path, err := filelock.MkdirTemp(dir, prefix)
		if err != nil {
			return nil, err
		}
		lock, err := lockDir(path)
		if errors.Is(err, errInUse) {
			continue
		}
		if err != nil {
			return nil, errors.Join(err, os.Remove(path))
		}
		d := &Dir{Path: path, InRAM: p.inRAM, lock: lock, stop: filelock.KeepAlive(path)}
		// TMPDIR may be within a project, whose files travel.
		if err := os.WriteFile(filepath.Join(path, ".sheafignore"), []byte("*\n"), 0o600); err != nil {
			return nil, errors.Join(err, d.Remove())
		}
		return d, nil
	}
	return nil, fmt.Errorf("%s: other programs delete new directories", dir)
}

// errInUse is the error for a directory that another program has locked or deleted.
var errInUse = errors.New("the directory is in use")

// Remove deletes the directory.
func (d *Dir) Remove() error {
	if d.stop != nil {
		d.stop()
	}
	err := rmtree.Tree(d.Path)
	if d.lock != nil {
		err = errors.Join(err, d.lock.Close())
	}
	return err
}

// Clear deletes the directories that killed programs of this user left in any location.
func Clear() error {
	var errs []error
	for _, p := range locations() {
		entries, err := filepath.Glob(filepath.Join(p, prefix+"*"))
		if err != nil {
			return fmt.Errorf("list old temporary directories: %w", err)
		}
		for _, path := range entries {
			if err := clearOne(path); err != nil && !errors.Is(err, errInUse) && !errors.Is(err, fs.ErrNotExist) {
				errs = append(errs, err)
			}
		}
	}
	return errors.Join(errs...)
}

func clearOne(path string) error {
	if !filelock.MaySweep(path, prefix) {
		return nil
	}
	lock, err := lockDir(path)
	if err != nil {
		return err
	}
	return (&Dir{Path: path, lock: lock}).Remove()
}
