package uptodate

import (
	"github.com/sheaf-run/agent/resume/journal"
	"github.com/sheaf-run/agent/resume/stamp"
	"github.com/sheaf-run/agent/resume/untraced"
	"github.com/sheaf-run/agent/userfiles/deps"
)

// indexWriters finds what the tasks of earlier runs are known to have written.
func (e *Earlier) indexWriters() {
	e.writers = &deps.Writers{}
	e.fallback = untraced.New(&e.history, e.writers, e.paths, e.opts.Command.Args, e.opts.Command.Modules)
	e.fallback.Accept = e.opts.Accept
	e.visitTasks(nil, func(number int, s *journal.TaskRecord) {
		if !s.Held {
			e.addWriter(number, s)
		}
	})
	if !e.history.HasHeld {
		return
	}
	e.visitTasks(nil, func(number int, s *journal.TaskRecord) {
		if s.Held {
			e.writers.AddHeld(number, s.DecodeTrace(), e.committedPaths(s))
		}
	})
}

// visitTasks visits the list, and then the tasks that this run takes into account.
func (e *Earlier) visitTasks(name func(string), visit func(number int, s *journal.TaskRecord)) {
	e.history.VisitAll(name, func(number int, s *journal.TaskRecord) {
		if !s.Held || e.opts.holdsSuccesses() {
			visit(number, s)
		}
	})
}

// committedPaths returns the files that came through {out}, in the form of traces.
func (e *Earlier) committedPaths(s *journal.TaskRecord) []string {
	var committed []string
	for _, name := range e.localOutputs(s) {
		committed = append(committed, e.paths.Resolve(e.paths.OutputPath(name)))
	}
	return committed
}

// localOutputs returns the outputs of a success if they are files, which tasks may read.
func (e *Earlier) localOutputs(s *journal.TaskRecord) []string {
	if e.opts.Bucket != nil {
		return nil
	}
	return s.Outputs
}

func (e *Earlier) addWriter(number int, s *journal.TaskRecord) {
	t, committed := s.DecodeTrace(), e.committedPaths(s)
	if !s.Void && !s.Unlisted {
		e.writers.Add(number, t, committed)
		return
	}
	for _, name := range committed {
		e.writers.AddFormer(name, s.Due)
	}
	if t == nil {
		return
	}
	// Another task that replaces a file of an unlisted success takes its place. One that updates the file shares it.
	var shared []deps.Access
	for _, a := range t.Accesses {
		switch {
		case !s.Void && (a.Use&(deps.Appended|deps.Shared) != 0 || a.Use&deps.Opened != 0 && !a.IsFromNothing() || a.IsTemporary()):
			shared = append(shared, a)
		case !a.IsWritten():
		case !s.Void, isAsLeft(a), e.history.IsOnlyListed(a.Path):
			e.writers.AddFormer(a.Path, s.Due)
		}
	}
	t.Accesses = shared
	e.writers.Add(number, t, nil)
}

// isAsLeft reports whether an output still exists, and nobody has changed it.
func isAsLeft(a deps.Access) bool {
	now := stamp.Disk().Stamp(a.Path, a.Stamp)
	return now.Kind != deps.Absent && (now.Equal(a.Stamp) || a.Use&(deps.Appended|deps.Shared) != 0)
}
