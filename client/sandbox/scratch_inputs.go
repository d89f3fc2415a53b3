package sandbox

import (
	"path/filepath"
	"slices"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/data/rmtree"
	"github.com/sheaf-run/agent/data/stage"
	"github.com/sheaf-run/agent/internal/netfs"
	"github.com/sheaf-run/agent/sheaf"
)

// IsOnNetwork reports whether the directories, and so the outputs, are on a network file system.
func (r *Root) IsOnNetwork() bool { return netfs.Has(r.dir) }

// dirForCopies returns a new path in Copies for the inputs of a request. It returns "" if they belong into the root, because that is
// on their own disk, where links or reflinks cost nothing.
func (r *Root) dirForCopies(q Request, inputs []stage.Input) string {
	isElsewhere := func(in stage.Input) bool {
		var root, input unix.Stat_t
		path, _ := in.Source.Local("") // of a single file, that is its directory
		return unix.Stat(r.dir, &root) == nil && unix.Stat(path, &input) == nil && root.Dev != input.Dev
	}
	if q.NamedDirs.renames() { // all inputs are where the working directory is
		if inputs = q.allInputs; len(inputs) == 0 || q.NamedDirs.IsWorker ||
			slices.ContainsFunc(q.Outputs, func(o sheaf.Output) bool { return o.Path == sheaf.WorkingDir }) {
			return ""
		}
	}
	if r.Copies == "" || q.Workspace != nil || (q.Stager.Links || !r.IsOnNetwork()) && !slices.ContainsFunc(inputs, isElsewhere) {
		return ""
	}
	return r.newCopiesDir()
}

func (r *Root) newCopiesDir() string {
	if r.Copies == "" {
		return ""
	}
	return filepath.Join(r.Copies, strconv.FormatUint(r.released.Add(1), 10))
}

// removeCopies removes such a directory, unless it is "".
func removeCopies(dir string) error {
	if dir == "" {
		return nil
	}
	return rmtree.Tree(dir)
}
