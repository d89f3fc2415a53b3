package uptodate

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/jobspec/shellscript"
	"github.com/sheaf-run/agent/resume/ledger"
	"github.com/sheaf-run/agent/resume/runpath"
	"github.com/sheaf-run/agent/resume/stamp"
	"github.com/sheaf-run/agent/sheaf/subpath"
	"github.com/sheaf-run/agent/userfiles/deps"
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
	generated   *ledger.Ledger
	edits       editLedger
	hasWarned   bool
	valueCounts map[uint64]int32 // see isOwnDir
}

func newOriginals(r *run) *originals {
	o := &originals{run: r, generated: ledger.New(filepath.Join(r.dir, generatedFile)),
		edits: editLedger{ledger.New(filepath.Join(r.dir, editedFile))}}
	o.generated.Dir, o.edits.Dir = r.paths.Scope.Dir, r.paths.Scope.Dir
	return o
}

func (o *originals) wasGenerated(a deps.Access) bool {
	return a.Before.Kind == deps.UnreadFile && o.generated.Get(a.Path) == stamp.Contents().SizeAndTimeBefore(a)
}

// findChanged returns the originals that a task has edited or consumed, sorted. t may be nil.
func (o *originals) findChanged(t *deps.Trace) (changed []deps.Access) {
	for i := 0; t != nil && i < len(t.Accesses); i++ {
		if a := t.Accesses[i]; (a.IsEdited() || a.IsConsumed() && !runpath.IsJournal(a.Path)) && !o.wasGenerated(a) {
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

// findBelow returns the accesses of a sorted list at and below root.
func findBelow(list []deps.Access, root string) []deps.Access {
	if root == "." {
		return slices.DeleteFunc(slices.Clone(list), func(a deps.Access) bool { return !filepath.IsLocal(a.Path) })
	}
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
		dir, _ := filepath.Split(strings.TrimPrefix(a.Path, root+"/"))
		return a.Path != root && strings.Contains("/"+dir, "/.")
	})
}

// resolve returns paths in the form of traces, with the targets of the links among them.
func (o *originals) resolve(paths []string) (roots []string) {
	for _, path := range paths {
		if path == "" {
			continue
		}
		root := o.run.paths.Resolve(path)
		if root != "." {
			roots = append(roots, root)
		}
		hasWorkDir := root == "." || subpath.Within(o.run.paths.Scope.Dir, root) // traces have relative paths there
		if hasWorkDir && o.run.plan.Files {
			roots = append(roots, ".")
		}
		if isLink(root) {
			roots = append(roots, o.run.paths.ResolveDir(path))
		}
	}
	return roots
}

// editRoots returns where the edited originals of an item may be. Those of a row include the paths that the command derives from it.
func (o *originals) editRoots(item int) []string {
	if o.run.plan.Single {
		return []string{"."}
	}
	paths := slices.Clone(o.run.plan.Paths(item))
	if o.run.plan.hasRows() {
		for _, glob := range o.run.plan.namedGlobs(item) {
			paths = append(paths, shellscript.Unescape(glob))
		}
	}
	return o.resolve(paths)
}

// withLinked returns root, and the targets of the links below it that a task has followed. The stamp of an item covers those too.
func (o *originals) withLinked(root string, t *deps.Trace) []string {
	roots := []string{root}
	for _, a := range findOwn(t.Accesses, root) {
		if a.Stamp.Kind != deps.Link || a.Path == root {
			continue
		}
		if target := o.run.paths.ResolveDir(a.Path); o.run.paths.IsListable(target) {
			roots = append(roots, target)
		}
	}
	return roots
}

// noteEdits notes the originals of an item that its task has edited. changed is from findChanged. If the task has consumed one, it may
// have renamed it first, so each file counts that it has renamed into place and read.
func (o *originals) noteEdits(item int, t *deps.Trace, changed []deps.Access) {
	if len(changed) == 0 {
		return
	}
	for _, top := range o.editRoots(item) {
		for _, root := range o.withLinked(top, t) {
			edited := findOwn(changed, root)
			if slices.ContainsFunc(edited, deps.Access.IsConsumed) {
				edited = append(edited, slices.DeleteFunc(findOwn(t.Accesses, root), func(a deps.Access) bool {
					return !a.IsWritten() || a.Use&deps.Opened == 0 || a.Use&deps.Replaced == 0
				})...)
			}
			for _, a := range slices.DeleteFunc(edited, deps.Access.IsConsumed) {
				o.edits.add(a.Path, o.run.opts.Mode != All, top, root)
			}
		}
	}
}

// noteEditedFile notes an item that is a file, and that its task has changed, although no trace shows it as edited.
func (o *originals) noteEditedFile(item int) {
	for _, root := range o.resolve(o.run.plan.Paths(item)) {
		o.edits.add(root, o.run.opts.Mode != All)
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
		now := stamp.Disk().Take(a.Path, deps.AttributesOnly, deps.Stamp{})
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
	if err := errors.Join(stamp.Contents().Flush(), o.edits.Flush(), o.generated.Flush()); err != nil && !o.hasWarned {
		o.hasWarned = true
		o.run.opts.Warn(fmt.Sprintf("cannot record which files tasks have edited: %v\ncopy them elsewhere before the next -resume", err))
	}
}

func (o *originals) compact() {
	o.edits.Compact()
	o.generated.Compact()
}
