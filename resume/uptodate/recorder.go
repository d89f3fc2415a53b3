package uptodate

import (
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/sheaf-run/agent/internal/netfs"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/resume/journal"
	"github.com/sheaf-run/agent/resume/runpath"
	"github.com/sheaf-run/agent/resume/stamp"
	"github.com/sheaf-run/agent/resume/untraced"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/userfiles/deps"
)

// Recorder appends the successes of a run to its journal. If that cannot be written, the run continues with a warning.
type Recorder struct {
	variables uint64 // the ID of those of this run
	run       *run
	log       *journal.Appender
	stdout    *journal.StdoutStore
	traces    *traceStore
	copies    *copies
	outputs   *outputSet
	recorded  *recordedOutputs
	originals *originals
	products  *untraced.ProductSearch
	named     *untraced.NamedFinder
	watched   []*journal.Part // see commandState
	contents  *deps.Contents  // the command's own, even while -prune uses those of a record

	undecided    []string // shared files that the user has changed since finished tasks read them
	stopSearch   func()   // see readLarge; may be nil
	unread       int      // see Unread
	keepsMissing bool     // see deps.Contents.Export
	hasUntraced  bool     // the contents may lack the files of a result without a trace
	err          error    // see Err
}

// newRecorder returns a recorder whose journal and stdout are not open yet.
func newRecorder(r *run, o *originals, watched []*journal.Part, stdoutLimit int64) *Recorder {
	log, onCopies := &journal.Appender{Warn: r.opts.Warn}, &copies{run: r, returned: map[uint64]bool{}}
	return &Recorder{
		run:       r,
		log:       log,
		stdout:    &journal.StdoutStore{Limit: stdoutLimit},
		traces:    newTraceStore(r, log, onCopies),
		copies:    onCopies,
		outputs:   &outputSet{run: r, foreign: map[string]string{}},
		recorded:  newRecordedOutputs(r),
		originals: o,
		products:  &untraced.ProductSearch{Paths: r.paths, Started: r.started},
		named:     untraced.NewNamedFinder(r.paths),
		watched:   watched,
		contents:  stamp.Contents(),
	}
}

// Close ends the run. No task may be running any more.
func (r *Recorder) Close() {
	now := netfs.Boundary() // what the user writes next is not of this run
	if plan := r.run.plan; r.log.IsOpen() && plan.Files {
		r.log.Append(r.products.Find(plan.Items, plan.Name, maps.Keys(r.run.words.seen))...)
	}
	if r.log.IsOpen() {
		r.originals.compact()
	}
	r.outputs.warnReplaced()
	r.traces.warnOverwritten()
	r.watchFiles(true)
	r.observeUntraced()
	shared := r.stampShared()
	r.originals.flush()
	isRecorded := r.log.IsOpen()
	r.log.Append(shared...)
	r.log.End(now)
	r.stdout.Close()
	if isRecorded {
		r.awaitContents()
	}
}

// observeUntraced adds the files on which results without a trace depend to the contents.
func (r *Recorder) observeUntraced() {
	if !r.hasUntraced || !r.log.IsOpen() || r.run.opts.Mode == All && !r.contents.IsPortable { // a plain run does not walk the project
		return
	}
	untraced.ObserveScripts(r.run.paths, r.run.opts.Command.Modules)
	for path := range r.run.words.roles {
		stamp.StatFile(path)
	}
}

// Err returns why no further task should start, or nil.
func (r *Recorder) Err() error { return r.err }

// NoteTrace stores what a trace has for other tasks. Call it for each task that ends, before its files are moved into place.
func (r *Recorder) NoteTrace(t *deps.Trace) {
	if r.log.IsOpen() {
		r.traces.add(t)
	}
}

// Consumed returns the absolute paths of the originals that a task in place has consumed. Call it before the task is recorded.
func (r *Recorder) Consumed(t *deps.Trace) []string {
	paths := r.originals.findConsumed(t)
	for i, path := range paths {
		if !filepath.IsAbs(path) {
			paths[i] = filepath.Join(r.run.paths.Scope.Dir, path)
		}
	}
	return paths
}

// HasEdited is like Consumed, and reports whether the task has edited an original.
func (r *Recorder) HasEdited(t *deps.Trace) bool {
	return slices.ContainsFunc(r.originals.findChanged(t), func(a deps.Access) bool {
		return a.IsEdited() && !r.run.paths.Scope.IsHidden(a.Path)
	})
}

// FindOutput reports whether a task has written a file below -o, and whether that has changed since. If there are items, the
// output of another counts as changed.
func (r *Recorder) FindOutput(name string, items []string) (isRecorded, isEdited bool) {
	return r.recorded.find(name, items)
}

// NoteReturn notes that a file of a task on copies has been moved into place, or deleted for it.
func (r *Recorder) NoteReturn(name string) { r.copies.noteReturn(name) }

// HandleLeftovers finds the outputs of earlier runs that a run from nothing would not have written, and those of items that have failed
// since. With Prune it removes the former, unless they were edited. It warns about the rest. Call it when all partitions have ended.
// With DryRun it names what Prune would remove of the items that are gone. It returns why Prune has failed.
func (r *Recorder) HandleLeftovers() error {
	switch {
	case r.run.opts.DryRun:
		r.outputs.previewPrune()
	case r.log.IsOpen():
		r.outputs.handleLeftovers()
	}
	return r.run.pruneErr
}

// Result describes a task that has succeeded.
type Result struct {
	Units     []int32
	Outputs   []string              // the names of its files below Command.OutDir
	Unsent    []string              // their paths, if they are on their way to a bucket
	Stdout    func(io.Writer) error // may be nil
	Edited    bool                  // it has changed its item before this run
	Continued bool                  // it has started from a checkpoint
	Trace     *deps.Trace           // nil or with a Gap if it has none. NoteTrace must have seen it
	Started   time.Time
	Duration  time.Duration
}

func (r *Result) isTraced() bool { return r.Trace != nil && r.Trace.Gap == "" }

// Record notes a success whose outputs are in place.
func (r *Recorder) Record(result Result) { r.Prepare(result)() }

// Prepare notes the state of a task that has just succeeded. The function that it returns records the success, once its outputs are in
// place. A task that ran on copies is not recorded if the user has changed its files meanwhile.
func (r *Recorder) Prepare(result Result) (record func()) {
	if !r.log.IsOpen() {
		return func() {}
	}
	plan, out := r.run.plan, r.run.out
	trace := r.traces.localTrace(result.Trace, result.Outputs)
	s := &journal.TaskRecord{Signature: plan.signature(int(result.Units[0])), Outputs: result.Outputs, Continued: result.Continued,
		Run: r.run.started, Variables: r.variables, OnlyCopies: len(r.originals.findConsumed(trace)) > 0}
	defer r.originals.flush()
	pinned := r.noteOriginals(result.Units, trace) // before the items are cut from the trace
	for item := range plan.items(result.Units) {
		dirs, isPinned := pinned[item]
		m, overtaken := r.newMember(item, &result, trace, dirs, isPinned)
		if overtaken {
			return func() {}
		}
		isEditedFile := m.IsEdited() && (m.Pinned || plan.OnCopies || !result.isTraced()) && !runpath.IsDir(m.Name)
		if isEditedFile {
			r.originals.noteEditedFile(item)
		}
		s.OnlyCopies = s.OnlyCopies || m.Pinned || isEditedFile // {out} may have what the task has cut from its item
		s.Members = append(s.Members, m)
	}
	if marks := r.run.opts.OnlyCopies; s.OnlyCopies {
		marks.Add(s.Outputs...)
	} else if len(s.Outputs) > 0 { // the commit may have found files gone
		s.OnlyCopies = marks.Has(s.Outputs[0])
	}
	if trace != nil {
		s.Trace, s.Reason = trace.Encode(), r.checkAppends(trace)
		r.traces.shared.Add(trace.Accesses)
		r.traces.truncations.Add(trace, time.Unix(0, netfs.FromLocal(result.Started)), result.Duration)
	} else {
		r.products.Needed = true
	}
	r.hasUntraced = r.hasUntraced || s.NeedsFallback(trace)
	if result.Stdout != nil {
		s.Stdout = r.stdout.Add(result.Stdout)
	}
	noteMentions(s, r.run.place, result.Unsent)
	if plan.SharesOut && s.ModifiedItems() && r.err == nil {
		r.err = sheaf.Conflict.Errorf("stopped because the task of %q has changed its item, and each checkout that shares this -o "+
			"would change it again", s.Members[0].Name).WithHint("write only to {out}, or name an -o below the working directory")
	}
	return func() {
		describeOutputs(out, s, deps.View{IsWritten: true})
		r.outputs.addSuccess(s)
		r.watchFiles(false)
		r.originals.flush()
		r.log.Append(s)
	}
}

// checkAppends returns a reason to repeat the only task of a command if it has appended to a file. Another command may write that file
// anew, and nothing would show that this task's part is missing.
func (r *Recorder) checkAppends(t *deps.Trace) (reason string) {
	for _, a := range t.Accesses {
		isAppended := a.Use&deps.Appended != 0 && a.IsWritten() && !a.IsTemporary() && a.Stamp.Kind.IsFile()
		if r.run.plan.Single && isAppended && r.run.paths.Scope.IsWorthWarning(a.Path) {
			r.run.opts.Warn(fmt.Sprintf("the command appends to %q, so -resume runs it every time\n"+
				"write a file of its own, or add -ignore %s", a.Path, phrase.ShellQuote(runpath.EscapeGlob(a.Path))))
			return fmt.Sprintf("it appends to %q", a.Path)
		}
	}
	return ""
}

// noteOriginals notes what a task has done to originals, and returns the items that it pins. t is its local trace, or nil.
func (r *Recorder) noteOriginals(units []int32, t *deps.Trace) (pinned map[int][]journal.PinnedDir) {
	if t == nil || !slices.ContainsFunc(t.Accesses, deps.Access.IsWritten) {
		return nil
	}
	changed := r.originals.findChanged(t)
	pinned = map[int][]journal.PinnedDir{}
	for item := range r.run.plan.items(units) {
		r.originals.noteEdits(item, t, changed)
		if r.run.plan.OnCopies || len(changed) == 0 && !r.run.plan.isFile(item) {
			continue
		}
		if dirs, isPinned := r.originals.findPin(item, t, changed, r.traces.inputs); isPinned {
			pinned[item] = dirs
		}
	}
	r.originals.noteGenerated(t)
	return pinned
}

// RecordIncomplete notes the outputs of a task that are in place although others are not, so that Prune knows them. Its items run again.
func (r *Recorder) RecordIncomplete(units []int32, outputs []string) {
	if len(outputs) == 0 || !r.log.IsOpen() {
		return
	}
	s := journal.TaskRecord{Void: true, Outputs: outputs}
	for _, name := range outputs {
		s.Versions = append(s.Versions, r.run.out.version(name))
	}
	for item := range r.run.plan.items(units) {
		if name := r.run.plan.Name(item); r.run.plan.Files && runpath.IsGone(name) { // they may be the only copies
			return
		}
		s.Members = append(s.Members, journal.Member{Name: r.run.plan.Name(item), Repeat: r.run.repeats[int32(item)]})
	}
	r.log.Append(&s)
}

// RecordFailure notes the files that a task in place has written before it failed. NoteTrace must have seen its trace.
func (r *Recorder) RecordFailure(units []int32, t *deps.Trace) {
	if r.run.plan.OnCopies || t.IsEmpty() {
		return
	}
	written := slices.DeleteFunc(r.traces.localAccesses(t.Accesses), func(a deps.Access) bool { return !a.IsWritten() })
	if len(written) == 0 {
		return
	}
	local := &deps.Trace{Accesses: written}
	r.noteOriginals(units, local)
	r.originals.flush()
	s := journal.TaskRecord{Failed: true, Run: r.run.started, Trace: local.Encode()}
	for item := range r.run.plan.items(units) {
		s.Members = append(s.Members, journal.Member{Name: r.run.plan.Name(item), Repeat: r.run.repeats[int32(item)]})
	}
	r.log.Append(&s)
}

// RecordCalls records each unit of a worker's request as a task of its own. t is the trace of the request, or nil.
func (r *Recorder) RecordCalls(units []int32, t *deps.Trace, started time.Time, duration time.Duration) {
	if len(units) > 1 { // only their traces show which of them has written a file
		r.copies.returning = nil
	}
	duration /= time.Duration(len(units))
	for i := range units {
		result := Result{Units: units[i : i+1], Started: started.Add(time.Duration(i) * duration), Duration: duration}
		if t != nil && len(t.Calls) == len(units) {
			result.Trace = t.Calls[i]
		}
		r.Record(result)
	}
}

// newMember returns the state of an item after its task, and cuts its files from the local trace, which may be nil. overtaken means that
// the task ran on copies, and that the user has changed their originals since.
func (r *Recorder) newMember(item int, result *Result, trace *deps.Trace, dirs []journal.PinnedDir, isPinned bool) (
	m journal.Member, overtaken bool,
) {
	plan := r.run.plan
	files := plan.viewItem(item, deps.View{IsSuspect: plan.Files && !result.isTraced() && !plan.OnCopies})
	m = journal.Member{Name: plan.Name(item), Repeat: r.run.repeats[int32(item)], Modes: files.Modes, Modified: result.Edited}
	if result.isTraced() && !plan.OnCopies {
		r.traces.addServerOutputs(trace, item, result)
	}
	if plan.isFile(item) {
		isDeleted := files.Stamp.Visible == 0 && runpath.IsGone(m.Name)
		m.Modified = m.Modified || isDeleted || r.hasChanged(item, &files, result.Outputs)
		if trace != nil {
			written, isKnown := r.traces.cutItem(trace, m.Name)
			if isKnown && !plan.OnCopies {
				m.Modified = written
			}
		}
	}
	if !result.isTraced() || result.Continued {
		m.Named, overtaken = r.stampNamed(item)
	}
	if overtaken || r.copies.hasUserChange(files.Files) {
		return m, true
	}
	m.Emptied = m.Modified && r.wasEmptied(m.Name, result.isTraced())
	m.Stamp = files.Read(stamp.Stamp{}, m.Modified)
	if !m.IsConsumed() {
		m.Dirs, m.Pinned = dirs, isPinned
	}
	if m.Modified || isPinned {
		completePin(&m, &files)
	}
	return m, false
}

// hasChanged reports whether files have changed during this run. It does not count that one has become an output by a hard link.
func (r *Recorder) hasChanged(item int, files *stamp.Set, outputs []string) bool {
	if before, lacksClock := r.run.unclocked[item]; lacksClock {
		return hashInodes(files) != before
	}
	started, paths := r.run.started, r.run.paths
	if files.Changed <= started {
		return false
	}
	linked := map[uint64]bool{}
	for _, name := range outputs {
		path := paths.OutputPath(name)
		info, err := os.Lstat(path)
		if err == nil && netfs.ModTime(info) <= started {
			number, changed := deps.InodeState(info)
			linked[deps.Mix(number, uint64(changed))] = !paths.IsItem(path)
		}
	}
	return slices.ContainsFunc(files.Files, func(f stamp.File) bool { return f.Changed > started && !linked[f.Inode] })
}

// wasEmptied reports whether a task has left a modified item empty. Without a trace, it may have changed only the attributes of a file
// that was empty before.
func (r *Recorder) wasEmptied(path string, traced bool) bool {
	info, err := os.Stat(path)
	if err != nil || !info.Mode().IsRegular() || info.Size() > 0 {
		return false
	}
	return traced || netfs.ModTime(info) > r.run.started
}

// stampNamed returns the state of the files that the command derives from an item. overtaken is as for newMember.
func (r *Recorder) stampNamed(item int) (named []journal.NamedFile, overtaken bool) {
	for i, glob := range r.run.plan.namedGlobs(item) {
		set := r.named.Find(glob)
		if set.Count == 0 && !set.Several {
			continue
		}
		changed := set.Changed > r.run.started
		named = append(named, journal.NamedFile{Index: int64(i), Count: set.Count, Written: changed || set.Stale,
			Stamp: set.Read(stamp.Stamp{})})
		if changed && r.copies.hasUserChange(set.All) {
			overtaken = true
		}
	}
	return named, overtaken
}

// watchFiles notes the named data files that have changed since the run began, such as a log. When the run has ended, it notes their
// state, so that a later change counts.
func (r *Recorder) watchFiles(ended bool) {
	for _, f := range r.watched {
		if f.Written && !ended {
			continue
		}
		files := stamp.StatFile(f.Key)
		if !f.Written && files.Stamp.Visible == f.Stamp.Visible && files.Changed <= r.run.started {
			continue
		}
		if r.run.plan.OnCopies && !r.copies.isReturned(f.Key) { // the user has changed it
			continue
		}
		f.Written, f.Stamp = true, stamp.Stamp{}
		if ended {
			f.Stamp, f.AsInput = files.ReadInput(stamp.Stamp{}, false), true
		}
		r.log.Append(f)
	}
}
