package sandbox

import (
	"errors"
	"path/filepath"
	"slices"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/data/rmtree"
	"github.com/sheaf-run/agent/sheaf"
)

// Creating and removing the directories of an execution takes half as long as a short program. So they are emptied, and
// renamed for the next execution of the same run. Drivers can then keep their mounts, too.

// maxSpares bounds the spare spaces of all runs. Under load, a space is taken soon after it was returned.
const maxSpares = 64

// spare is an empty space.
type spare struct {
	run      sheaf.RunID
	dir      string
	skeleton rmtree.Skeleton
}

// Release removes the files of an ended execution, except its outputs, which belong to the store. exited is set if its program has
// certainly exited: that of a lost execution may still write to its directories.
func (r *Root) Release(s *Space, exited bool) error {
	s.tree.Close()
	if err := errors.Join(s.releaseShared(), removeCopies(s.copiesDir)); err != nil {
		return errors.Join(err, s.remove())
	}
	if !exited || s.skeleton == nil || s.skeleton.Strip(s.dir) != nil {
		return s.remove()
	}
	dir := filepath.Join(filepath.Dir(s.dir), "spare-"+strconv.FormatUint(r.released.Add(1), 10))
	if unix.Rename(s.dir, dir) != nil {
		return s.remove()
	}
	r.mu.Lock()
	r.spares = append(r.spares, spare{s.run, dir, s.skeleton})
	oldest, full := r.spares[0], len(r.spares) > maxSpares
	if full {
		r.spares = slices.Delete(r.spares, 0, 1)
	}
	r.mu.Unlock()
	if full {
		return rmtree.Tree(oldest.dir)
	}
	return nil
}

// takeSpare returns the space of a run that was released last.
func (r *Root) takeSpare(run sheaf.RunID) (spare, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for i, x := range slices.Backward(r.spares) {
		if x.run == run {
			r.spares = slices.Delete(r.spares, i, i+1)
			return x, true
		}
	}
	return spare{}, false
}

// reuse gives s the directories of a spare space, if there is one.
func (r *Root) reuse(s *Space) error {
	x, ok := r.takeSpare(s.run)
	if !ok {
		return nil
	}
	if unix.Rename(x.dir, s.dir) != nil {
		return rmtree.Tree(x.dir)
	}
	s.skeleton = x.skeleton
	return nil
}

// DropSpares removes the spare spaces of a run, and its broadcast inputs.
func (r *Root) DropSpares(run sheaf.RunID) error {
	err := r.dropBroadcasts(run)
	for {
		x, ok := r.takeSpare(run)
		if !ok {
			return err
		}
		err = errors.Join(err, rmtree.Tree(x.dir))
	}
}
