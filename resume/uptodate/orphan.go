package uptodate

import (
	"errors"
	"time"

	"github.com/sheaf-run/agent/internal/netfs"
	"github.com/sheaf-run/agent/resume/journal"
	"github.com/sheaf-run/agent/resume/runpath"
	"github.com/sheaf-run/agent/resume/stamp"
	"github.com/sheaf-run/agent/resume/untraced"
	"github.com/sheaf-run/agent/userfiles/deps"
)

// Orphan is the journal of the earlier run, opened again. The tasks of an orphan continue in place after their command has ended, and the
// next run adds their successes to that command's journal.
type Orphan struct {
	earlier  *Earlier
	saved    *savedRun
	recorder *Recorder
	end      int64
	recorded map[savedName]bool // the first items of its successes
	late     untraced.LateChanges
}

type savedName struct {
	name   string
	repeat int64
}

// OpenOrphan opens the journal of the earlier run, whose last task ended at end. Call it before Amend and Start, and Extend after Close.
func (e *Earlier) OpenOrphan(end time.Time) (*Orphan, error) {
	if !e.history.Exists() {
		return nil, errors.New("its journal is gone")
	}
	own, err := load(e.dir, *e.opts) // the orphan has other items than the present run
	if err != nil {
		return nil, err
	}
	own.indexWriters()
	h := &own.history
	saved, err := readSavedRun(e.dir, h)
	if err != nil {
		own.Close()
		return nil, err
	}
	o := &Orphan{earlier: own, saved: saved, end: end.Add(journal.KillSlack).UnixNano(), recorded: map[savedName]bool{}}
	r := own.newRun(saved.plan())
	r.started, r.repeats = saved.Started, saved.repeats()
	var watched []*journal.Part
	for _, f := range h.Parts {
		if f.Role == journal.RoleData && !f.Generated && untraced.LastChange(f.Key, false) <= o.end {
			watched = append(watched, f)
		}
	}
	o.recorder = newRecorder(r, newOriginals(r), watched, journal.MaxStdoutBytes-h.StdoutBytes)
	o.late = untraced.LateChanges{Named: o.recorder.named, End: o.end, Globs: saved.namedGlobs}
	if err = o.recorder.log.Resume(h, e.dir); err == nil {
		err = o.recorder.stdout.Reopen(e.dir, h.Generation)
	}
	if err != nil {
		o.Close()
		return nil, err
	}
	h.Visit(nil, func(s *journal.TaskRecord) {
		o.recorder.recorded.add(s)
		if s.Run == r.started && len(s.Members) > 0 {
			o.recorded[savedName{s.Members[0].Name, s.Members[0].Repeat}] = true
		}
	})
	return o, nil
}

// Visit calls item with each path of an item, and output with the name of each output of a success.
func (o *Orphan) Visit(item, output func(string)) {
	if o.saved.Plan.Files {
		for _, saved := range o.saved.items {
			item(saved.Name)
		}
	}
	o.earlier.history.Visit(nil, func(s *journal.TaskRecord) {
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

// Consumed is like [Recorder.Consumed].
func (o *Orphan) Consumed(t *deps.Trace) []string { return o.recorder.Consumed(t) }

// FindOutput is like [Recorder.FindOutput].
func (o *Orphan) FindOutput(name string, items []string) (isRecorded, isEdited bool) {
	return o.recorder.FindOutput(name, items)
}

// Record records a task that has succeeded, after commit has moved its outputs into place. Items that have changed later get no stamp, so
// that they count as changed. If other files of a task without a trace are in doubt, it is left to run again, unless it may have edited
// its items.
func (o *Orphan) Record(r Result, commit func() ([]string, error)) (err error) {
	plan, ended := o.recorder.run.plan, netfs.FromLocal(r.Started.Add(r.Duration+journal.KillSlack))
	var changedLater []*savedItem
	doubtful, edited := false, false
	for i := range plan.items(r.Units) { // before the commit, which may rename a link to an item
		item := &o.saved.items[i]
		edited = edited || untraced.AnyChangedSince(item.Paths, plan.Files, o.saved.Started)
		isConsumed := plan.Files && runpath.IsGone(item.Name)
		switch {
		case r.isTraced() && plan.Files && !runpath.IsDir(item.Name): // the trace shows it
		case !isConsumed && untraced.AnyChangedSince(item.Paths, plan.Files, ended):
			changedLater = append(changedLater, item)
		case !r.isTraced():
			doubtful = doubtful || o.late.HasLaterChange(item.Paths, item.Named, ended)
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
	o.recorder.log.Abandon()
	o.recorder.stdout.Close()
	o.earlier.Close()
}

// Extend makes the earlier run last until end, and reads its journal again.
func (e *Earlier) Extend(end time.Time) error {
	if !e.history.Exists() {
		return nil
	}
	err := e.history.Extend(e.dir, time.Unix(0, netfs.FromLocal(end)))
	e.indexWriters()
	return err
}

// WarnLateChanges warns about the unfinished items that changed soon after the earlier run was killed, while its nodes were stopping.
func (e *Earlier) WarnLateChanges(within time.Duration) {
	h := &e.history
	if !h.Exists() || h.Ended || !h.Files {
		return
	}
	late := journal.Period{Start: h.LastRun().End, End: h.LastRun().End + int64(within)}
	var changed []string
	unfinished := map[string]bool{}
	h.Visit(func(name string) {
		if late.Has(stamp.Stat([]string{name}, true).Changed) {
			changed = append(changed, name)
			unfinished[name] = true
		}
	}, func(s *journal.TaskRecord) {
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
