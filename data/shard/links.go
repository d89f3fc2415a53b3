package shard

import (
	"path"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/sheaf"
)

// skipLink handles a link that the listing has not followed, although a directory at its path could have matches.
func (c *collector) skipLink(e *sheaf.Entry) {
	switch {
	case e.Kind == sheaf.EntryEscape && !e.MayBeDir:
	case e.Kind == sheaf.EntryDirLink && (e.Link == "" || // it leads above the source, or to the command's own files
		c.rule.TakesAnyway(e.Path, path.Join(c.rule.inputs[e.Input].Mount, e.Link))):
		c.diag.secondNames.add(e.Path)
	default:
		c.err = c.rule.linkError(e)
	}
}

func (r *Rule) linkError(e *sheaf.Entry) error {
	hint := "make its target an input of its own, replace the link by a copy, or write a glob that does not reach it"
	if e.Kind == sheaf.EntryDangling {
		hint = "restore its target, remove the link, or write a glob that does not reach it"
	}
	return sheaf.Invalid.Errorf("%q is a %s, and files of the job may be behind it", e.Path, e.Kind).
		WithField(r.field + ".glob").WithHint(hint)
}

// TakesAnyway reports whether a link to a directory of the tree adds no files: it leads to its own ancestor, or the tasks that would get
// them get the target. Both paths are absolute.
func (r *Rule) TakesAnyway(link, target string) bool {
	if r.combination != nil {
		return !slices.ContainsFunc(r.combination.leaves, func(o *selector) bool { return !o.rule.TakesAnyway(link, target) })
	}
	atom := ""
	for dir := link; dir != "/" && r.Encloses(path.Dir(dir)); dir = path.Dir(dir) {
		atom = path.Dir(dir)
	}
	switch {
	case atom != "":
		return sheaf.PathWithin(target, atom)
	case sheaf.PathWithin(link, target), !r.Descend(link), r.Encloses(target):
		return true
	}
	byLink, byTarget := r.stateAfter(link), r.stateAfter(target)
	for i := range byLink {
		if byLink[i]&^byTarget[i] != 0 {
			return false
		}
	}
	return true
}

// stateAfter returns the state of the patterns after the names of an absolute path.
func (r *Rule) stateAfter(dir string) matchState {
	state, next := make(matchState, len(r.patterns)), make(matchState, len(r.patterns))
	r.initState(state)
	for name := range strings.FieldsFuncSeq(dir, func(c rune) bool { return c == '/' }) {
		r.step(state, next, name)
		state, next = next, state
	}
	return state
}
