package journal

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/zeebo/xxh3"

	"github.com/sheaf-run/agent/command/output"
)

func (j *Journal) outputPath(name string) string { return filepath.Join(j.opts.Code.OutDir, name) }

func (j *Journal) isOutputGone(name string) bool {
	_, err := os.Lstat(j.outputPath(name))
	return err != nil
}

// WrittenEarlier reports whether a file last changed during an earlier run of this command. It is valid after Start, also concurrently.
func (j *Journal) WrittenEarlier(info fs.FileInfo) bool {
	_, changed := inodeState(info)
	return slices.ContainsFunc(j.earlierRuns, func(p period) bool { return p.has(changed) })
}

func (j *Journal) stampOutputs(names []string, known stamp) stamp {
	paths := make([]string, len(names))
	for i, name := range names {
		paths[i] = j.outputPath(name)
	}
	files := statFiles(paths, false)
	for i := 0; i < len(paths) && len(files.files) < len(paths); i++ {
		files.addTarget(paths[i])
	}
	return files.read(known, false)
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
		if delete(r.foreign, name); omitted && !r.isOutputGone(name) {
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
			j.replaced.add(j.outputPath(name) + " of " + item)
		}
	}
}

func (j *Journal) warnReplaced() {
	for _, warning := range j.replaced.appendTo(nil,
		"replaced %s of other items; to keep all, run on all items together, or use another -o for each list", "output") {
		j.opts.Warn(warning)
	}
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

// WarnLeftovers warns about the outputs of earlier runs that a run from nothing would not have written, and about those of items
// that have failed since. Call it when all partitions have ended.
func (j *Journal) WarnLeftovers() {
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
	var leftovers []string
	var earlier examples
	hint := removalHint
	h.visit(nil, func(s *success) {
		hasFailed := slices.ContainsFunc(s.Members, func(m member) bool { return failed[xxh3.HashString(m.Name)] > 0 })
		for _, path := range s.Outputs {
			if !s.Void || !j.isLeftover(path) {
				continue
			}
			if j.addOutputs([]string{path}); hasFailed {
				earlier.add(j.outputPath(path))
			} else if len(j.foreign) == 0 || len(s.Members) == 0 || isGone(s.Members[0].Name) || !j.hasMovedUp(path) {
				leftovers = append(leftovers, j.outputPath(path))
				if j.plan.Files && (len(s.Members) == 0 || slices.ContainsFunc(s.Members, func(m member) bool { return isGone(m.Name) })) {
					hint = onlyCopyHint
				}
			}
		}
	})
	for _, warning := range earlier.appendTo(nil, "items that failed still have %s from an earlier run", "output") {
		j.opts.Warn(warning)
	}
	j.warnFiles(leftovers, "kept %s that earlier runs wrote, but that a new run on these items would not", "output", "leftovers", hint)
}

// warnFiles warns about files, unless there are none. It saves all their paths under listName, as the stdin of the hint's command.
func (j *Journal) warnFiles(paths []string, format, noun, listName, hint string) {
	var shown examples
	var list []byte
	for _, path := range paths {
		if shown.add(path); !filepath.IsAbs(path) {
			path = j.named.search.cwd + string(filepath.Separator) + path // Join would resolve .. without regard to links
		}
		list = append(append(list, path...), 0)
	}
	for _, warning := range shown.appendTo(nil, format, noun) {
		j.opts.Warn(warning)
		if file := filepath.Join(j.dir, listName); !j.opts.DryRun && j.named.search.cwd != "" && os.WriteFile(file, list, 0o600) == nil {
			j.opts.Notify(hint + " <" + output.ShellQuote(file))
		}
	}
}
