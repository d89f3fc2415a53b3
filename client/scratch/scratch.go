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
)

const (
	// prefix begins the names of the directories. Earlier versions used sheaf-client- without a lock.
	prefix = "sheaf-data-"
	// enough is the free space for which the usual place is taken, even if another has more.
	enough = 2 << 30
	// maxTries limits how often to create a directory: another program may delete a new one before it is locked.
	maxTries = 10
)

// Dir is a temporary directory.
type Dir struct {
	Path  string // absolute
	InRAM bool   // no place on a disk was usable
	lock  *os.File
}

// place is a directory for temporary directories.
type place struct {
	path  string
	free  int64 // bytes
	inRAM bool
}

// New creates a directory in the first place on a disk with enough free space, or else in the one with the most.
func New() (*Dir, error) {
	var errs []error
	for _, p := range ranked(places(), measure) {
		d, err := p.create()
		if err == nil {
			return d, nil
		}
		errs = append(errs, err)
	}
	return nil, fmt.Errorf("make a temporary directory: %w", errors.Join(errs...))
}

// places lists the possible places, the usual one first. A place that TMPDIR names is the only one: the user chose it.
func places() []string {
	if chosen := os.Getenv("TMPDIR"); chosen != "" {
		return []string{chosen}
	}
	list := []string{os.TempDir(), "/var/tmp"}
	if cache, err := os.UserCacheDir(); err == nil {
		list = append(list, cache)
	}
	return list
}

// ranked sorts places by preference: those on a disk with enough space, then other disks by their free space, then RAM.
// Places that cannot be measured are left out, unless there are no others.
func ranked(paths []string, measure func(string) (place, error)) []place {
	var list []place
	for _, path := range paths {
		if p, err := measure(path); err == nil {
			list = append(list, p)
		}
	}
	if len(list) == 0 {
		return []place{{path: paths[0]}}
	}
	rank := func(p place) (class int, taken int64) {
		switch {
		case p.inRAM:
			return 2, -p.free
		case p.free < enough:
			return 1, -p.free
		}
		return 0, 0
	}
	slices.SortStableFunc(list, func(a, b place) int {
		classA, takenA := rank(a)
		classB, takenB := rank(b)
		return cmp.Or(cmp.Compare(classA, classB), cmp.Compare(takenA, takenB))
	})
	return list
}

func (p place) create() (*Dir, error) {
	at, err := filepath.Abs(p.path)
	if err != nil {
		return nil, err
	}
	if err := os.MkdirAll(at, 0o700); err != nil { // the cache may be missing
		return nil, err
	}
	for range maxTries {
		path, err := os.MkdirTemp(at, prefix+"*")
		if err != nil {
			return nil, err
		}
		if lock, err := lockDir(path); err == nil {
			return &Dir{Path: path, InRAM: p.inRAM, lock: lock}, nil
		} else if !errors.Is(err, errTaken) {
			return nil, errors.Join(err, os.Remove(path))
		}
	}
	return nil, fmt.Errorf("%s: other programs delete new directories", at)
}

// errTaken is the error for a directory that another program has locked or deleted.
var errTaken = errors.New("the directory is in use")

// Remove deletes the directory.
func (d *Dir) Remove() error {
	err := rmtree.Tree(d.Path)
	if d.lock != nil {
		err = errors.Join(err, d.lock.Close())
	}
	return err
}

// Clear deletes the directories that killed programs of this user left in any place.
func Clear() error {
	var errs []error
	for _, p := range places() {
		entries, err := filepath.Glob(filepath.Join(p, prefix+"*"))
		if err != nil {
			return fmt.Errorf("look for old temporary directories: %w", err)
		}
		for _, path := range entries {
			if err := clearOne(path); err != nil && !errors.Is(err, errTaken) && !errors.Is(err, fs.ErrNotExist) {
				errs = append(errs, err)
			}
		}
	}
	return errors.Join(errs...)
}

func clearOne(path string) error {
	lock, err := lockDir(path)
	if err != nil {
		return err
	}
	return (&Dir{Path: path, lock: lock}).Remove()
}
