package journal

import (
	"maps"
	"path/filepath"
	"slices"
)

// A task that runs again may add its result a second time to a file that it does not replace: a target of >>, or a file such as a
// database, which the command names for all tasks and which they write. Nothing can undo the first time, so the user gets a warning.
// For the second kind it comes when the repeated tasks have ended, and only if the file has changed again: the user may have edited it.

const (
	// sharedPrefix precedes the path of a file of the second kind. Stamp.Content is 1 while tasks write it.
	sharedPrefix = "\x00shared"
	// doubledFormat is the warning.
	doubledFormat = "tasks run again or have changed, so %s that they add to may have results twice; reset and run everything to be sure"
	// maybeDoubledFormat replaces it for files of the second kind, which the user may have edited.
	maybeDoubledFormat = "tasks run again or have changed, and %s changed while they ran; if they add to them, those may have " +
		"results twice; reset and run everything to be sure"
)

// sharedFiles tracks the files that tasks add to.
type sharedFiles struct {
	written    map[string]bool // those that the command names without a redirection
	atRisk     map[string]bool // those that a repeated task adds to; true once they are reported
	suspects   []string        // those of written that had content when a task ran again
	repeats    bool            // a task has run again since the last warning
	hasSuccess bool            // in this run
}

func sharedEntry(path string, written bool) *codeFile {
	f := &codeFile{Path: sharedPrefix + path, Role: roleShared, Generated: true}
	if written {
		f.Stamp.Content = 1
	}
	return f
}

// targets returns the files to which the task of an item redirects output, and whether it only appends to them.
func (j *Journal) targets(item int) map[string]bool {
	if j.plan.Targets == nil {
		return nil
	}
	targets := map[string]bool{}
	for _, f := range j.plan.Targets(item) {
		path := j.named.search.clean(f.Text)
		if appends, known := targets[path]; !isWithin(path, "/dev", "/proc") {
			targets[path] = f.Appended && (appends || !known)
		}
	}
	return targets
}

// scanShared finds the files of the command that earlier tasks have written.
func (j *Journal) scanShared() {
	h := &j.earlier
	j.sharing = sharedFiles{written: map[string]bool{}, atRisk: map[string]bool{}}
	for _, f := range j.code {
		if f.Role != roleData {
			continue
		}
		old, mark := h.code[f.Path], h.code[sharedPrefix+f.Path]
		if mark != nil && mark.Stamp.Content == 1 || h.file != nil && !h.ended && (f.Generated || old != nil && old.Written) {
			j.sharing.written[f.Path] = true
			j.code = append(j.code, sharedEntry(f.Path, true))
		}
	}
}

// recordShared records which files of the command this run has written, also new ones, and warns if tasks were retried.
func (j *Journal) recordShared() {
	s := j.named.search
	if j.file == nil || j.plan.Items == 0 {
		return
	}
	targets := j.targets(0)
	for word := range s.words {
		path := s.clean(word)
		if _, isTarget := targets[path]; isTarget {
			continue
		}
		if role, known := s.roles[path]; known && role != roleData || s.isItem(path) || s.isOwn(path) || !isInput(path) ||
			isWithin(path, "/dev", "/proc", "/sys") {
			continue
		}
		written := statFiles([]string{path}, false).changed > j.started && j.mayHaveWritten(path)
		if written != j.sharing.written[path] && (written || j.sharing.hasSuccess) {
			j.sharing.written[path] = written
			j.append(sharedEntry(path, written))
		}
	}
	j.warnDoubled()
	j.warnOnce(slices.DeleteFunc(j.sharing.suspects, func(path string) bool {
		return statFiles([]string{path}, false).changed <= j.started || !j.mayHaveWritten(path)
	}), maybeDoubledFormat)
}

// NoteRetry notes that the task of some units had several attempts.
func (j *Journal) NoteRetry(units []int32) {
	for _, unit := range units {
		for i, end := j.plan.Range(int(unit)); i < end && j.file != nil; i++ {
			j.noteRepeat(i)
		}
	}
}

// noteRepeat notes the files to which the task of an item appends again.
func (j *Journal) noteRepeat(item int) {
	j.sharing.repeats, j.written.repeats = true, true
	for path, appends := range j.targets(item) {
		if _, known := j.sharing.atRisk[path]; appends && !known && fileSize(path) > 0 {
			j.sharing.atRisk[path] = false
		}
	}
}

// warnRepeated warns if items of the earlier run are pending: they were stopped, have failed or have changed. A new row may be a changed
// one if another is gone.
func (r *revision) warnRepeated() {
	if !slices.Contains(r.states, Pending) {
		return
	}
	again, replaced := slices.Clone(r.seen), false
	r.earlier.visit(func(name string) {
		i := r.find(name, 0)
		if replaced = replaced || i < 0 && !r.plan.Files; i >= 0 && r.mayHaveResults(i) {
			again[i] = true
		}
	}, func(s *success) {
		for _, m := range s.Members {
			if i := r.find(m.Name, 0); i >= 0 {
				again[i] = true
			}
		}
	})
	for i, state := range r.states {
		if state == Pending && (again[i] || replaced) {
			r.noteRepeat(i)
		}
	}
	r.warnDoubled()
}

// mayHaveResults reports whether the task of an item may have left results without a recorded success. One that worked on copies has
// only if the user changed the item meanwhile.
func (r *revision) mayHaveResults(item int) bool {
	return !r.earlier.onlyFinishedWrote() || r.earlier.Runs[len(r.earlier.Runs)-1].has(statFiles(r.plan.Paths(item), r.plan.Files).changed)
}

// warnDoubled warns about the targets of >> if tasks have run again, and notes the other files that they may add to.
func (j *Journal) warnDoubled() {
	s := &j.sharing
	if !s.repeats {
		return
	}
	for path, written := range s.written {
		if written && fileSize(path) > 0 {
			s.suspects = append(s.suspects, path)
		}
	}
	s.repeats = false
	j.warnOnce(slices.Concat(j.named.search.appended, slices.Collect(maps.Keys(s.atRisk))), doubledFormat)
}

// warnOnce names each file once in a run.
func (j *Journal) warnOnce(paths []string, format string) {
	var files examples
	slices.Sort(paths)
	for _, path := range paths {
		if j.sharing.atRisk[path] || fileSize(path) == 0 {
			continue
		}
		j.sharing.atRisk[path] = true
		if files.add(path); filepath.Ext(path) != ".log" {
			j.addDoubt(subject{Kind: doubledResults, Name: path}, j.started)
		}
	}
	for _, warning := range files.appendTo(nil, format, "file") {
		j.opts.Warn(warning)
	}
}
