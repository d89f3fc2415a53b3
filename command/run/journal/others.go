package journal

import (
	"cmp"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/zeebo/xxh3"
)

const (
	// maxOthers bounds the files that are checked for changes although the command does not name them. The nearest come first.
	maxOthers = 20_000
	// maxStreamChecks is how many of them are checked for being the stdout or stderr of the run.
	maxStreamChecks = 1000
	// pipelineStart is how long before this process the other commands of its pipeline may have emptied their output files.
	pipelineStart = 5 * time.Second
	// othersFormat is the note about changed files that are not compared.
	othersFormat = "%s changed since the finished items ran; if tasks read them, add -with PATH or run without -resume"
	// duringFormat is the note about files that scripts name, and that changed while tasks ran.
	duringFormat = "%s changed during the earlier run, by tasks or by you; if tasks read your edits, run without -resume"
	// checkpointOthersFormat replaces othersFormat if no item has finished.
	checkpointOthersFormat = "%s changed since tasks wrote their checkpoints; if tasks read them, add -with PATH or run without -resume"
)

// otherFiles lists the files, neither items nor code, that existed when tasks ran. Later ones are named only once.
type otherFiles []otherFile

type otherFile struct {
	Key   uint64 // see otherKeys
	Since int64  // the start of the first run whose tasks could read it; 0 if it is only known not to be new
}

// otherKeys identifies a file, and its kind: a program may read all files of a subdirectory that have one extension.
func otherKeys(path string) []uint64 {
	keys := []uint64{xxh3.HashString(path)}
	if filepath.Dir(path) != "." {
		keys = append(keys, kindKey(path))
	}
	return keys
}

func kindKey(path string) uint64 {
	return xxh3.HashString(filepath.Dir(path) + "\x00" + filepath.Ext(path))
}

func (o otherFiles) index() map[uint64]int64 {
	since := make(map[uint64]int64, len(o))
	for _, f := range o {
		since[f.Key] = f.Since
	}
	return since
}

// listOthers returns the other files that the finished and the pending tasks may read.
func (r *revision) listOthers() *otherFiles {
	var files otherFiles
	earlier, added, runs := r.earlier.others.index(), map[uint64]bool{}, slices.Contains(r.states, Pending)
	for i, path := range r.named.search.others {
		isStream := i < maxStreamChecks && !isInput(path) && !isDir(path)
		for k, key := range otherKeys(path) {
			since := earlier[key]
			if isStream {
				since = 0
			} else if since == 0 && runs || since != 0 && r.startsOver {
				since = r.started
			}
			if (since != 0 || k == 0) && !added[key] {
				files, added[key] = append(files, otherFile{key, since}), true
			}
		}
	}
	return &files
}

// otherPaths names the other files that no run has written, to notice when they are deleted.
type otherPaths []string

// listOtherPaths returns those of the earlier runs that still count, and those that the pending tasks may read.
func (r *revision) listOtherPaths() *otherPaths {
	s, seen := r.named.search, map[string]bool{}
	var paths otherPaths
	if !r.startsOver {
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
	for _, path := range s.others {
		if _, isCode := s.roles[path]; isCode || seen[path] || len(seen) >= 2*maxOthers {
			continue
		}
		if info, err := os.Stat(path); err == nil && isInputFile(info) && !r.WrittenEarlier(info) {
			r.otherPaths, seen[path] = append(r.otherPaths, path), true
		}
	}
	paths = slices.Concat(r.deletedOthers, r.otherPaths)
	return &paths
}

// forgetDeletedOthers drops the files that have disappeared during this run, since tasks may have deleted them.
func (j *Journal) forgetDeletedOthers() {
	before := len(j.otherPaths)
	if paths := slices.DeleteFunc(j.otherPaths, func(path string) bool {
		return isGone(path) && j.mayHaveWritten(path)
	}); len(paths) < before {
		paths = append(paths, j.deletedOthers...)
		j.append(&paths)
	}
}

// findChangedOthers notes which of the other files have changed or disappeared since tasks could first read them, not by tasks.
// No search finds all that a program reads, so only the user can tell whether they matter.
func (j *Journal) findChangedOthers() {
	s, h := j.named.search, &j.earlier
	stdin, _ := os.Stdin.Stat() // it may be the list; SameFile accepts nil
	s.changed, s.realDirs = map[string]string{}, map[string]string{}
	known, last := h.others.index(), h.Runs[len(h.Runs)-1]
	for _, path := range s.others {
		var since int64
		for _, key := range otherKeys(path) {
			since = cmp.Or(since, known[key])
		}
		if _, seen := known[xxh3.HashString(path)]; since == 0 && seen {
			continue
		}
		since = cmp.Or(since, last.End) // it is new
		info, err := os.Stat(path)
		if _, isCode := s.roles[path]; isCode || err != nil {
			continue
		}
		isUnseen := func(changed int64) bool {
			inRun := slices.ContainsFunc(h.Runs, func(p period) bool { return p.has(changed) })
			return changed > since && (!inRun || j.byUser(path, changed))
		}
		_, changed := inodeState(info)
		isFile := isInputFile(info) && !os.SameFile(info, stdin)
		switch linked := linkChanged(path); {
		case isFile && isUnseen(changed) && (info.Size() > 0 || time.Since(time.Unix(0, changed)) > pipelineStart),
			(isFile || info.IsDir()) && isUnseen(linked):
			s.changed[s.realPath(path)] = path
		case isFile && known[xxh3.HashString(path)] != 0 && (last.has(changed) || last.has(linked)) && j.mayBeSettings(path):
			s.during.add(path)
		}
	}
	for _, path := range h.otherPaths {
		if isGone(path) {
			s.changed[s.realPath(path)] = path
		}
	}
	s.markCompared(j.opts.Code.Rows)
	s.markCompared(s.appended...)
}

// linkChanged returns the change time of a symbolic link itself, or 0 for another file.
func linkChanged(path string) (changed int64) {
	if info, err := os.Lstat(path); err == nil && info.Mode()&os.ModeSymlink != 0 {
		_, changed = inodeState(info)
	}
	return changed
}

// mayBeSettings reports whether a used script names a file that changed during the earlier run, and nothing shows that tasks wrote it.
func (j *Journal) mayBeSettings(path string) bool {
	s, runs := j.named.search, j.earlier.Runs
	if !s.isSpelled(path) || j.plan.Items == 0 || j.copies.runs[runs[len(runs)-1].Start] {
		return false
	}
	_, isTarget := j.targets(0)[path]
	return !isTarget
}

// isSpelled reports whether a used script names a file that is no log. That of a configuration may be built, as in f"{name}.yaml".
func (s *codeSearch) isSpelled(path string) bool {
	ext := filepath.Ext(path)
	return ext != ".log" && !slices.Contains(s.appended, path) && (s.spelled[path] || s.spelled[filepath.Base(path)] ||
		s.spelled["*"+ext] && isSettings(path))
}

func isSettings(path string) bool {
	return slices.Contains([]string{".yaml", ".yml", ".toml", ".ini", ".cfg", ".conf"}, filepath.Ext(path))
}

// markCompared notes that changes to files are noticed in another way.
func (s *codeSearch) markCompared(paths ...string) {
	for i := 0; i < len(paths) && len(s.changed) > 0; i++ {
		delete(s.changed, s.realPath(paths[i]))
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

// changedOthers returns the changed files that belong to no item, if any item is skipped.
func (r *revision) changedOthers() (found examples) {
	if r.finished == 0 {
		return found
	}
	return r.uncomparedChanges()
}

// uncomparedChanges returns the changed files that belong to no item.
func (j *Journal) uncomparedChanges() (found examples) {
	s := j.named.search
	for i := 0; i < j.plan.Items && len(s.changed) > 0; i++ {
		if s.markCompared(j.plan.Paths(i)...); j.states[i] == Pending { // the revision has compared those of the others
			for _, glob := range j.namedGlobs(i) {
				j.named.find(glob)
				s.markCompared(unescape(glob)) // it may be gone
			}
		}
	}
	for _, path := range slices.Sorted(maps.Values(s.changed)) {
		found.add(path)
	}
	return found
}
