package journal

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/zeebo/xxh3"
)

const (
	// maxOthers bounds the files that are checked for changes although the command does not name them. The nearest come first.
	maxOthers = 20_000
	// pipelineStart is how long before this process the other commands of its pipeline may have emptied their output files.
	pipelineStart = 5 * time.Second
	// othersFormat is the note about changed files that are not compared.
	othersFormat = "%s changed, appeared or disappeared since the finished items ran; if tasks read or write them, run without -resume"
	// duringFormat is the note about those that changed while tasks ran.
	duringFormat = "%s changed during an earlier run, by tasks or by you; if tasks read your edits, run without -resume"
	// checkpointOthersFormat replaces othersFormat if no item has finished.
	checkpointOthersFormat = "%s changed since tasks wrote their checkpoints; if tasks read them, add -with PATH or run without -resume"
)

// otherFiles lists the files, neither items nor code, that existed when a run began.
type otherFiles []otherFile

// otherFile says whose changes to a file are expected. If Own is 0, it was there before the runs, or the user changed it last. Otherwise
// the command writes it: changes during runs are its own, and so are all up to that time.
type otherFile struct {
	Key     uint64 // a hash of its path
	Own     int64
	Inode   uint64 // a hash of its inode and change time
	Arrived int64  // when it came to this path with its directory, which leaves its change time as it is
}

// otherChange is the last change of such a file.
type otherChange struct {
	path   string
	at     int64
	during bool // a run whose tasks may have made it
}

// otherState is the present state of such a file.
type otherState struct {
	otherFile // with the earlier Own

	known    bool  // the earlier run had the path
	changed  int64 // of the file, or of the link that leads to it, or Arrived; 0 if none counts
	isStream bool  // this process reads or writes it
	emptied  bool  // just now, as by a later command of the pipeline
}

func (h *history) statOther(path string, earlier map[uint64]otherFile, stdin os.FileInfo) (s otherState) {
	key := xxh3.HashString(path)
	s.otherFile, s.known = earlier[key]
	s.Key = key
	info, err := os.Stat(path)
	if err != nil {
		return s
	}
	if s.changed = linkChanged(path); !info.IsDir() {
		number, changed := inodeState(info)
		inode := mix(number, uint64(changed))
		if n := len(h.Runs) - 1; n >= 0 && max(s.changed, changed) <= h.Runs[n].Start &&
			(s.known && inode != s.Inode || !s.known && movedSince(path, h.Runs[n].Start)) {
			s.Arrived = max(h.Runs[n].Start, h.Runs[n].End) + 1
		}
		s.Inode, s.changed, s.isStream = inode, max(s.changed, changed, s.Arrived), !isInputFile(info) || os.SameFile(info, stdin)
		s.emptied = info.Size() == 0 && changed == s.changed && time.Since(time.Unix(0, changed)) <= pipelineStart
	}
	return s
}

// movedSince reports whether a directory above a file was renamed after a time, or a link to one was made.
func movedSince(path string, since int64) bool {
	for dir := filepath.Dir(path); dir != filepath.Dir(dir) && filepath.Base(dir) != ".."; dir = filepath.Dir(dir) {
		if info, err := os.Lstat(dir); err == nil {
			// A new entry sets both times of a directory.
			if _, changed := inodeState(info); changed > since && (!info.IsDir() || info.ModTime().UnixNano() != changed) {
				return true
			}
		}
	}
	return false
}

func kindKey(path string) uint64 {
	return xxh3.HashString(filepath.Dir(path) + "\x00" + filepath.Ext(path))
}

func (o otherFiles) index() map[uint64]otherFile {
	files := make(map[uint64]otherFile, len(o))
	for _, f := range o {
		files[f.Key] = f
	}
	return files
}

// mayBeByTasks reports whether a file changed during an earlier run, and that is not known to be the user's doing.
func (j *Journal) mayBeByTasks(path string, changed int64) bool {
	return slices.ContainsFunc(j.earlierRuns, func(p period) bool { return p.has(changed) }) && !j.byUser(path, changed)
}

// listOthers returns the other files that the finished and the pending tasks may read.
func (r *revision) listOthers() *otherFiles {
	var files otherFiles
	earlier := r.earlier.others.index()
	stdin, _ := os.Stdin.Stat() // it may be the list; SameFile accepts nil
	for _, path := range r.named.search.others {
		now := r.earlier.statOther(path, earlier, stdin)
		own := now.Own
		switch {
		case now.isStream:
			own = anyChange
		case own == anyChange:
			own = now.changed
		case now.changed <= own:
		case now.emptied, (own != 0 || !now.known) && r.mayBeByTasks(path, now.changed):
			own = 1
		default:
			own = 0
		}
		files = append(files, otherFile{now.Key, own, now.Inode, now.Arrived})
	}
	return &files
}

// otherPaths names the other files that are not recorded as the outputs of a success, to notice when they are deleted.
type otherPaths []string

// listOtherPaths returns those of the earlier runs that still count, and those that the pending tasks may read.
func (r *revision) listOtherPaths() *otherPaths {
	s, seen := r.named.search, map[string]bool{}
	var paths otherPaths
	if r.opts.Mode != All && !r.outdatedAll {
		paths = r.earlier.otherPaths
	}
	if !slices.Contains(r.states, Pending) {
		return &paths
	}
	for _, path := range paths {
		if seen[path] = true; isGone(path) {
			r.deletedOthers = append(r.deletedOthers, path)
		} else {
			r.otherPaths = append(r.otherPaths, path)
		}
	}
	products := map[string]bool{} // of the items that run again
	for item, list := range r.products {
		if i := r.find(item, 0); i >= 0 && r.states[i] == Pending {
			for _, p := range list {
				products[p.path] = true
			}
		}
	}
	r.formerOutputs = map[string]bool{}
	for _, path := range s.others {
		if _, isCode := s.roles[path]; isCode || seen[path] || len(seen) >= 2*maxOthers {
			continue
		}
		if info, err := os.Stat(path); err == nil && isInputFile(info) && (products[path] || !r.isRecorded(info)) {
			r.otherPaths, seen[path] = append(r.otherPaths, path), true
			r.formerOutputs[path] = r.WrittenEarlier(info)
		}
	}
	paths = slices.Concat(r.deletedOthers, r.otherPaths)
	return &paths
}

// isRecorded reports whether a file was written by a run that still has successes.
func (r *revision) isRecorded(info os.FileInfo) bool {
	_, changed := inodeState(info)
	return slices.ContainsFunc(r.earlierRuns, func(p period) bool { return p.has(changed) && r.written.runs[p.Start] != runItems{} })
}

// forgetOthers drops the files that have disappeared during this run, since tasks may have deleted them, and the outputs of earlier runs
// that it has written again.
func (j *Journal) forgetOthers() {
	before := len(j.otherPaths)
	if paths := slices.DeleteFunc(j.otherPaths, func(path string) bool {
		return (isGone(path) || j.formerOutputs[path] && statFiles([]string{path}, false).changed > j.started) && j.mayHaveWritten(path)
	}); len(paths) < before {
		paths = append(paths, j.deletedOthers...)
		j.append(&paths)
	}
}

// findChangedOthers notes which of the other files have changed or disappeared, unless that was the command's doing.
// No search finds all that a program reads, so only the user can tell whether they matter.
func (j *Journal) findChangedOthers() {
	s, h := j.named.search, &j.earlier
	stdin, _ := os.Stdin.Stat() // it may be the list; SameFile accepts nil
	s.changed, s.realDirs = map[string]otherChange{}, map[string]string{}
	earlier, origins := h.others.index(), j.origins()
	for _, path := range s.others {
		now := h.statOther(path, earlier, stdin)
		if _, isCode := s.roles[path]; isCode || now.isStream || now.emptied || now.changed <= max(now.Own, h.Runs[0].Start) {
			continue
		}
		during := j.mayBeByTasks(path, now.changed)
		mayBeInput := now.known && now.Own == 0 && filepath.Ext(path) != ".log"
		if !during || mayBeInput && now.changed > j.copies.returnedAt(path) && !origins.isRewritten(path) {
			s.changed[s.realPath(path)] = otherChange{path, now.changed, during}
		}
	}
	for _, path := range h.otherPaths {
		if isGone(path) {
			c := otherChange{path: path, at: anyChange}
			if dir, err := os.Stat(filepath.Dir(path)); err == nil { // the deletion was no later
				_, c.at = inodeState(dir)
			}
			s.changed[s.realPath(path)] = c
		}
	}
	s.markCompared(j.opts.Code.Rows)
	s.markCompared(s.appended...)
	s.markCompared(j.unknown...)
}

// linkChanged returns the change time of a symbolic link itself, or 0 for another file.
func linkChanged(path string) (changed int64) {
	if info, err := os.Lstat(path); err == nil && info.Mode()&os.ModeSymlink != 0 {
		_, changed = inodeState(info)
	}
	return changed
}

// isSpelled reports whether a used script names a file that is no log. That of a configuration may be built, as in f"{name}.yaml".
func (s *codeSearch) isSpelled(path string) bool {
	ext := filepath.Ext(path)
	return ext != ".log" && !slices.Contains(s.appended, path) && (s.spelled[path] || s.spelled[filepath.Base(path)] ||
		s.spelled["*"+ext] && slices.Contains([]string{".yaml", ".yml", ".toml", ".ini", ".cfg", ".conf"}, ext))
}

// markCompared notes that changes to files are noticed in another way. That may be for one item only, so it leaves out the user's
// changes to a file that a script spells out: all tasks may read it.
func (s *codeSearch) markCompared(paths ...string) {
	for i := 0; i < len(paths) && len(s.changed) > 0; i++ {
		if key := s.realPath(paths[i]); s.changed[key].during || !s.spelled[s.clean(paths[i])] {
			delete(s.changed, key)
		}
	}
}

// markWritten is markCompared for a change during a run only, or for one outside of runs only.
func (s *codeSearch) markWritten(path string, during bool) {
	if len(s.changed) > 0 && s.changed[s.realPath(path)].during == during {
		delete(s.changed, s.realPath(path))
	}
}

// realPath returns the same for all paths to a name in a directory.
func (s *codeSearch) realPath(path string) string {
	dir, name := filepath.Split(s.clean(path))
	resolved, ok := s.realDirs[dir]
	if !ok {
		if resolved = dir; !filepath.IsAbs(dir) {
			resolved = s.cwd + string(filepath.Separator) + dir // Join would resolve .. without regard to links
		}
		if target, err := filepath.EvalSymlinks(resolved); err == nil {
			resolved = target
		}
		s.realDirs[dir] = resolved
	}
	return filepath.Join(resolved, name)
}

// describeOthers returns the notes about the files that belong to no item, and that have changed since a time.
func (j *Journal) describeOthers(since int64, format string) []string {
	s, anyDuring := j.named.search, false
	maps.DeleteFunc(s.changed, func(_ string, c otherChange) bool {
		anyDuring = anyDuring || c.during && c.at > since
		return c.at <= since
	})
	for i := 0; i < j.plan.Items && len(s.changed) > 0; i++ {
		if s.markCompared(j.plan.Paths(i)...); j.states[i] == Pending || j.opts.Mode == OnlyFailed { // else the revision has compared them
			for _, glob := range j.namedGlobs(i) {
				j.named.find(glob)
				s.markCompared(unescape(glob)) // it may be gone
			}
		}
		if anyDuring {
			for path := range j.targets(i) {
				s.markWritten(path, true)
			}
		}
	}
	var between, during examples
	for _, c := range byRelevance(s.changed) {
		if c.during {
			during.add(c.path)
		} else {
			between.add(c.path)
		}
	}
	return during.appendTo(between.appendTo(nil, format, "other file"), duringFormat, "file")
}

// byRelevance sorts changes for a message that names only the first: one of each extension, and of these the settings first.
func byRelevance(changed map[string]otherChange) []otherChange {
	list := slices.SortedFunc(maps.Values(changed), func(a, b otherChange) int { return strings.Compare(a.path, b.path) })
	var ranks [3][]otherChange
	seen := map[string]bool{}
	for _, c := range list {
		ext, rank := filepath.Ext(c.path), 2
		if !seen[ext] {
			if seen[ext], rank = true, 1; settingsName.MatchString(c.path) {
				rank = 0
			}
		}
		ranks[rank] = append(ranks[rank], c)
	}
	return slices.Concat(ranks[:]...)
}
