package uptodate

import (
	"fmt"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/sheaf-run/agent/internal/netfs"
	"github.com/sheaf-run/agent/internal/powerloss"
	"github.com/sheaf-run/agent/jobspec/shellscript"
	"github.com/sheaf-run/agent/resume/journal"
	"github.com/sheaf-run/agent/userfiles/deps"
)

// maxWriteDelay is how long the kernel may take to write a file to the disk. It begins after half a minute.
const maxWriteDelay = 10 * time.Minute

// lostWrites finds the outputs that a power failure may have damaged in a way that their stamps do not show.
type lostWrites struct {
	run      *run
	earlier  *Earlier
	list     *itemList
	unsynced journal.Period        // of the writes that may not have reached the disk
	namers   func() map[string]int // how many items name each glob
}

// newLostWrites returns nil unless the machine has started since the last run.
func newLostWrites(r *run, e *Earlier, list *itemList) *lostWrites {
	h, boot := &e.history, powerloss.BootTime()
	if !h.Exists() || boot.IsZero() || h.LastRun().End > netfs.FromLocal(boot) {
		return nil
	}
	return &lostWrites{r, e, list, journal.Period{Start: h.LastRun().End - int64(maxWriteDelay), End: netfs.FromLocal(boot)},
		sync.OnceValue(func() map[string]int {
			counts := map[string]int{}
			for item := range r.plan.Items {
				for _, glob := range slices.Compact(slices.Sorted(slices.Values(r.plan.namedGlobs(item)))) {
					counts[glob]++
				}
			}
			return counts
		})}
}

// find returns why a success runs again, or "". t is its trace, or nil.
func (l *lostWrites) find(s *journal.TaskRecord, t *deps.Trace) (reason string) {
	if l == nil || s.ModifiedItems() {
		return ""
	}
	for path, differs := range l.createdFiles(s, t) {
		info, err := os.Lstat(path)
		isInDoubt := err == nil && info.Mode().IsRegular() && l.unsynced.Has(deps.ChangeTime(info)) && !l.run.paths.IsIgnored(path)
		if isInDoubt && (differs || powerloss.HasHole(path, info.Size())) {
			return fmt.Sprintf("a power failure may have damaged %q", path)
		}
	}
	return ""
}

// createdFiles returns the files that a task is known or estimated to have made. It marks those of its item alone that differ from their
// stamps: the fallback would take an older state for the write of another task.
func (l *lostWrites) createdFiles(s *journal.TaskRecord, t *deps.Trace) (differs map[string]bool) {
	e := l.earlier
	differs = map[string]bool{}
	for _, path := range e.committedPaths(s) {
		differs[path] = false
	}
	for i := 0; t != nil && i < len(t.Accesses); i++ {
		if a := t.Accesses[i]; a.IsWritten() && e.writers.Role(a, l.run.paths.Scope) == deps.OutputRole {
			differs[a.Path] = false
		}
	}
	for _, m := range s.Members {
		for _, p := range e.fallback.Products[m.Name] {
			differs[p.Path] = false
		}
		var globs []string
		if item := l.list.find(m.Name, m.Repeat); item >= 0 && len(m.Named) > 0 {
			globs = l.run.plan.namedGlobs(item)
		}
		for _, f := range m.Named {
			if f.Written && int(f.Index) < len(globs) {
				glob := globs[f.Index]
				now := e.fallback.Named.Find(glob)
				differs[shellscript.Unescape(glob)] = l.namers()[glob] == 1 && now.Read(f.Stamp).Content != f.Stamp.Content
			}
		}
	}
	return differs
}
