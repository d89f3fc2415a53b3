package stage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/data/rmtree"
	"github.com/sheaf-run/agent/sheaf"
)

// wholeAtom is an atom whose inputs are all mounted from their original location.
type wholeAtom struct {
	atom   sheaf.Atom
	inputs []Input
}

func newWholeAtom(a sheaf.Atom, locations []*inputDir) wholeAtom {
	w := wholeAtom{atom: a}
	for _, input := range locations {
		w.inputs = append(w.inputs, input.in)
	}
	return w
}

// verify lists the inputs again.
func (w *wholeAtom) verify() error {
	h := newHasher(&w.atom)
	for _, in := range w.inputs {
		root, ok := in.Source.Local("")
		if !ok {
			return fmt.Errorf("verify inputs: the root of input %q is gone", in.Name)
		}
		fd, err := unix.Open(root, unix.O_PATH|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
		if err != nil {
			return stageError(in.Mount, err)
		}
		h.addParents(in.Mount)
		err = h.addTree(context.Background(), &inputDir{in: in, root: root, rootFD: fd}, "")
		closeDir(fd)
		if err != nil {
			return err
		}
	}
	return h.check()
}

// Verify checks after the run that no file of the tree has changed since the split. It checks links, which share
// their content with the originals. Copies are independent of the originals and were checked while they were created.
// The error has class Conflict and names the file.
func (t *Tree) Verify() error {
	if err := cmp.Or(t.Stdin.verify(), t.VerifyBound()); err != nil {
		return err
	}
	base, fd, last := noDir, noDir, ""
	defer func() {
		closeDir(base)
		closeDir(fd)
	}()
	for i := range t.linked {
		f := &t.linked[i]
		if base == noDir {
			var err error
			if base, err = unix.Open(t.dir, unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0); err != nil {
				return fmt.Errorf("verify inputs: %w", &os.PathError{Op: "open", Path: t.dir, Err: err})
			}
		}
		if fd == noDir || f.dir != last {
			next, err := unix.Openat(base, f.dir, unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
			if err != nil {
				return fmt.Errorf("verify inputs: %w", &os.PathError{Op: "open", Path: f.dir, Err: err})
			}
			closeDir(fd)
			fd, last = next, f.dir
		}
		var st unix.Stat_t
		if err := unix.Fstatat(fd, f.name, &st, unix.AT_SYMLINK_NOFOLLOW); err != nil {
			return fmt.Errorf("verify inputs: %w", &os.PathError{Op: "stat", Path: f.path, Err: err})
		}
		if now := newFileState(&st); now != f.stat {
			return changedError(f.path, f.stat, now)
		}
	}
	for i := range t.whole {
		if err := t.whole[i].verify(); err != nil {
			return err
		}
	}
	return nil
}

// Remove deletes the files that Stage created.
func (t *Tree) Remove() error {
	t.Close()
	if t.dir == "" {
		return nil
	}
	err := rmtree.Tree(t.dir)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	return err
}
