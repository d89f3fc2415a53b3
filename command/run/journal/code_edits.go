package journal

import (
	"slices"
	"strconv"
	"time"
)

// checkPause is how many times longer than a check of the source files the pause after it is, so that checks cost 1% of a run.
const checkPause = 100

// codeCheck is the result of a check of the source files during a run.
type codeCheck struct {
	Valid  bool     // the successes before this entry ran with the code that the run began with
	Edited []string // the files that have changed since the previous check
}

// sourceWatch notices the programs and source files that change while tasks run. Their content may be back when the next run compares it.
type sourceWatch struct {
	files   []setFile // that have not changed yet
	pending bool      // there are successes since the last check
	next    time.Time // of the next check
	edited  examples
	// rewritten changed during the earlier run too. They are taken for files that tasks write, or -resume would never be done.
	rewritten examples
	earlier   []string
}

// watchSources begins to watch the source files, and decides whether the earlier run had successes with other code.
func (j *Journal) watchSources(states map[string]fileSet, origins *origins) {
	h := &j.earlier
	for _, f := range j.code {
		state := states[f.Path]
		if len(state.files) == 0 {
			continue
		}
		edited := slices.Contains(h.edited, f.Path)
		if h.file != nil && !h.ended && h.checked < h.successes && state.changed > h.Runs[len(h.Runs)-1].Start {
			edited = true // nobody knows whether that was before the kill
		}
		if f.Generated = f.Generated || edited && f.Role == roleSource && origins.isRewritten(f.Path); f.Generated {
			continue
		}
		j.sources.files = append(j.sources.files, state.files[0])
		if edited && j.opts.Mode != All {
			j.sources.earlier = append(j.sources.earlier, f.Path)
		}
		if edited && !h.mixed && h.checked < h.successes {
			h.mixed, h.Changed = true, strconv.Quote(f.Path)+" was modified during the earlier run"
		}
	}
}

// checkSources records whether the latest successes ran with unchanged source files.
func (j *Journal) checkSources(ended bool) {
	w, start := &j.sources, time.Now()
	if w.pending = w.pending || !ended; !w.pending || !ended && start.Before(w.next) {
		return
	}
	var check codeCheck
	w.files = slices.DeleteFunc(w.files, func(f setFile) bool {
		if slices.Contains(statFiles([]string{f.path}, false).files, f) {
			return false
		}
		if check.Edited = append(check.Edited, f.path); slices.Contains(w.earlier, f.path) {
			w.rewritten.add(f.path)
			j.addDoubt(subject{Kind: rewrittenSource, Name: f.path}, j.started)
		} else {
			w.edited.add(f.path)
		}
		return true
	})
	check.Valid = w.edited.count == 0
	j.append(&check)
	w.pending, w.next = false, start.Add(checkPause*time.Since(start))
}

// warnings describes the source files that have changed.
func (w *sourceWatch) warnings() []string {
	warnings := w.edited.appendTo(nil, "%s changed during the run; -resume repeats the items that ended after that", "source file")
	return w.rewritten.appendTo(warnings, "%s changed during this run too; unless tasks write them, run without -resume", "source file")
}
