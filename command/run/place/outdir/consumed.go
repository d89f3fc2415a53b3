package outdir

import (
	"slices"

	"github.com/sheaf-run/agent/internal/inode"
	"github.com/sheaf-run/agent/internal/netfs"
	"github.com/sheaf-run/agent/resume/runpath"
	"github.com/sheaf-run/agent/userfiles/userfile"
)

// Consumption is what the trace of a task shows.
type Consumption struct {
	Originals  []string // absolute paths
	HasEdits   bool     // it has edited other originals
	IsComplete bool     // the trace has no gap, and no other attempt has run
}

// NoteTrace must precede the Commit, Seal or Discard of a partition that has a trace.
func (d *Dir) NoteTrace(partition int, c Consumption) {
	r := &d.rescuer
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.traces == nil {
		r.traces = map[int]Consumption{}
	}
	r.traces[partition] = c
}

func (d *Dir) forgetTrace(partition int) {
	d.rescuer.mu.Lock()
	defer d.rescuer.mu.Unlock()
	delete(d.rescuer.traces, partition)
}

// hasConsumed reports whether the files that a partition has written below root may be only copies. x may be nil.
func (d *Dir) hasConsumed(partition int, root string, files []string, x *inspection) (bool, error) {
	if len(files) == 0 {
		return false, nil
	}
	r := &d.rescuer
	r.mu.Lock()
	defer r.mu.Unlock()
	if x != nil && x.isIntact {
		return len(r.traces[partition].Originals) > 0 || r.hasCut(partition), nil
	}
	gone, err := r.goneItems(partition)
	hasMoved := slices.ContainsFunc(files, func(name string) bool { return r.isOlder(join(root, name)) })
	return len(gone) > 0 || hasMoved || r.hasCut(partition), err
}

// hasCut reports whether a task has edited originals, and has left a file of its item shorter. {out} may have the rest.
func (r *rescuer) hasCut(partition int) bool {
	if !r.traces[partition].HasEdits {
		return false
	}
	files, err := r.readFiles(partition, true)
	return err != nil || slices.ContainsFunc(slices.Concat(files.Items, files.Others), func(f FoundFile) bool {
		info, err := netfs.Lstat(f.path)
		return err == nil && info.Mode().IsRegular() && info.Size() < f.id.size
	})
}

// isOwnLoss reports whether the files that are gone show that a retry would lack its input. In a shared directory, they may be those of
// other rows.
func (r *rescuer) isOwnLoss(partition int, gone map[string]identity) bool {
	if !r.sharesDir[partition] {
		return len(gone) > 0
	}
	files, _ := r.readFiles(partition, false) // goneItems has read them
	return slices.ContainsFunc(files.Items, func(f FoundFile) bool { return isConsumed(f.path, f.id) })
}

// isOlder reports whether a staged file existed before the run, and has no other name. A task has then moved it there.
func (r *rescuer) isOlder(path string) bool { return isOlder(path, r.birth()) }

func isOlder(path string, began int64) bool {
	born, linked := userfile.Birth(path)
	return born != 0 && born < began && !linked
}

// birth returns when the run began, by the clock of the file system, or 0.
func (r *rescuer) birth() int64 {
	if r.born == 0 {
		r.born, _ = userfile.Birth(r.staging)
	}
	return r.born
}

// goneItems returns the files that a partition may have consumed. Those that only its trace shows have no identity.
func (r *rescuer) goneItems(partition int) (map[string]identity, error) {
	trace := r.traces[partition]
	files, err := r.readFiles(partition, !trace.IsComplete || len(trace.Originals) > 0)
	return trace.findGone(files), err
}

func (c Consumption) findGone(files ItemFiles) map[string]identity {
	gone := map[string]identity{}
	for _, path := range c.Originals {
		gone[path] = identity{}
	}
	for i, f := range slices.Concat(files.Items, files.Others) {
		if isConsumed(f.path, f.id) && (i < len(files.Items) || !runpath.IsJournal(f.path)) {
			gone[f.path] = f.id
		}
	}
	return gone
}

// mayHaveLostContent reports whether content may be gone from the items of an unfinished partition although their files exist: the task
// has rewritten one, or has taken one that came during the run, or whose name a new file has by now.
func (r *rescuer) mayHaveLostContent(partition int) bool {
	trace := r.traces[partition]
	if trace.IsComplete && !trace.HasEdits {
		return false
	}
	files, err := r.readFiles(partition, true)
	isRewritten := func(f FoundFile) bool {
		info, err := netfs.Lstat(f.path)
		return err == nil && info.Mode().IsRegular() && identify(info) != f.id
	}
	hasLost := func(f FoundFile) bool { // a log or an output beside the item changes too
		info, err := netfs.Lstat(f.path)
		if err != nil || identify(info) == f.id {
			return false
		}
		born, _ := userfile.Birth(f.path)
		return trace.HasEdits || info.IsDir() || info.Size() < f.id.size || inode.Of(info).Number != f.id.inode || born > r.birth()
	}
	return err != nil || slices.ContainsFunc(files.Items, isRewritten) || slices.ContainsFunc(files.Others, hasLost)
}

// isConsumed reports whether a path no longer exists, or was written and is empty.
func isConsumed(path string, before identity) bool {
	info, err := netfs.Lstat(path)
	if err != nil {
		return true
	}
	return info.Mode().IsRegular() && info.Size() == 0 && identify(info) != before
}
