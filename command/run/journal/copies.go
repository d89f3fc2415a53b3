package journal

import (
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/sheaf-run/agent/internal/hostpath"
	"github.com/sheaf-run/agent/internal/workdir"
)

// Tasks that work on copies see the files as they were at the submission, and change only those that they return. So nothing has to be
// guessed: any other change during their run is the user's.

// anyChange stands for the change time of a directory, and of a file that is about to be moved into place.
const anyChange = math.MaxInt64

// returns adds to what is known about runs on copies.
type returns struct {
	Runs  []int64 // their starts
	Files []returnedFile
}

type returnedFile struct {
	Key     uint64 // see returnKey
	Changed int64  // its change time after the move; for a link or a deletion, the time of that
}

// copies is the sum of all returns, of earlier runs and of this one.
type copies struct {
	runs  map[int64]bool
	files map[uint64]int64
}

func (c *copies) add(r *returns) {
	if c.runs == nil {
		c.runs, c.files = map[int64]bool{}, map[uint64]int64{}
	}
	for _, start := range r.Runs {
		c.runs[start] = true
	}
	for _, f := range r.Files {
		c.files[f.Key] = f.Changed
	}
}

// returnKey returns the same for all paths to a name in a directory, which need not exist yet.
func returnKey(path string) uint64 {
	path, _ = hostpath.Abs(path) // the run has found the working directory
	for dir := filepath.Dir(path); dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if resolved, err := filepath.EvalSymlinks(dir); err == nil {
			return xxh3.HashString(filepath.Join(resolved, path[len(dir):]))
		}
	}
	return xxh3.HashString(path)
}

// returnedAt returns the change time with which a task has returned a file, or the target of its link. It is 0 if none has.
func (c *copies) returnedAt(path string) int64 {
	changed := c.files[returnKey(path)]
	if target, err := filepath.EvalSymlinks(path); err == nil && target != path {
		changed = max(changed, c.files[returnKey(target)])
	}
	return changed
}

// byUser reports whether the last change of a file was during one of some runs, and surely not by its tasks.
func (c *copies) byUser(runs []period, path string, changed int64) bool {
	return slices.ContainsFunc(runs, func(p period) bool { return c.runs[p.Start] && p.has(changed) }) && changed > c.returnedAt(path)
}

// byUser is that of copies for the earlier runs and this one.
func (j *Journal) byUser(path string, changed int64) bool {
	return j.copies.byUser(j.earlierRuns, path, changed) || j.copies.byUser([]period{{j.started, anyChange}}, path, changed)
}

// NoteReturn notes that a file of a task is about to be moved into place, or, with moved, that it has been moved or deleted.
func (j *Journal) NoteReturn(path string, moved bool) {
	r := returns{Files: []returnedFile{{returnKey(path), anyChange}}}
	switch info, err := os.Lstat(path); {
	case !moved, err == nil && info.IsDir():
	case err == nil && info.Mode().IsRegular():
		_, changed := inodeState(info)
		r.Files[0].Changed = max(changed, j.started+1) // some systems have only the modification time, which tasks may set
	default:
		r.Files[0].Changed = time.Now().UnixNano()
	}
	for dir := filepath.Dir(path); dir != filepath.Dir(dir) && !j.returnedDirs[dir]; dir = filepath.Dir(dir) {
		j.returnedDirs[dir], r.Files = true, append(r.Files, returnedFile{returnKey(dir), anyChange})
	}
	j.copies.add(&r)
	j.append(&r)
}

// carryReturns writes what is known about the runs of a header.
func (r *revision) carryReturns(runs []period) {
	var all returns
	for _, p := range runs {
		if r.copies.runs[p.Start] || p.Start == r.started && r.plan.OnCopies {
			all.Runs = append(all.Runs, p.Start)
		}
	}
	if len(all.Runs) == 0 {
		return
	}
	r.copies.add(&all)
	for key, changed := range r.copies.files {
		if all.Files = append(all.Files, returnedFile{key, changed}); len(all.Files) == namesPerEntry {
			r.put(&returns{Files: all.Files})
			all.Files = nil
		}
	}
	r.put(&all) // with the runs, so that it is not taken for the return of a task
}

// onlyFinishedWrote reports whether the earlier run worked on copies, and was not killed while it moved the files of a task into place.
func (h *history) onlyFinishedWrote() bool {
	return h.copies.runs[h.Runs[len(h.Runs)-1].Start] && (h.ended || !h.returning)
}

// submission has the files of the pending items as their tasks see them. The sender itself compares items that are single files.
type submission struct {
	items   map[int][]setFile
	named   map[string][]setFile // by glob
	changed map[string]bool      // the result of the comparison, for the globs that are read once in a run
}

// noteSubmission lists the files that are about to be sent.
func (j *Journal) noteSubmission() {
	s := submission{map[int][]setFile{}, map[string][]setFile{}, map[string]bool{}}
	finder := namedFinder{search: j.named.search, listings: map[string][]string{}, sets: map[string]namedSet{}}
	for item, state := range j.states {
		if state != Pending {
			continue
		}
		if j.plan.Files {
			paths := j.plan.Paths(item)
			if files := statFiles(paths, true).files; len(files) != 1 || !slices.Contains(paths, files[0].path) {
				s.items[item] = files
			}
		}
		for _, glob := range j.namedGlobs(item) {
			if s.named[glob] == nil && !slices.Contains(j.plan.Paths(item), unescape(glob)) {
				if files := finder.find(glob).all; len(files) > 0 {
					s.named[glob] = files
				}
			}
		}
	}
	j.submitted = s
}

// changedSinceSubmission reports whether the user has edited, added or deleted a file of an item, which consists of files now.
func (j *Journal) changedSinceSubmission(item int, files []setFile) bool {
	s := &j.submitted
	if before, ok := s.items[item]; ok && j.differs(before, files) {
		return true
	}
	return slices.ContainsFunc(j.namedGlobs(item), func(glob string) bool {
		changed, known := s.changed[glob]
		if !known && !slices.Contains(j.plan.Paths(item), unescape(glob)) {
			now := j.named.find(glob)
			changed = now.entries <= maxListed && j.differs(s.named[glob], now.all)
			if _, once := j.named.sets[glob]; once {
				s.changed[glob] = changed
			}
		}
		return changed
	})
}

// differs reports whether two lists differ in more than what tasks have returned.
func (j *Journal) differs(before, now []setFile) bool {
	gone := make(map[string]setFile, len(before))
	for _, f := range before {
		gone[f.path] = f
	}
	for _, f := range now {
		if gone[f.path] != f && f.changed > j.copies.returnedAt(f.path) && !j.isBelowNewLink(f.path) && isInput(f.path) &&
			!strings.Contains(filepath.ToSlash("/"+f.path), "/"+workdir.ReservedPrefix) {
			return true
		}
	}
	for _, f := range now {
		delete(gone, f.path)
	}
	for path := range gone {
		if !j.mayHaveWritten(path) && !j.isBelowNewLink(path) {
			return true
		}
	}
	return false
}

// isBelowNewLink reports whether a path leads through a link that a task of this run has returned.
func (j *Journal) isBelowNewLink(path string) bool {
	for dir := filepath.Dir(path); dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if at := j.copies.files[returnKey(dir)]; at > j.started && at != anyChange {
			return true
		}
	}
	return false
}

// hasUserChange reports whether the user has changed one of some files during a run on copies, since a time.
func (r *revision) hasUserChange(glob string, files []setFile, since int64) bool {
	latest, known := r.userChanges[glob]
	for i := 0; !known && i < len(files); i++ {
		if f := files[i]; f.changed > latest && r.byUser(f.path, f.changed) {
			latest = f.changed
		}
	}
	if len(files) > maxReread {
		r.userChanges[glob] = latest
	}
	return latest > since
}
