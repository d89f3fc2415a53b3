package uptodate

import (
	"slices"

	"github.com/sheaf-run/agent/resume/journal"
	"github.com/sheaf-run/agent/resume/stamp"
	"github.com/sheaf-run/agent/userfiles/deps"
)

// No trace compares a file that tasks share as writers, because each would repeat the others. If they also read it, its state at the end
// of a run shows whether the user has changed it since.

// stampShared returns the entries for those files.
func (r *Recorder) stampShared() (entries []journal.Entry) {
	if !r.log.IsOpen() {
		return nil
	}
	for _, path := range r.traces.shared.List(r.run.paths.Scope) {
		entry := &journal.SharedFile{Path: path}
		if !slices.Contains(r.undecided, path) {
			entry.Stamp = new(stamp.StatFile(path)).Read(stamp.Stamp{}, false)
		}
		entries = append(entries, entry)
	}
	return entries
}

// findEditedShared returns those that have changed since the last run. One that is gone is a matter of deps.Verdict.
func (c *comparer) findEditedShared() (paths []string) {
	for _, f := range c.earlier.history.SharedFiles {
		if c.run.opts.Mode == All || !c.run.paths.Scope.IsWorthWarning(f.Path) {
			continue
		}
		if files := stamp.StatFile(f.Path); len(files.Files) > 0 && files.Read(f.Stamp, false).Content != f.Stamp.Content {
			paths = append(paths, f.Path)
		}
	}
	return paths
}

// findReadByFinished returns one of some shared files that a task has read whose success would count, or "".
func (c *comparer) findReadByFinished(paths []string, verdict deps.Verdict) (found string) {
	if len(paths) == 0 {
		return ""
	}
	e := c.earlier
	e.visitTasks(nil, func(number int, s *journal.TaskRecord) {
		if found != "" || s.Void || s.Failed || len(s.Trace) == 0 || verdict.Differences[number].Cause != 0 || !s.AnyMember(c.list.has) {
			return
		}
		for a := range s.DecodeTrace().All(e.history.Sets) {
			if a.Use&deps.Opened != 0 && slices.Contains(paths, a.Path) && !c.wouldRepeat(s) {
				found = a.Path
				return
			}
		}
	})
	return found
}
