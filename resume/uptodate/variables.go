package uptodate

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/zeebo/xxh3"

	"github.com/sheaf-run/agent/internal/envvar"
	"github.com/sheaf-run/agent/resume/journal"
	"github.com/sheaf-run/agent/resume/stamp"
	"github.com/sheaf-run/agent/userfiles/deps"
)

// maxSearchedFiles bounds the files whose names of variables are remembered. Most that are not shared are items.
const maxSearchedFiles = 1 << 16

// variables finds the inherited variables that have changed since a task ran, and that its command or one of its own files names. A
// success that names none of them is valid with the present ones too, so each change has the files searched only once.
type variables struct {
	run     *run
	sets    deps.Sets
	own     *deps.OwnFiles
	present *journal.Variables
	byID    map[uint64]*formerVariables
}

// formerVariables are those of some successes.
type formerVariables struct {
	entry   *journal.Variables // nil for the baseline of older records
	changed []string
	// The reasons that the command, the sets of traces and single files give, or "".
	ofCommand func() string
	ofSets    map[deps.SetID]string
	ofFiles   map[string]string
}

func newVariables(r *run, h *journal.History) *variables {
	v := &variables{run: r, sets: h.Sets, own: deps.NewOwnFiles(r.paths.Scope), byID: map[uint64]*formerVariables{}}
	environ := slices.DeleteFunc(os.Environ(), func(assignment string) bool {
		name, _, _ := strings.Cut(assignment, "=")
		return envvar.IsExempt(name)
	})
	isPortable := stamp.Contents().IsPortable // others read the journal
	v.add(0, nil, r.opts.Baseline, environ)
	for _, entry := range h.Variables {
		snapshot := new(envvar.Snapshot)
		_ = json.Unmarshal([]byte(entry.Snapshot), snapshot) // then all have changed
		if isPortable {
			snapshot = snapshot.Shared()
			entry = &journal.Variables{ID: entry.ID, Snapshot: encodeSnapshot(snapshot)}
		}
		v.add(entry.ID, entry, snapshot, environ)
		if snapshot.IsShared == isPortable && len(snapshot.Changed(environ, nil)) == 0 {
			v.present = entry
		}
	}
	if v.present == nil {
		snapshot := envvar.Take(environ)
		if isPortable {
			snapshot = snapshot.Shared()
		}
		v.present = &journal.Variables{ID: xxh3.HashString(snapshot.Salt) | 1, Snapshot: encodeSnapshot(snapshot)}
	}
	return v
}

func encodeSnapshot(s *envvar.Snapshot) string {
	data, _ := json.Marshal(s) // only strings
	return string(data)
}

func (v *variables) add(id uint64, entry *journal.Variables, snapshot *envvar.Snapshot, environ []string) {
	f := &formerVariables{entry: entry, ofSets: map[deps.SetID]string{}, ofFiles: map[string]string{}}
	if command := v.run.opts.Command; command.Inherits {
		given := map[string]string{} // parts of the command cover those
		for _, assignment := range command.Env {
			given[assignment[:strings.IndexAny(assignment+"=", " =")]] = ""
		}
		f.changed = slices.DeleteFunc(snapshot.Changed(environ, given), envvar.IsExempt)
	}
	f.ofCommand = sync.OnceValue(func() string { return v.searchCommand(f) })
	v.byID[id] = f
}

// compare returns why the variables make a success repeat, or "". t is its trace, and may be nil.
func (v *variables) compare(s *journal.TaskRecord, t *deps.Trace, itemPaths func(name string) []string) (reason string) {
	f := v.byID[s.Variables]
	if f == nil || len(f.changed) == 0 {
		return ""
	}
	reason = f.ofCommand()
	for _, m := range s.Members {
		if v.run.plan.Commands && reason == "" {
			reason = describeNamed(envvar.Named(m.Name, f.changed), "the command")
		}
		for _, path := range itemPaths(m.Name) {
			if reason == "" {
				reason = v.searchFile(f, path)
			}
		}
	}
	if t == nil || reason != "" {
		return reason
	}
	for _, id := range t.Shared {
		if _, known := f.ofSets[id]; !known {
			f.ofSets[id] = v.searchAccesses(f, v.sets[id])
		}
		if f.ofSets[id] != "" {
			return f.ofSets[id]
		}
	}
	return v.searchAccesses(f, t.Accesses)
}

// searchCommand searches the command line, and the files that it names.
func (v *variables) searchCommand(f *formerVariables) (reason string) {
	words := v.run.words
	for _, text := range slices.AppendSeq(slices.Clone(v.run.opts.Command.Args), maps.Values(words.bodies)) {
		reason = cmp.Or(reason, describeNamed(envvar.Named(text, f.changed), "the command"))
	}
	for _, path := range slices.Sorted(maps.Keys(words.roles)) {
		if reason == "" && words.roles[path] != journal.RoleListed {
			reason = v.searchFile(f, v.run.paths.Resolve(path))
		}
	}
	return reason
}

func (v *variables) searchAccesses(f *formerVariables, list []deps.Access) (reason string) {
	for i := 0; i < len(list) && reason == ""; i++ {
		if list[i].IsRead() {
			reason = v.searchFile(f, list[i].Path)
		}
	}
	return reason
}

func (v *variables) searchFile(f *formerVariables, path string) string {
	reason, known := f.ofFiles[path]
	if !known && v.own.Has(path) {
		reason = describeNamed(envvar.NamedInFile(path, f.changed), strconv.Quote(path))
	}
	if len(f.ofFiles) < maxSearchedFiles {
		f.ofFiles[path] = reason
	}
	return reason
}

func describeNamed(variable, by string) string {
	if variable == "" {
		return ""
	}
	return fmt.Sprintf("$%s changed, and %s names it", variable, by)
}

// takeEntry returns the former variables with an ID, once, for the new journal.
func (v *variables) takeEntry(id uint64) (entry *journal.Variables) {
	if f := v.byID[id]; f != nil && id != v.present.ID {
		entry, f.entry = f.entry, nil
	}
	return entry
}
