package deliver

import (
	"errors"
	"io/fs"
	"os"
	"strings"
	"syscall"
	"time"

	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/workdir"
)

// fault is planted to show that the checks can fail.
type fault int

const (
	noFault fault = iota
	replacesBeforeKeeping
	ignoresSeen
	leavesJournal
)

var errKilled = errors.New("killed")

// faultyFS stops a delivery at one of its calls.
type faultyFS struct {
	*os.Root
	calls, stopAt int  // stopAt counts from 1
	isFull        bool // the stop is a full disk, and no kill
	needSpace     map[int]bool
	mounts        []string
	fault         fault
	delayed       map[string][]byte // the files that replacesBeforeKeeping has yet to write
}

// call returns the error of the next call. needsSpace says whether a full disk fails it.
func (f *faultyFS) call(needsSpace bool) error {
	f.calls++
	f.needSpace[f.calls] = needsSpace
	switch {
	case f.stopAt == 0 || f.calls < f.stopAt:
	case !f.isFull:
		return errKilled
	case needsSpace:
		return syscall.ENOSPC
	}
	return nil
}

func (f *faultyFS) do(needsSpace bool, op func() error) error {
	if err := f.call(needsSpace); err != nil {
		return err
	}
	return op()
}

func (f *faultyFS) mount(name string) string {
	for _, m := range f.mounts {
		if strings.HasPrefix(name, m+"/") {
			return m
		}
	}
	return ""
}

func (f *faultyFS) Lstat(name string) (fs.FileInfo, error) {
	if err := f.call(false); err != nil {
		return nil, err
	}
	if f.fault == leavesJournal && sheaf.JournalOf(name) != "" && strings.HasPrefix(name, "out/") {
		return nil, fs.ErrNotExist
	}
	return f.Root.Lstat(name)
}

func (f *faultyFS) OpenFile(name string, flag int, perm fs.FileMode) (*os.File, error) {
	err := f.call(flag&os.O_CREATE != 0)
	if errors.Is(err, syscall.ENOSPC) && f.calls%2 == 0 { // there is space for the name, but not for the content
		if created, err := f.Root.OpenFile(name, flag, perm); err != nil || created.Close() != nil {
			return nil, err
		}
		return os.OpenFile("/dev/full", os.O_WRONLY, 0)
	}
	if err != nil {
		return nil, err
	}
	return f.Root.OpenFile(name, flag, perm)
}

func (f *faultyFS) Readlink(name string) (string, error) {
	if err := f.call(false); err != nil {
		return "", err
	}
	return f.Root.Readlink(name)
}

func (f *faultyFS) Rename(from, to string) error {
	return f.do(f.stopAt == 0 || f.calls < f.stopAt, func() error { // only the first fails: a directory seldom has to grow
		if f.mount(from) != f.mount(to) {
			return syscall.EXDEV
		}
		if content, err := f.ReadFile(from); err == nil && f.fault == replacesBeforeKeeping && strings.Contains(to, workdir.KeptDir) {
			f.delayed[to] = content
			return f.Root.Remove(from)
		}
		return errors.Join(f.Root.Rename(from, to), f.finish())
	})
}

func (f *faultyFS) finish() (err error) {
	for name, content := range f.delayed {
		err = errors.Join(err, f.WriteFile(name, content, 0o600))
	}
	clear(f.delayed)
	return err
}

func (f *faultyFS) Mkdir(name string, perm fs.FileMode) error {
	_, err := f.Root.Lstat(name)
	return f.do(err != nil, func() error { return f.Root.Mkdir(name, perm) })
}

func (f *faultyFS) Symlink(target, name string) error {
	return f.do(true, func() error { return f.Root.Symlink(target, name) })
}

func (f *faultyFS) Remove(name string) error {
	return f.do(false, func() error { return f.Root.Remove(name) })
}

func (f *faultyFS) Chmod(name string, mode fs.FileMode) error {
	return f.do(false, func() error { return f.Root.Chmod(name, mode) })
}

func (f *faultyFS) Lchown(name string, uid, gid int) error {
	return f.do(false, func() error { return f.Root.Lchown(name, uid, gid) })
}

func (f *faultyFS) Chtimes(name string, accessed, modified time.Time) error {
	return f.do(false, func() error { return f.Root.Chtimes(name, accessed, modified) })
}
