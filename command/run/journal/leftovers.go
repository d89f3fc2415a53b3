package journal

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/zeebo/xxh3"

	"github.com/sheaf-run/agent/internal/deps"
)

func (j *Journal) isOutputGone(name string) bool {
	_, err := os.Lstat(j.paths.outputPath(name))
	return err != nil
}

// WrittenEarlier reports whether a file last changed during an earlier run of this command. It is valid after Start, also concurrently.
func (j *Journal) WrittenEarlier(info fs.FileInfo) bool {
	_, changed := deps.InodeState(info)
	return slices.ContainsFunc(j.earlierRuns, func(p period) bool { return p.has(changed) })
}

func (j *Journal) stampOutputs(names []string, known stamp) stamp {
	files := j.statOutputs(names)
	return files.read(known, false)
}

func (j *Journal) statOutputs(names []string) fileSet {
	paths := make([]string, len(names))
	for i, name := range names {
		paths[i] = j.paths.outputPath(name)
	}
	files := statFiles(paths, false)
	for i := 0; i < len(paths) && len(files.files) < len(paths); i++ {
		files.addTarget(paths[i])
	}
	return files
}

// outputVersion returns a hash of the size and the modification time of an output, or 0 if it is gone.
func (j *Journal) outputVersion(name string) uint64 {
	info, err := os.Lstat(j.paths.outputPath(name))
	if err != nil {
		return 0
	}
	return mix(uint64(info.Size()), uint64(info.ModTime().UnixNano()))
}

// outputVersions returns the versions that the outputs of a success had after its task, or zeros if they are not known.
func (j *Journal) outputVersions(s *success) []uint64 {
	if len(s.Versions) == len(s.Outputs) {
		return s.Versions
	}
	versions := make([]uint64, len(s.Outputs))
	if files := j.statOutputs(s.Outputs); files.stamp.Visible == s.Written.Visible {
		for i, name := range s.Outputs {
			versions[i] = j.outputVersion(name)
		}
	}
	return versions
}

func (j *Journal) addOutputs(paths []string) {
	if j.outputs != nil {
		for _, path := range paths {
			j.outputs[xxh3.HashString(path)] = true
		}
	}
}

// noteForeign notes the outputs of a success whose files this run leaves out. Below -o, the paths of other items may be the same now,
// because they begin at the common directory of the list.
func (r *revision) noteForeign(s *success) {
	if !r.plan.Files || len(s.Outputs) == 0 || len(s.Members) == 0 {
		return
	}
	item := s.Members[0].Name
	omitted := !slices.ContainsFunc(s.Members, func(m member) bool { return r.find(m.Name, 0) >= 0 }) && r.isOmitted(item)
	for _, name := range s.Outputs {
		delete(r.foreign, name)
		if omitted && !r.isOutputGone(name) {
			r.foreign[name] = item
		}
	}
}

// noteReplaced notes the outputs of a new success that belonged to another item.
func (j *Journal) noteReplaced(s *success) {
	for _, name := range s.Outputs {
		item, found := j.foreign[name]
		if !found {
			continue
		}
		other, _ := os.Stat(item) // SameFile accepts nil
		if !slices.ContainsFunc(s.Members, func(m member) bool {
			own, _ := os.Stat(m.Name)
			return os.SameFile(own, other)
		}) {
			j.replaced.add(j.paths.outputPath(name) + " of " + item)
		}
	}
}

func (j *Journal) warnReplaced() {
	j.warn(j.replaced.appendTo(nil,
		"replaced %s of other items\nto keep all, run on all items together, or use another -o for each list", "output"))
}

// hasMovedUp reports whether an output was written again at a shorter path, as in a run on a subdirectory. A run on all items needs it.
func (j *Journal) hasMovedUp(path string) bool {
	for i := range len(path) {
		if os.IsPathSeparator(path[i]) && j.outputs[xxh3.HashString(path[i+1:])] {
			return true
		}
	}
	return false
}

// isLeftover reports whether an output of a void success still exists, and no success that counts has written it.
func (j *Journal) isLeftover(path string) bool {
	return !j.outputs[xxh3.HashString(path)] && !j.isOutputGone(path)
}

// HandleLeftovers finds the outputs of earlier runs that a run from nothing would not have written, and those of items that have failed
// since. With prune it removes the former, unless they were edited. It warns about the rest. Call it when all partitions have ended.
func (j *Journal) HandleLeftovers(prune bool) {
	if j.outputs == nil || j.file == nil {
		return
	}
	var h history
	_ = h.load(filepath.Join(j.dir, journalFile)) // the next run reports what is corrupt
	defer h.close()
	failed := map[uint64]int{} // by the hash of a name: how many such items have no success
	h.visit(func(name string) { failed[xxh3.HashString(name)]++ }, func(s *success) {
		for _, m := range s.Members {
			if _, listed := failed[xxh3.HashString(m.Name)]; listed && !s.Void {
				failed[xxh3.HashString(m.Name)]--
			}
		}
	})
	isOmitted := func(m member) bool {
		_, listed := failed[xxh3.HashString(m.Name)]
		return !listed && j.isOmitted(m.Name)
	}
	h.visit(nil, func(s *success) {
		if len(s.Outputs) > 0 && slices.ContainsFunc(s.Members, isOmitted) {
			j.addOutputs(s.Outputs)
		}
	})
	var leftovers, ofFailed examples
	h.visit(nil, func(s *success) {
		hasFailed := slices.ContainsFunc(s.Members, func(m member) bool { return failed[xxh3.HashString(m.Name)] > 0 })
		for i, name := range s.Outputs {
			if !s.Void || !j.isLeftover(name) {
				continue
			}
			j.addOutputs([]string{name})
			isNeeded := len(j.foreign) > 0 && len(s.Members) > 0 && !isGone(s.Members[0].Name) && j.hasMovedUp(name)
			switch path := j.paths.outputPath(name); {
			case hasFailed:
				ofFailed.add(path)
			case isNeeded, j.paths.isIgnored(path), j.paths.isItem(path):
			case !prune || j.outputVersion(name) != s.Versions[i] || !j.removeOutput(name):
				leftovers.add(path)
			}
		}
	})
	j.warn(ofFailed.appendTo(nil, "items that failed still have %s from an earlier run", "output"))
	remedy := "to remove them, run with -resume -prune"
	if prune {
		remedy = "they were edited, or cannot be removed: remove them yourself"
	}
	j.warn(leftovers.appendTo(nil, "kept %s that earlier runs wrote, but that a new run on these items would not\n"+remedy, "output"))
}

// removeOutput removes an output, and the directories below -o that are empty then.
func (j *Journal) removeOutput(name string) bool {
	if os.Remove(j.paths.outputPath(name)) != nil {
		return false
	}
	for dir := filepath.Dir(name); dir != "." && os.Remove(j.paths.outputPath(dir)) == nil; {
		dir = filepath.Dir(dir)
	}
	return true
}
