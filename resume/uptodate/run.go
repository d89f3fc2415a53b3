package uptodate

import (
	"iter"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/resume/journal"
	"github.com/sheaf-run/agent/resume/runpath"
	"github.com/sheaf-run/agent/resume/stamp"
	"github.com/sheaf-run/agent/userfiles/deps"
	"github.com/sheaf-run/agent/userfiles/scriptscan"
)

// run describes the present run. Nothing changes it once the run has started.
type run struct {
	opts      *Options
	dir       string
	paths     *runpath.Paths
	out       outputStore
	place     journal.Place
	words     *words
	pruneErr  error
	plan      *Plan
	repeats   map[int32]int64 // member.Repeat by item, where it is not 0
	redone    map[int]bool    // the items of Redo
	started   int64           // like all times in the journal, by the reference clock of package netfs
	unclocked map[int]uint64  // see measureClocks
}

// newRun describes a run with a plan. The first call also looks up the words of the command.
func (e *Earlier) newRun(plan Plan) *run {
	if e.words == nil {
		if plan.Files {
			e.paths.SetItems(plan.Items, plan.Name)
		}
		if plan.TempDir != "" {
			e.paths.AddOwn(plan.TempDir)
		}
		e.words = findWords(e.opts.Command, plan.WorkDir, e.paths, e.isOwnOutput)
	}
	r := &run{opts: e.opts, dir: e.dir, paths: e.paths, out: outputFiles{e.paths, e.opts}, words: e.words,
		plan: &plan, place: e.place()}
	if e.opts.Bucket != nil {
		r.out = outputObjects{e.opts.Bucket}
	}
	return r
}

// isOwnOutput reports whether a clean path is -o, or a file in it that the command itself produces.
func (e *Earlier) isOwnOutput(path string) bool {
	p := e.paths
	isBelowOut := p.IsOut(path) || (p.Out == "." && filepath.IsLocal(path))
	switch {
	case !isBelowOut:
		return false
	case path == p.Out && path != ".":
		return true
	case e.writers.Has(p.Resolve(path)) && !runpath.IsDir(path):
		return true
	}
	return !p.Scope.Counts(p.Resolve(path), 0)
}

// keepsUnlistedRows reports whether the successes of lines and rows that the list lacks stay on record, with their outputs.
func (r *run) keepsUnlistedRows() bool {
	return r.plan.hasRows() && !r.plan.hasPieces() && r.opts.Mode != All && !r.opts.Prune
}

// isIgnoredOutput reports whether -ignore matches an output.
func (r *run) isIgnoredOutput(name string) bool { return r.paths.IsIgnored(r.paths.OutputPath(name)) }

func (r *run) disk() deps.Disk {
	return deps.Disk{Dir: r.paths.Scope.Dir, Path: r.words.getenv("PATH"), Contents: stamp.Contents()}
}

// commandTexts returns the arguments of the command, the functions that it calls, and its items if they are commands.
func (r *run) commandTexts() iter.Seq[string] {
	return func(yield func(string) bool) {
		for _, text := range slices.AppendSeq(slices.Clone(r.opts.Command.Args), maps.Values(r.words.bodies)) {
			if !yield(text) {
				return
			}
		}
		if !r.plan.Commands {
			return
		}
		for item := range r.plan.Items {
			if !yield(r.plan.Name(item)) {
				return
			}
		}
	}
}

// The variables that depend on the position of a task among all others.
const (
	indexVariable = "SHEAF_PARTITION_INDEX"
	countVariable = "SHEAF_PARTITION_COUNT"
)

// ReadsPlace reports whether the command or a file that it names mentions the index of a task, and the number of tasks. The plan that
// Start gets afterwards must have the same items.
func (e *Earlier) ReadsPlace(plan Plan) (index, count bool) {
	r := e.newRun(plan)
	search := func(text string) {
		index = index || strings.Contains(text, indexVariable)
		count = count || strings.Contains(text, countVariable)
	}
	for text := range r.commandTexts() {
		search(text)
	}
	for _, assignment := range e.opts.Command.Env {
		search(assignment)
	}
	for path, role := range r.words.roles {
		if role == journal.RoleData || role == journal.RoleProgram {
			search(scriptscan.ReadText(path))
		}
	}
	e.readsCount = count
	return index, count
}
