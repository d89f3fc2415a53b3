package journal

import (
	"bufio"
	"encoding/gob"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/sheaf-run/agent/internal/deps"
)

// The tasks of an orphan continue in place after their command has ended. The next run adds their successes to that command's journal.

// tasksFile has the plan of a run that may become an orphan: a savedPlan, and then each savedItem, savedUnit and Task.
const tasksFile = "tasks"

type savedPlan struct {
	Plan    Plan // without its functions
	Started int64
	Tasks   int
}

type savedItem struct {
	Name         string
	Repeat       int64
	Paths, Named []string
}

type savedUnit struct {
	First, End int
	Key        string
}

// Task is a partition of a run.
type Task struct {
	Units []int32
	Out   string // its path below -o
}

// SaveTasks saves what OpenOrphan needs to know about this run.
func (j *Journal) SaveTasks(count int, task func(partition int) Task) error {
	f, err := os.OpenFile(filepath.Join(j.dir, tasksFile), os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	w := bufio.NewWriterSize(f, bufferBytes)
	encoder := gob.NewEncoder(w)
	put := func(v any) {
		if err == nil {
			err = encoder.Encode(v)
		}
	}
	put(savedPlan{j.plan, j.started, count})
	for i := range j.plan.Items {
		put(savedItem{Name: j.plan.Name(i), Repeat: j.repeats[int32(i)], Paths: j.plan.Paths(i), Named: j.namedGlobs(i)})
	}
	for unit := range j.plan.Units {
		first, end := j.plan.Range(unit)
		put(savedUnit{first, end, j.plan.Key(unit)})
	}
	for partition := range count {
		put(task(partition))
	}
	return errors.Join(err, w.Flush(), f.Close())
}

// ForgetTasks removes what SaveTasks has saved.
func (j *Journal) ForgetTasks() { _ = os.Remove(filepath.Join(j.dir, tasksFile)) } // it counts only for its run

// Orphan is the journal of the earlier run, opened again.
type Orphan struct {
	run      *Journal
	end      int64
	items    []savedItem
	tasks    []Task
	recorded map[savedName]bool

	pathWords map[int]bool // see isPath
}

type savedName struct {
	name   string
	repeat int64
}

// OpenOrphan opens the journal of the earlier run, whose last task ended at end. Call it before Amend and Start, and ExtendEarlier after
// Close.
func (j *Journal) OpenOrphan(end time.Time) (*Orphan, error) {
	if j.earlier.file == nil {
		return nil, errCorrupt
	}
	run, err := Open(j.dir, j.opts)
	if err != nil {
		return nil, err
	}
	o, h := &Orphan{run: run, end: end.Add(killSlack).UnixNano(), recorded: map[savedName]bool{}}, &run.earlier
	o.pathWords = map[int]bool{}
	if err = o.readTasks(); err == nil {
		run.file, err = h.reopen(j.dir)
	}
	if err == nil {
		run.stdout.file, err = os.OpenFile(stdoutPath(j.dir, h.Generation), os.O_RDWR|os.O_CREATE, 0o600)
	}
	if err == nil {
		run.stdout.current.Offset, err = run.stdout.file.Seek(0, io.SeekEnd)
	}
	if err != nil {
		o.Close()
		return nil, err
	}
	run.stdout.limit -= h.stdoutBytes
	run.earlierRuns = h.Runs[:len(h.Runs)-1]
	run.setPlan(run.plan)
	for _, f := range h.parts {
		if f.Role == roleData && !f.Generated && lastChange(f.Key, false) <= o.end {
			run.watched = append(run.watched, f)
		}
	}
	h.visit(nil, func(s *success) {
		if s.Run == run.started && len(s.Members) > 0 {
			o.recorded[savedName{s.Members[0].Name, s.Members[0].Repeat}] = true
		}
	})
	return o, nil
}

// reopen opens the journal for appending, as a kill would have left it.
func (h *history) reopen(dir string) (*os.File, error) {
	path, size := filepath.Join(dir, journalFile), h.size
	if h.ended {
		size -= int64(len(appendEntry(nil, new(endTime(h.Runs[len(h.Runs)-1].End)))))
	}
	if err := os.Truncate(path, size); err != nil {
		return nil, err
	}
	h.size, h.ended = size, false
	return os.OpenFile(path, os.O_WRONLY|os.O_APPEND, 0)
}

func (o *Orphan) readTasks() error {
	run := o.run
	f, err := os.Open(filepath.Join(run.dir, tasksFile))
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }() // only read
	decoder := gob.NewDecoder(f)
	var saved savedPlan
	if err := decoder.Decode(&saved); err != nil {
		return err
	}
	if runs := run.earlier.Runs; len(runs) == 0 || runs[len(runs)-1].Start != saved.Started {
		return errors.New("another run has followed it")
	}
	var errs [3]error
	var units []savedUnit
	o.items, errs[0] = decodeAll[savedItem](decoder, saved.Plan.Items)
	units, errs[1] = decodeAll[savedUnit](decoder, saved.Plan.Units)
	o.tasks, errs[2] = decodeAll[Task](decoder, saved.Tasks)
	run.plan, run.started, run.repeats = saved.Plan, saved.Started, map[int32]int64{}
	p := &run.plan
	p.Remote = true // 0.3.0 did not save that
	p.Name = func(i int) string { return o.items[i].Name }
	p.Paths = func(i int) []string { return o.items[i].Paths }
	p.Named = func(i int) []string { return o.items[i].Named }
	p.Range = func(unit int) (int, int) { return units[unit].First, units[unit].End }
	p.Key = func(unit int) string { return units[unit].Key }
	for i, item := range o.items {
		if item.Repeat != 0 {
			run.repeats[int32(i)] = item.Repeat
		}
	}
	return errors.Join(errs[:]...)
}

func decodeAll[T any](decoder *gob.Decoder, count int) (values []T, err error) {
	for i := 0; i < count && err == nil; i++ {
		values = append(values, *new(T))
		err = decoder.Decode(&values[i])
	}
	return values, err
}

// Visit calls item with each path of an item, and output with the name of each output of a success.
func (o *Orphan) Visit(item, output func(string)) {
	for i := 0; o.run.plan.Files && i < len(o.items); i++ {
		item(o.items[i].Name)
	}
	o.run.earlier.visit(nil, func(s *success) {
		for i := 0; !s.Void && !s.Unlisted && i < len(s.Outputs); i++ {
			output(s.Outputs[i])
		}
	})
}

// Unrecorded returns the task of a partition, and whether its success is missing from the journal.
func (o *Orphan) Unrecorded(partition int) (Task, bool) {
	if partition >= len(o.tasks) {
		return Task{}, false
	}
	first, _ := o.run.plan.Range(int(o.tasks[partition].Units[0]))
	return o.tasks[partition], !o.recorded[savedName{o.items[first].Name, o.items[first].Repeat}]
}

// NoteTrace is that of the orphan's Journal.
func (o *Orphan) NoteTrace(t *deps.Trace) { o.run.NoteTrace(t) }

// Record records a task that has succeeded, after commit has moved its outputs into place. Items that have changed later get no stamp, so
// that they count as changed. If other files of a task without a trace are in doubt, it is left to run again, unless it may have edited
// its items.
func (o *Orphan) Record(r Result, commit func() ([]string, error)) (err error) {
	run, ended := o.run, r.Started.Add(r.Duration+killSlack).UnixNano()
	traced := r.Trace != nil && r.Trace.Gap == ""
	var later []*savedItem
	doubtful, edited := false, false
	for _, item := range o.taskItems(r.Units) { // before the commit, which may rename a link to an item
		edited = edited || len(changedSince(item.Paths, run.plan.Files, run.started)) > 0
		switch isConsumed := run.plan.Files && isGone(item.Name); {
		case traced && run.plan.Files && !isDir(item.Name): // the trace shows it
		case !isConsumed && len(changedSince(item.Paths, run.plan.Files, ended)) > 0:
			later = append(later, item)
		case !traced:
			doubtful = doubtful || o.hasLaterChange(item, ended)
		}
	}
	if doubtful && !edited {
		return nil
	}
	if r.Outputs, err = commit(); err != nil {
		return err
	}
	for _, item := range later {
		item.Paths = nil
	}
	run.Record(r)
	return nil
}

// Close ends the recording.
func (o *Orphan) Close() {
	if o.run.file != nil {
		_ = o.run.file.Close() // what is missing runs again
	}
	o.run.earlier.close()
	o.run.stdout.close()
}

// ExtendEarlier makes the earlier run last until end, and reads its journal again.
func (j *Journal) ExtendEarlier(end time.Time) error {
	h, path := &j.earlier, filepath.Join(j.dir, journalFile)
	if h.file == nil {
		return nil
	}
	if known := time.Unix(0, h.Runs[len(h.Runs)-1].End).Add(-killSlack); known.After(end) {
		end = known
	}
	reload := func() error {
		h.close()
		return h.load(path)
	}
	_ = reload()
	if h.file != nil { // reopen removes a corrupt end
		f, err := h.reopen(j.dir)
		if err == nil {
			err = errors.Join(f.Close(), os.Chtimes(path, end, end))
		}
		if err != nil {
			return err
		}
	}
	defer j.indexWriters()
	return reload()
}

// WarnLateChanges warns about the unfinished items that changed soon after the earlier run was killed, while its nodes were stopping.
func (j *Journal) WarnLateChanges(within time.Duration) {
	h := &j.earlier
	if h.file == nil || h.ended || !h.Files {
		return
	}
	end := h.Runs[len(h.Runs)-1].End
	late, changed := period{Start: end, End: end + int64(within)}, map[string]bool{}
	var names []string
	h.visit(func(name string) {
		if late.has(statFiles([]string{name}, true).changed) {
			names, changed[name] = append(names, name), true
		}
	}, func(s *success) {
		for _, m := range s.Members {
			changed[m.Name] = changed[m.Name] && s.Void
		}
	})
	var items examples
	for _, name := range slices.DeleteFunc(names, func(name string) bool { return !changed[name] }) {
		items.add(name)
	}
	for _, warning := range items.appendTo(nil,
		"repeating %s that changed just after the earlier run was killed; tasks that outlived it may have modified them", "item") {
		j.opts.Warn(warning)
	}
}
