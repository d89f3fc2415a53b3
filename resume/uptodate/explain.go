package uptodate

import (
	"cmp"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/sheaf-run/agent/resume/journal"
	"github.com/sheaf-run/agent/resume/stamp"
	"github.com/sheaf-run/agent/sheaf/schemes"
	"github.com/sheaf-run/agent/sheaf/subpath"
	"github.com/sheaf-run/agent/userfiles/deps"
)

// Provenance describes the task that has written a file.
type Provenance struct {
	Items   []string  `json:"items"`
	Started time.Time `json:"started,omitzero"` // of its run; not known of a result that no longer counts
	Traced  bool      `json:"traced"`
	Read    []string  `json:"read"`
	Changes []string  `json:"changes"`
}

// Explain returns the provenance of a file, or nil if no task of the command in the working directory has written it. It changes nothing,
// and needs no lock on the directory with the journal.
func Explain(dir string, opts Options, file string) (*Provenance, error) {
	opts.Mode, opts.DryRun = Resume, true
	e, err := Open(dir, opts)
	if err != nil {
		return nil, err
	}
	defer e.Release()
	defer e.Close()
	path := e.paths.Resolve(file)
	var found *journal.TaskRecord
	var number int
	e.history.VisitAll(nil, func(n int, s *journal.TaskRecord) {
		isBetter := found == nil || found.Void || !s.Void && !s.Held
		if isBetter && !s.Failed && e.hasWritten(s, path) {
			found, number = s, n
			found.Trace = slices.Clone(s.Trace) // the next entry overwrites it
		}
	})
	if found == nil {
		return nil, nil
	}
	return e.explain(number, found), nil
}

func (e *Earlier) hasWritten(s *journal.TaskRecord, path string) bool {
	if t := s.DecodeTrace(); t != nil {
		if i, found := deps.SearchAccesses(t.Accesses, path); found && t.Accesses[i].IsWritten() && !t.Accesses[i].IsTemporary() {
			return true
		}
	}
	isInItem := func(m *journal.Member) bool { return m.IsEdited() && subpath.Within(path, e.paths.Resolve(m.Name)) }
	return slices.Contains(e.committedPaths(s), path) || s.AnyMember(isInItem)
}

func (e *Earlier) explain(number int, s *journal.TaskRecord) *Provenance {
	h, t := &e.history, s.DecodeTrace()
	plan := Plan{Items: len(s.Members), Units: len(s.Members), Files: h.Files, PieceBytes: h.PieceBytes,
		Name: func(i int) string { return s.Members[i].Name }}
	plan.Paths = func(i int) []string {
		if plan.hasPieces() {
			return []string{plan.label(plan.Name(i))}
		}
		return strings.Split(plan.Name(i), "\x00")
	}
	p := &Provenance{Items: []string{}, Read: []string{}, Changes: []string{}, Traced: !s.Void && !s.NeedsFallback(t)}
	for _, m := range s.Members {
		if m.Name != "" {
			p.Items = append(p.Items, plan.label(m.Name))
		}
	}
	if s.Void {
		p.Changes = []string{"its task is due to run again, or its item is gone"}
		return p
	}
	p.Started = time.Unix(0, s.Run)
	r := e.newRun(plan)
	c := &comparer{run: r, earlier: e, list: newItemList(r, e), fallback: e.fallback, originals: newOriginals(r),
		variables: newVariables(r, h)}
	changes := []string{s.Reason}
	if s.Outdated || s.FormerParts != 0 {
		changes = append(changes, cmp.Or(h.Changed, "the command changed"))
	}
	for i := range s.Members {
		for _, f := range plan.statItem(i).Files {
			p.Read = append(p.Read, f.Path)
		}
		if isObject := !h.Files && schemes.IsBucket(plan.Name(i)); !isObject { // only its service knows
			changes = append(changes, c.revalidateMember(s, t, &s.Members[i], i))
		}
	}
	if t != nil {
		run, disk := c.describeRun()
		inputs, differences := deps.Explain(run, disk, deps.Task{Number: number, Trace: t, Held: s.Held, Items: p.Items})
		p.Read = append(p.Read, inputs...)
		for _, d := range differences {
			changes = append(changes, d.String())
		}
	}
	changes = append(changes, c.explainParts(p, s.NeedsFallback(t))...)
	if e.paths.Out != "" {
		changes = append(changes, c.revalidateOutputs(s))
	}
	if s.NeedsFallback(t) && e.fallback.LastScriptChange().IsAfter(max(s.Run, s.Accepted)) {
		changes = append(changes, fmt.Sprintf("%q changed", e.fallback.LastScriptChange().Path))
	}
	p.Read, p.Changes = sortPaths(p.Read), slices.DeleteFunc(sortPaths(changes), func(change string) bool { return change == "" })
	return p
}

// explainParts adds the files that the command names to what a task without a trace has read, and returns their changes.
func (c *comparer) explainParts(p *Provenance, isUntraced bool) (changes []string) {
	e := c.earlier
	for _, path := range slices.Sorted(maps.Keys(e.history.Parts)) {
		old := e.history.Parts[path]
		isOutput := old.Generated || old.Written || e.writers.Has(e.paths.Resolve(path))
		if !old.Role.IsFile() || isOutput || old.Role == journal.RoleListed && !isUntraced ||
			slices.Contains(p.Read, e.paths.Resolve(path)) && !isUntraced {
			continue
		}
		if isUntraced || old.Role == journal.RoleWith {
			p.Read = append(p.Read, path)
		}
		switch files := partOptions(old.Role, e.paths).Stat(path); {
		case files.Stamp == stamp.Stamp{}:
			changes = append(changes, fmt.Sprintf("%q is gone", path))
		case !stampPart(&journal.Part{Key: path, Role: old.Role}, old, &files):
			changes = append(changes, fmt.Sprintf("%q changed", path))
		}
	}
	return changes
}

// sortPaths returns each path once, those of the project first.
func sortPaths(paths []string) []string {
	slices.SortFunc(paths, func(a, b string) int {
		if filepath.IsAbs(a) != filepath.IsAbs(b) && filepath.IsAbs(a) {
			return 1
		} else if filepath.IsAbs(a) != filepath.IsAbs(b) {
			return -1
		}
		return strings.Compare(a, b)
	})
	return slices.Compact(paths)
}
