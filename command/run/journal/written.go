package journal

import (
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/zeebo/xxh3"
)

// Nobody knows which task wrote a file such as res/$(basename {}). So each run records the files that were written while it ran, and a run
// that skips one of its items warns if any of them is gone or has changed.

const (
	// maxWritten bounds the files that are kept for all runs together. The oldest runs lose theirs.
	maxWritten = 5 * maxOthers
	// staleFormat is the warning.
	staleFormat = "%s written while finished items ran changed or disappeared since, and will not be made again; " +
		"if tasks write them, run without -resume or -only-failed"
)

// stderrTarget matches a redirection to a log, which is no result.
var stderrTarget = regexp.MustCompile(`\s2>>?\s*([^\s;|&()]+)`)

// writtenFiles lists the files that were written during a run. It replaces an earlier entry of that run.
type writtenFiles struct {
	Run     int64 // its start
	Partial bool  // there may be more
	Files   []writtenFile
}

type writtenFile struct {
	Path    string
	Visible uint64 // see stamp; at the end of the run
	By      int64  // a later run that has written it again, while items of this one were skipped
	seen    uint64 // Visible at the start of the present run
}

// runItems says what has become of the successes of a run.
type runItems struct {
	done     bool // some are skipped now
	returned bool // some of those were missing from an earlier list
	unlisted bool // some are missing from this list
}

// writtenWatch compares the written files of earlier runs.
type writtenWatch struct {
	runs     map[int64]runItems
	compared []*writtenFiles // of the runs with items that are skipped
	repeats  bool            // an item runs again, or replaces another
	edits    bool            // a task of this run has changed its item, so it does not run again for the sake of its outputs
}

func (w *writtenWatch) note(s *success, done bool) {
	old := w.runs[s.Run]
	w.runs[s.Run] = runItems{old.done || done, old.returned || done && s.Unlisted, old.unlisted || !done}
}

func (f *writtenFile) isStale() bool { return f.By == 0 && f.seen != f.Visible }

// findWritten returns the files that were written in a period, except for those that are compared in another way.
func (j *Journal) findWritten(p period, compared map[string]bool) *writtenFiles {
	s, w := j.named.search, &writtenFiles{Run: p.Start}
	state := s.clean(filepath.Dir(filepath.Dir(j.dir)))
	enter := func(dir string) bool {
		return dir != state &&
			(filepath.IsLocal(dir) && dir != s.clean(os.TempDir()) || s.isListable(dir) && s.isListable(filepath.Dir(dir)))
	}
	var named []uint64 // hashes: as a map, the paths of a million items would take 100 MB
	for item := 0; item < j.plan.Items && !j.written.edits; item++ {
		for _, glob := range j.namedGlobs(item) {
			named = append(named, xxh3.HashString(s.clean(unescape(glob))))
		}
	}
	slices.Sort(named)
	skip := func(path string) bool {
		_, isNamed := slices.BinarySearch(named, xxh3.HashString(path))
		return isNamed || compared[path] || filepath.Base(path)[0] == '.' && isDir(path)
	}
	for _, match := range stderrTarget.FindAllStringSubmatch(strings.Join(j.opts.Code.Command, " "), -1) {
		compared[s.clean(s.expand(match[1]))] = true
	}
	itemDirs, complete := j.itemDirs()
	seen := map[string]bool{}
	visit := func(path string) {
		if seen[path] = true; slices.Contains(s.appended, path) || s.roles[path] == roleProgram {
			return
		}
		if files := statFiles([]string{path}, false); p.has(files.changed) && isInput(path) && !j.byUser(path, files.changed) {
			w.Files = append(w.Files, writtenFile{Path: path, Visible: files.stamp.Visible})
		}
	}
	w.Partial = !s.walk(slices.Concat([]string{"."}, s.namedDirs(), itemDirs), skip, enter, visit) || !complete
	j.listOutside() // again, for the new files; it leaves out the directories that were searched for code
	outside := slices.Clone(s.others)
	isInside := func(path string) bool { return filepath.IsLocal(path) || filepath.IsLocal(s.alias(path)) }
	s.walk(slices.DeleteFunc(slices.Sorted(maps.Keys(s.visited)), isInside),
		func(path string) bool { return skip(path) || isInside(path) || s.isItem(s.alias(path)) },
		enter, func(path string) { outside = append(outside, path) })
	for _, path := range outside {
		if alias := s.alias(path); !seen[path] && !seen[alias] && !skip(path) && !skip(alias) && !s.isOut(path) && !s.isOut(alias) {
			visit(path)
		}
	}
	slices.SortFunc(w.Files, func(a, b writtenFile) int { return strings.Compare(a.Path, b.Path) })
	return w
}

// reviseWritten compares the written files of the runs whose successes still count, and carries them over to this run.
func (r *revision) reviseWritten() {
	h, watch := &r.earlier, &r.written
	var killed period
	if h.file != nil && !h.ended {
		if killed = h.Runs[len(h.Runs)-1]; watch.runs[killed.Start] != (runItems{}) && h.written[killed.Start] == nil {
			h.written[killed.Start] = r.findWritten(killed, map[string]bool{})
			r.doubtDeletions(killed)
		}
	}
	kept, partial := 0, false
	for _, run := range slices.Backward(slices.Sorted(maps.Keys(h.written))) {
		w, items := h.written[run], watch.runs[run]
		if items == (runItems{}) {
			continue
		}
		if kept += len(w.Files); kept > maxWritten {
			w.Files, w.Partial = nil, true
		}
		for i := 0; items.done && i < len(w.Files); i++ {
			f := &w.Files[i]
			now := statFiles([]string{f.Path}, false)
			if by := watch.runs[f.By]; items.returned || by.unlisted && !by.done {
				f.By = 0
			} else if run != killed.Start && killed.has(now.changed) {
				f.By = killed.Start
			}
			f.seen = now.stamp.Visible
			r.named.search.markWritten(f.Path, false)
		}
		if r.put(w); items.done {
			watch.compared, partial = append(watch.compared, w), partial || w.Partial
		}
	}
	if partial {
		r.notes = append(r.notes, "there are too many files to check all, so outputs may be gone or changed unnoticed")
	}
}

// doubtDeletions notes the directories in which outputs of a killed run may have been deleted before anything recorded them.
func (r *revision) doubtDeletions(killed period) {
	s := r.named.search
	check := func(dir string) bool {
		if info, err := os.Stat(dir); err == nil && !s.isOutDir(dir) {
			if _, changed := inodeState(info); changed > killed.End-int64(killSlack) {
				r.addDoubt(subject{Kind: changedAfterKill, Name: dir}, killed.Start)
			}
		}
		return filepath.IsLocal(dir)
	}
	itemDirs, _ := r.itemDirs()
	dirs := slices.Concat([]string{"."}, s.namedDirs(), itemDirs)
	for _, dir := range dirs {
		check(dir)
	}
	s.walk(dirs, func(path string) bool { return filepath.Base(path)[0] == '.' }, check, func(string) {})
}

// recordWritten records the files that this run has written, and warns about those of earlier runs that it has not made again.
func (j *Journal) recordWritten(end time.Time, products map[string]bool) {
	ran := slices.Contains(j.states, Pending)
	if j.written.edits {
		clear(products)
	}
	if j.file != nil && j.sharing.hasSuccess {
		if w := j.findWritten(period{j.started, end.UnixNano()}, products); len(w.Files) > 0 || w.Partial {
			j.append(w)
		}
	}
	var stale []string
	for _, w := range j.written.compared {
		kept, changed := w.Files[:0], false
		for _, f := range w.Files {
			if ran || f.isStale() {
				if now := statFiles([]string{f.Path}, false).stamp.Visible; now != f.seen {
					if f.isStale() && f.seen == 0 && ran && !j.written.repeats { // new items have begun it anew, as with a database
						stale = append(stale, f.Path)
					}
					if f.By, changed = j.started, true; now == 0 || !ran { // a temporary file, or not one of tasks
						continue
					}
				}
			}
			if kept = append(kept, f); f.isStale() {
				stale = append(stale, f.Path)
			}
		}
		if w.Files = kept; changed {
			j.append(w)
		}
	}
	slices.Sort(stale)
	format := staleFormat
	if j.opts.DryRun && ran {
		format = "%s written while finished items ran changed or disappeared since; only the items that run can make them again"
	}
	j.warnFiles(slices.Compact(stale), format, "file", "stale", "to list them: xargs -0 -n 1 echo")
}
