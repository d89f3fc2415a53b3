package uptodate

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/command/run/ledger"
	"github.com/sheaf-run/agent/internal/deps"
	"github.com/sheaf-run/agent/internal/shellscript"
)

// The ledgers in the state of a command. They are by path, so they outlast the records of the tasks.
const (
	generatedFile = "generated"
	editedFile    = "edited"
)

// originals decides what tasks have done to originals: the files that they have used, and that no task of the command has generated.
type originals struct {
	run *run
	// generated has the deps.SizeAndTime of the files that tasks have written from nothing, or from other such files.
	generated *ledger.Ledger
	edits     editLedger
	hasWarned bool
}

func newOriginals(r *run) *originals {
	return &originals{run: r, generated: ledger.New(filepath.Join(r.dir, generatedFile)),
		edits: editLedger{ledger.New(filepath.Join(r.dir, editedFile))}}
}

func (o *originals) wasGenerated(a deps.Access) bool {
	return a.Before.Kind == deps.UnreadFile && o.generated.Get(a.Path) == a.Before.Content
}

// findChanged returns the originals that a task has edited or consumed, sorted. t may be nil.
func (o *originals) findChanged(t *deps.Trace) (changed []deps.Access) {
	for i := 0; t != nil && i < len(t.Accesses); i++ {
		if a := t.Accesses[i]; (a.IsEdited() || a.IsConsumed()) && !o.wasGenerated(a) {
			changed = append(changed, a)
		}
	}
	return changed
}

// findConsumed returns the paths of the originals that a task has consumed, other than a program's own state.
func (o *originals) findConsumed(t *deps.Trace) (paths []string) {
	for _, a := range o.findChanged(t) {
		if a.IsConsumed() && !o.run.paths.Scope.IsHidden(a.Path) {
			paths = append(paths, a.Path)
		}
	}
	return paths
}

// pins reports whether a task in place must not run again on an item. changed is from findChanged, and sets has the shared inputs of t.
func (o *originals) pins(item int, t *deps.Trace, changed []deps.Access, sets deps.Sets) bool {
	plan := o.run.plan
	roots, isDestructive := o.resolve(plan.Paths(item)), false
	for _, root := range roots {
		if i, found := deps.SearchAccesses(t.Accesses, root); found && plan.isFile(item) {
			if a := t.Accesses[i]; a.IsEdited() || a.IsWritten() && a.Use&deps.Appended != 0 {
				return true
			}
		}
		for _, a := range findOwn(changed, root) {
			isStamped := plan.Files || a.Path == root // nothing would show a change in a directory that a row names
			isRewritten := a.IsConsumed() || a.Use&(deps.Truncated|deps.Replaced) != 0
			isDestructive = isDestructive || isStamped && isRewritten && !o.run.paths.Scope.IsIgnored(a.Path)
		}
	}
	return isDestructive && !slices.ContainsFunc(roots, func(root string) bool { return hasSource(t, sets, root) })
}

// hasSource reports whether a task has read a file at or below root, and has left it untouched.
func hasSource(t *deps.Trace, sets deps.Sets, root string) bool {
	has := func(list []deps.Access) bool {
		return slices.ContainsFunc(findBelow(list, root), func(a deps.Access) bool {
			return a.Use&deps.Opened != 0 && a.Stamp.Kind.IsFile() && !a.IsWritten()
		})
	}
	return has(t.Accesses) || slices.ContainsFunc(t.Shared, func(id deps.SetID) bool { return has(sets[id]) })
}

// findBelow returns the accesses of a sorted list at and below root.
func findBelow(list []deps.Access, root string) []deps.Access {
	first, _ := deps.SearchAccesses(list, root+"/")
	end, _ := deps.SearchAccesses(list, root+"0") // the character after the slash
	found := slices.Clone(list[first:end])
	if i, isListed := deps.SearchAccesses(list, root); isListed {
		found = append(found, list[i])
	}
	return found
}

// findOwn is findBelow without dot-directories such as .git, whose files belong to programs.
func findOwn(list []deps.Access, root string) []deps.Access {
	return slices.DeleteFunc(findBelow(list, root), func(a deps.Access) bool {
		dir, _ := filepath.Split(a.Path[len(root):])
		return strings.Contains(dir, "/.")
	})
}

// resolve returns paths in the form of traces, with the targets of the links among them.
func (o *originals) resolve(paths []string) (roots []string) {
	for _, path := range paths {
		if path == "" {
			continue
		}
		root := o.run.paths.Resolve(path)
		roots = append(roots, root)
		if isLink(root) {
			roots = append(roots, o.run.paths.ResolveDir(path))
		}
	}
	return roots
}

// editRoots returns where the edited originals of an item may be. Those of a row include the paths that the command derives from it.
func (o *originals) editRoots(item int) []string {
	paths := slices.Clone(o.run.plan.Paths(item))
	if o.run.plan.hasRows() {
		for _, glob := range o.run.plan.namedGlobs(item) {
			paths = append(paths, shellscript.Unescape(glob))
		}
	}
	return o.resolve(paths)
}

// noteEdits notes the originals of an item that its task has edited. changed is from findChanged.
func (o *originals) noteEdits(item int, changed []deps.Access) {
	if len(changed) == 0 {
		return
	}
	for _, root := range o.editRoots(item) {
		for _, a := range findOwn(changed, root) {
			if a.IsEdited() {
				o.edits.add(root, a.Path, o.run.opts.Mode != All)
			}
		}
	}
}

// noteEditedFile notes an item that is a file, and that its task has changed, although no trace shows it as edited.
func (o *originals) noteEditedFile(item int) {
	for _, root := range o.resolve(o.run.plan.Paths(item)) {
		o.edits.add(root, root, o.run.opts.Mode != All)
	}
}

// noteGenerated notes the files that a task has generated. Call it last: it changes what findChanged finds. What a task has made of
// consumed originals takes their place.
func (o *originals) noteGenerated(t *deps.Trace) {
	if t == nil || len(o.findConsumed(t)) > 0 {
		return
	}
	for _, a := range t.Accesses {
		if !a.IsWritten() || !a.Stamp.Kind.IsFile() || a.Before.Kind != deps.Absent && !a.IsFromNothing() && !o.wasGenerated(a) {
			continue
		}
		now := deps.Disk{}.Take(a.Path, deps.AttributesOnly, deps.Stamp{})
		if isAsLeft := now.Version == a.Stamp.Version || a.Stamp.Version == 0; isAsLeft && now.Kind.IsFile() {
			o.generated.Set(a.Path, now.Content)
		}
	}
}

// flush stores what was noted.
func (o *originals) flush() {
	if o.run.opts.DryRun {
		return
	}
	if err := errors.Join(o.edits.Flush(), o.generated.Flush()); err != nil && !o.hasWarned {
		o.hasWarned = true
		o.run.opts.Warn(fmt.Sprintf("cannot record which files tasks have edited: %v\ncopy them elsewhere before the next -resume", err))
	}
}

func (o *originals) compact() {
	o.edits.Compact()
	o.generated.Compact()
}
