package journal

import (
	"errors"
	"os"
	"path/filepath"
	"time"

	"github.com/sheaf-run/agent/internal/deps"
)

// Orphan is the journal of the earlier run, opened again. The tasks of an orphan continue in place after their command has ended, and the
// next run adds their successes to that command's journal.
type Orphan struct {
	earlier  *Earlier
	saved    *savedRun
	recorder *Recorder
	end      int64
	recorded map[savedName]bool // the first items of its successes

	pathWords map[int]bool // see isPath
}

type savedName struct {
	name   string
	repeat int64
}

// OpenOrphan opens the journal of the earlier run, whose last task ended at end. Call it before Amend and Start, and Extend after Close.
func (e *Earlier) OpenOrphan(end time.Time) (*Orphan, error) {
	if !e.history.exists() {
		return nil, errCorrupt
	}
	own, err := Open(e.dir, *e.opts) // the orphan has other items than the present run
	if err != nil {
		return nil, err
	}
	h := &own.history
	saved, err := readSavedRun(e.dir, h)
	if err != nil {
		own.Close()
		return nil, err
	}
	o := &Orphan{earlier: own, saved: saved, end: end.Add(killSlack).UnixNano(), recorded: map[savedName]bool{}, pathWords: map[int]bool{}}
	r := own.newRun(saved.plan())
	r.started, r.repeats = saved.Started, saved.repeats()
	var watched []*part
	for _, f := range h.parts {
		if f.Role == roleData && !f.Generated && lastChange(f.Key, false) <= o.end {
			watched = append(watched, f)
		}
	}
	o.recorder = newRecorder(r, watched, maxStdoutBytes-h.stdoutBytes)
	if o.recorder.log.file, err = h.reopen(e.dir); err == nil {
		err = o.recorder.stdout.reopen(e.dir, h.Generation)
	}
	if err != nil {
		o.Close()
		return nil, err
	}
	h.visit(nil, func(s *success) {
		if s.Run == r.started && len(s.Members) > 0 {
			o.recorded[savedName{s.Members[0].Name, s.Members[0].Repeat}] = true
		}
	})
	return o, nil
}

// reopen opens the journal for appending, as a kill would have left it.
func (h *history) reopen(dir string) (*os.File, error) {
	path, size := filepath.Join(dir, journalFile), h.size
	if h.ended {
		size -= int64(len(appendEntry(nil, new(endTime(h.lastRun().End)))))
	}
	if err := os.Truncate(path, size); err != nil {
		return nil, err
	}
	h.size, h.ended = size, false
	return os.OpenFile(path, os.O_WRONLY|os.O_APPEND, 0)
}

// Visit calls item with each path of an item, and output with the name of each output of a success.
func (o *Orphan) Visit(item, output func(string)) {
	if o.saved.Plan.Files {
		for _, saved := range o.saved.items {
			item(saved.Name)
		}
	}
	o.earlier.history.visit(nil, func(s *success) {
		if s.Void || s.Unlisted {
			return
		}
		for _, name := range s.Outputs {
			output(name)
		}
	})
}

// Unrecorded returns the task of a partition, and whether its success is missing from the journal.
func (o *Orphan) Unrecorded(partition int) (Task, bool) {
	if partition >= len(o.saved.tasks) {
		return Task{}, false
	}
	task := o.saved.tasks[partition]
	first := o.saved.items[o.saved.units[task.Units[0]].First]
	return task, !o.recorded[savedName{first.Name, first.Repeat}]
}

// NoteTrace is like [Recorder.NoteTrace].
func (o *Orphan) NoteTrace(t *deps.Trace) { o.recorder.NoteTrace(t) }

// Record records a task that has succeeded, after commit has moved its outputs into place. Items that have changed later get no stamp, so
// that they count as changed. If other files of a task without a trace are in doubt, it is left to run again, unless it may have edited
// its items.
func (o *Orphan) Record(r Result, commit func() ([]string, error)) (err error) {
	plan, ended := o.recorder.run.plan, r.Started.Add(r.Duration+killSlack).UnixNano()
	var changedLater []*savedItem
	doubtful, edited := false, false
	for i := range plan.items(r.Units) { // before the commit, which may rename a link to an item
		item := &o.saved.items[i]
		edited = edited || anyChangedSince(item.Paths, plan.Files, o.saved.Started)
		isConsumed := plan.Files && isGone(item.Name)
		switch {
		case r.isTraced() && plan.Files && !isDir(item.Name): // the trace shows it
		case !isConsumed && anyChangedSince(item.Paths, plan.Files, ended):
			changedLater = append(changedLater, item)
		case !r.isTraced():
			doubtful = doubtful || o.hasLaterChange(item, ended)
		}
	}
	if doubtful && !edited {
		return nil
	}
	if r.Outputs, err = commit(); err != nil {
		return err
	}
	for _, item := range changedLater {
		item.Paths = nil
	}
	o.recorder.Record(r)
	return nil
}

// Close ends the recording.
func (o *Orphan) Close() {
	if o.recorder.log.isOpen() {
		_ = o.recorder.log.file.Close() // what is missing runs again
	}
	o.recorder.stdout.close()
	o.earlier.Close()
}

// Extend makes the earlier run last until end, and reads its journal again.
func (e *Earlier) Extend(end time.Time) error {
	h, path := &e.history, filepath.Join(e.dir, journalFile)
	if !h.exists() {
		return nil
	}
	if known := time.Unix(0, h.lastRun().End).Add(-killSlack); known.After(end) {
		end = known
	}
	h.close()
	_ = h.load(path) // reopen removes a corrupt end
	if h.exists() {
		f, err := h.reopen(e.dir)
		if err != nil {
			return err
		}
		if err := errors.Join(f.Close(), os.Chtimes(path, end, end)); err != nil {
			return err
		}
	}
	h.close()
	err := h.load(path)
	e.indexWriters()
	return err
}

// WarnLateChanges warns about the unfinished items that changed soon after the earlier run was killed, while its nodes were stopping.
func (e *Earlier) WarnLateChanges(within time.Duration) {
	h := &e.history
	if !h.exists() || h.ended || !h.Files {
		return
	}
	late := period{Start: h.lastRun().End, End: h.lastRun().End + int64(within)}
	var changed []string
	unfinished := map[string]bool{}
	h.visit(func(name string) {
		if late.has(statFiles([]string{name}, true).changed) {
			changed = append(changed, name)
			unfinished[name] = true
		}
	}, func(s *success) {
		for _, m := range s.Members {
			if !s.Void {
				delete(unfinished, m.Name)
			}
		}
	})
	var items examples
	for _, name := range changed {
		if unfinished[name] {
			items.add(name)
		}
	}
	e.opts.warnAll(items.appendTo(nil,
		"repeating %s that changed just after the earlier run was killed; tasks that outlived it may have modified them", "item"))
}
