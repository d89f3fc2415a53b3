package project

import (
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/zeebo/xxh3"

	"github.com/sheaf-run/agent/command/output"
	"github.com/sheaf-run/agent/command/run/outdir"
)

// maxStaleEntries bounds the search for earlier results that the walk of the project has not come across.
const maxStaleEntries = 100_000

// staleSearch has what StaleWarnings needs to know.
type staleSearch struct {
	withheld []string        // the files that isRepeated has left behind
	done     map[Author]bool // the work that has succeeded, without its version
	dirs     map[string]bool // to which tasks have returned files
}

// NoteDone notes a task that has succeeded, and the files that it has returned.
func (r *Receiver) NoteDone(task Task, files []Returned) {
	s := &r.tree.stale
	if task.Author == 0 || r.tree.history.isEmpty() {
		return
	}
	if s.done == nil {
		s.done, s.dirs = map[Author]bool{}, map[string]bool{}
	}
	s.done[task.Author>>versionBits] = true
	for _, f := range files {
		s.dirs[path.Dir(f.Path)] = true
	}
}

// StaleWarnings describes the files that the command has written earlier for items that have now succeeded again, and that their tasks
// have neither seen nor returned. On this machine they might have read or removed them. out is -o, or "".
func (r *Receiver) StaleWarnings(out string) []string {
	t := r.tree
	if len(t.stale.done) == 0 {
		return nil
	}
	stale := map[string]bool{}
	check := func(p string) {
		_, sent := t.entries[p]
		if _, returned := r.origins[xxh3.HashString128(p)]; sent || returned {
			return
		}
		if info, err := os.Lstat(t.local(p)); err == nil {
			if author, _ := t.history.find(p, info); t.stale.done[author>>versionBits] {
				stale[p] = true
			}
		}
	}
	for _, p := range t.stale.withheld {
		check(p)
	}
	left := maxStaleEntries
	for _, dir := range slices.Sorted(maps.Keys(t.stale.dirs)) {
		t.searchResults(dir, false, &left, check)
	}
	if out != "" {
		t.searchResults(t.path(out), true, &left, check)
	}
	if len(stale) == 0 {
		return nil
	}
	return []string{fmt.Sprintf("tasks did not see %s of their items, such as %q, and did not write them again\n"+
		"they remain among the new results: send them with -with PATH if tasks need them, or else remove them",
		output.Count(len(stale), "earlier result"), slices.Min(slices.Collect(maps.Keys(stale))))}
}

// searchResults calls found for the paths in a directory at which a run has returned a file. It reads at most left entries.
func (t *Tree) searchResults(dir string, recurse bool, left *int, found func(p string)) {
	var list []fs.DirEntry
	if f, err := os.Open(t.local(dir)); err == nil {
		if *left > 0 {
			list, _ = f.ReadDir(*left) // as much as can be read
		}
		_ = f.Close() // only read
	}
	*left -= len(list)
	for _, e := range list {
		if p := path.Join(dir, e.Name()); !e.IsDir() && t.history.hasPath(p) {
			found(p)
		} else if e.IsDir() && recurse && !strings.HasPrefix(e.Name(), outdir.StagingPrefix) {
			t.searchResults(p, true, left, found)
		}
	}
}
