package uptodate

import (
	"cmp"
	"path"
	"slices"

	"github.com/sheaf-run/agent/resume/runpath"
	"github.com/sheaf-run/agent/userfiles/deps"
	"github.com/sheaf-run/agent/userfiles/scriptscan"
)

// accept makes a success up to date with the present files.
func (r *revision) accept(c *candidate) {
	c.Outdated, c.Reason, c.Accepted = false, "", r.run.started
	if c.isHeldByPin && r.hasEdited(c) {
		r.forgetMissingOutputs(c)
	}
	if c.decoded != nil {
		c.decoded.Accesses = slices.DeleteFunc(c.decoded.Accesses, func(a deps.Access) bool { return slices.Contains(r.missing, a.Path) })
		r.restamper.Restamp(c.decoded)
		c.Trace = c.decoded.Encode()
	}
}

// findNamed returns the inputs that a script names. Its accepted tasks have no trace of the new ones.
func (r *revision) findNamed(script string) []string {
	if !runpath.IsInput(script) || !runpath.IsScript(script) {
		return nil
	}
	paths := r.run.paths
	return slices.DeleteFunc(scriptscan.NamedPaths(path.Dir(script), scriptscan.ReadText(script)), func(name string) bool {
		return !runpath.IsInput(name) || paths.IsItem(name) || r.earlier.writers.Has(paths.Resolve(name))
	})
}

// noteAccepted reports what Accept has accepted.
func (r *revision) noteAccepted() {
	if r.restamper == nil || r.progress.finished == 0 || r.run.opts.Quiet {
		return
	}
	var files examples
	for _, name := range r.restamper.Changed() {
		if r.run.paths.Scope.Counts(name, deps.Executed) {
			files.add(name)
		}
	}
	notes := files.appendTo(nil, "accepted the changes of %s", "path")
	if change := cmp.Or(r.compare.change.all, r.compare.change.untraced); len(notes) == 0 && change != "" {
		notes = []string{"accepted that " + change}
	}
	for _, note := range notes {
		r.found.notes = append(r.found.notes, note+"; if tasks would now read other files, Sheaf may miss those until -rerun")
	}
}
