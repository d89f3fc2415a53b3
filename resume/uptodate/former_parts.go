package uptodate

import (
	"slices"

	"github.com/sheaf-run/agent/resume/journal"
	"github.com/sheaf-run/agent/resume/runpath"
	"github.com/sheaf-run/agent/userfiles/deps"
)

// formerParts knows the parts of the command with which held successes ran. A success has only those that have changed since, as a set of
// their keys with their former content.
type formerParts struct {
	history *journal.History
	paths   *runpath.Paths
	changed []string                 // the keys of those that differ from the earlier run's
	present map[string]*journal.Part // by their keys
	updated map[deps.SetID]deps.SetID
}

func newFormerParts(command *commandState) *formerParts {
	f := &formerParts{history: &command.earlier.history, paths: command.run.paths, changed: command.change.keys,
		present: map[string]*journal.Part{}, updated: map[deps.SetID]deps.SetID{}}
	for _, p := range command.parts {
		f.present[p.Key] = p
	}
	return f
}

// update returns the set of a success as of this run, given that as of the earlier one. 0 is the empty set: the command is the same again.
func (f *formerParts) update(id deps.SetID) deps.SetID {
	if next, done := f.updated[id]; done {
		return next
	}
	set, known := f.history.Sets[id]
	if id != 0 && !known {
		return id
	}
	set = slices.Clone(set)
	keys := map[string]bool{}
	for _, a := range set {
		keys[a.Path] = true
	}
	for _, key := range f.changed {
		if !keys[key] {
			set = append(set, deps.Access{Path: key, Stamp: partStamp(f.history.Parts[key])})
		}
	}
	set = slices.DeleteFunc(set, func(a deps.Access) bool {
		now := f.present[a.Path]
		return a.Stamp == partStamp(now) || now == nil && f.paths.IsIgnored(a.Path)
	})
	f.updated[id] = 0
	if len(set) > 0 {
		deps.SortAccesses(set)
		f.updated[id] = deps.NewSetID(set)
		f.history.Sets[f.updated[id]] = set
	}
	return f.updated[id]
}

// partStamp returns the content of a part, which may be nil, as a stamp of a set.
func partStamp(p *journal.Part) deps.Stamp {
	if p == nil {
		return deps.Stamp{}
	}
	return deps.Stamp{Kind: deps.File, Content: p.Stamp.Content}
}
