// Package journal records which items of `agent run` have succeeded, so that a later run of the command does only the rest.
//
// The caller opens the journal, lets it amend the list of items, and starts the journal with the plan of a run from
// nothing. It then runs what is pending, replays the stdout of the rest, and records each success after its outputs
// are in place. The journal survives kill -9 at any moment: a task without an entry runs again. Its methods must not be called
// concurrently.
package journal

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/sheaf-run/agent/command/output"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	journalFile = "journal"
	// heartbeatInterval is how often a run updates the journal's modification time, which shows when a killed run ended.
	heartbeatInterval = 250 * time.Millisecond
	// killSlack is how long after the last heartbeat the tasks of a killed run may have written files.
	killSlack = time.Second
	// maxExamples is how many names a message lists.
	maxExamples = 3
)

// Mode selects the items that run.
type Mode int

// The modes.
const (
	All        Mode = iota
	Resume          // those that are new, changed or unfinished, or whose outputs are gone or changed; all if the code has changed
	OnlyFailed      // those of the earlier run that have no success
)

// Options configure a journal.
type Options struct {
	Mode   Mode
	Code   Code
	DryRun bool // nothing is written
	// KeepOutput is called by Start with the name of each output of a finished item.
	KeepOutput func(name string)
	// Order returns a function that compares these paths as globs do. If it is nil, bytes decide.
	Order func(paths []string) func(a, b string) int
	// Notify prints a line about what runs and why, and Warn one about a result that may not be what the user expects.
	Notify, Warn func(message string)
	// Quiet leaves out the lines that are mere counts.
	Quiet bool
}

// Journal is the journal of one command.
type Journal struct {
	opts Options
	dir  string

	earlier  history
	restored map[string]bool // finished items that no longer exist, but are in the list
	spent    map[string]bool // those of them whose tasks have deleted all their items
	unknown  []string        // new items that OnlyFailed leaves out of the list
	notes    []string        // follow the first line
	warnings []string
	doubts   map[subject]int64 // with the Run of each
	modified examples          // items that changed during the run in which they succeeded, and are not yet reported

	plan       Plan
	states     []State // by item
	reused     reuse
	finished   int             // successes that count
	batches    [][]int32       // all of them, by their first items
	search     *codeSearch     // see findCode
	repeats    map[int32]int64 // member.Repeat by item, where it is not 0
	started    int64
	since      int64 // see header
	startsOver bool
	code       []*codeFile
	watched    []*codeFile // the part of code that tasks may write to
	appended   []*codeFile // the targets of >>
	sharing    sharedFiles
	sources    sourceWatch
	written    writtenWatch
	itemFiles  itemFiles
	aliases    aliases
	named      namedFinder
	existed    map[namedKey]bool // named files that existed before their tasks; false for those that tasks wrote earlier
	stdout     stdoutStore
	outputs    map[uint64]bool // hashes of the outputs that count; nil if no others can exist

	foreign  map[string]string // by the name of an output: the item that it belongs to, which this run leaves out
	replaced examples          // those outputs that this run has written

	otherPaths, deletedOthers otherPaths      // those that exist at the start, and those that are gone
	formerOutputs             map[string]bool // those that earlier runs wrote
	earlierRuns               []period

	copies       *copies
	returnedDirs map[string]bool // those that NoteReturn has noted
	submitted    submission
	overtaken    examples // items whose tasks have succeeded with files that the user has changed since

	outdatedAll   bool   // see Outdated
	seeksProducts bool   // there may be some that are not recorded
	killed        period // the earlier run, if it did not end

	file          *os.File // nil if nothing more can be recorded
	buf           []byte
	stopHeartbeat func()
}

// history is the journal of the earlier run. It is read again whenever entries are needed, because it may have millions.
type history struct {
	header
	file        *os.File // nil if there is none
	size        int64
	code        map[string]*codeFile
	stdoutBytes int64
	batches     unfinishedBatches
	others      otherFiles
	otherPaths  otherPaths
	written     map[int64]*writtenFiles // by run
	copies      *copies
	doubts      []doubt

	successes, checked int      // all, and those that are known to have run with unchanged source files
	edited             []string // the source files that changed during the run
	ended              bool     // it was not killed
	returning          bool     // files were returned after the last success
	mixed              bool     // the successes after the checked ones may have run with other code
}

// Open reads the journal in a directory, which the caller has locked. The part of it that is corrupt is discarded with a warning.
func Open(dir string, opts Options) (*Journal, error) {
	j := &Journal{opts: opts, dir: dir, existed: map[namedKey]bool{}, stdout: stdoutStore{limit: maxStdoutBytes}}
	j.copies, j.returnedDirs = new(copies), map[string]bool{}
	j.earlier.copies = j.copies
	path := filepath.Join(dir, journalFile)
	switch err := j.earlier.load(path); {
	case err == nil, errors.Is(err, fs.ErrNotExist):
	case j.earlier.file != nil:
		opts.Warn(fmt.Sprintf("discarded the end of %s, which is corrupt; the items in that part count as unfinished", path))
	default:
		opts.Warn(fmt.Sprintf("discarded the state of the earlier run: %s is corrupt or unreadable: %v", path, err))
	}
	if j.earlier.file == nil && opts.Mode == OnlyFailed {
		return nil, noEarlierRun()
	}
	j.doubts = make(map[subject]int64, len(j.earlier.doubts))
	for _, d := range j.earlier.doubts {
		j.doubts[d.subject] = d.Run
	}
	return j, nil
}

func noEarlierRun() error {
	return sheaf.NotFound.New("-only-failed: no earlier run of this command on these items is known in this directory").
		WithHint("use the same directory, items and command as before, or omit -only-failed to run everything")
}

func (h *history) load(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	var end int64
	complete := false // the code follows the list, and ends with an entry without a path
	info, err := f.Stat()
	if err == nil {
		end, h.code = info.ModTime().Add(killSlack).UnixNano(), map[string]*codeFile{}
		h.written, h.copies = map[int64]*writtenFiles{}, cmp.Or(h.copies, new(copies))
		h.size, err = readEntries(f, info.Size(), func(e entry) {
			switch e := e.(type) {
			case *header:
				h.header = *e
			case *codeFile:
				if complete = complete || e.Path == ""; e.Path != "" {
					h.code[e.Path] = e
				}
			case *success:
				h.stdoutBytes += max(e.Stdout.Size, 0)
				h.successes, h.returning = h.successes+1, false
			case *codeCheck:
				if h.edited = append(h.edited, e.Edited...); e.Valid {
					h.checked = h.successes
				}
			case *otherFiles:
				h.others = *e
			case *unfinishedBatches:
				h.batches = *e
			case *otherPaths:
				h.otherPaths = *e
			case *doubt:
				h.doubts = append(h.doubts, *e)
			case *writtenFiles:
				h.written[e.Run] = e
			case *returns:
				h.copies.add(e)
				h.returning = len(e.Runs) == 0
			case *endTime:
				end, h.ended = int64(*e), true
			}
		})
	}
	if !complete || len(h.Runs) == 0 {
		*h = history{}
		_ = f.Close() // only read
		if err == nil {
			err = errCorrupt
		}
		return err
	}
	h.file, h.Runs[len(h.Runs)-1].End = f, min(end, time.Now().UnixNano())
	return err
}

// visit calls name for each item of the earlier list, and then finished for each success. Either may be nil.
func (h *history) visit(name func(string), finished func(*success)) {
	if h.file == nil {
		return
	}
	// This part was valid before. If it cannot be read now, the remaining items count as unfinished.
	_, _ = readEntries(h.file, h.size, func(e entry) {
		if list, ok := e.(*names); ok && name != nil {
			for _, n := range *list {
				name(n)
			}
		} else if s, ok := e.(*success); ok && finished != nil {
			finished(s)
		}
	})
}

func (h *history) close() {
	if h.file != nil {
		_ = h.file.Close() // only read
	}
	*h = history{}
}

// Record notes that the task of some units has succeeded. outputs are the names of its files below Code.OutDir, and stdout writes its
// stdout. If the journal cannot be written, the run continues with a warning.
func (j *Journal) Record(units []int32, outputs []string, stdout func(io.Writer) error) {
	j.record(units, outputs, stdout, false)
}

// RecordContinued is like Record, for a task that has continued from a checkpoint.
func (j *Journal) RecordContinued(units []int32, outputs []string, stdout func(io.Writer) error) {
	j.record(units, outputs, stdout, true)
}

func (j *Journal) record(units []int32, outputs []string, stdout func(io.Writer) error, continued bool) {
	if j.file == nil {
		return
	}
	s := success{Signature: j.signature(int(units[0])), Outputs: outputs, Written: j.stampOutputs(outputs, stamp{}),
		Continued: continued, Run: j.started}
	for _, unit := range units {
		for i, end := j.plan.Range(int(unit)); i < end; i++ {
			files := statFiles(j.plan.Paths(i), j.plan.Files)
			if j.plan.OnCopies && j.changedSinceSubmission(i, files.files) {
				j.overtaken.add(j.label(j.plan.Name(i)))
				return
			}
			modified := j.plan.Files && (j.hasChanged(&files, outputs) || files.stamp.Visible == 0 && isGone(j.plan.Name(i)))
			if j.written.edits = j.written.edits || modified; modified && files.stamp.Visible != 0 && !j.plan.OnCopies {
				j.noteChanged(i, &files)
			} else if !j.plan.Files && !j.plan.OnCopies {
				j.noteFiles(i, &files)
			}
			s.Members = append(s.Members, member{Name: j.plan.Name(i), Repeat: j.repeats[int32(i)], Modified: modified, Modes: files.modes,
				Emptied: modified && j.isEmptied(j.plan.Name(i)), Stamp: files.read(stamp{}, modified), Named: j.stampNamed(i)})
		}
	}
	s.Stdout = j.stdout.add(stdout)
	j.addOutputs(outputs)
	j.noteReplaced(&s)
	j.sharing.hasSuccess = true
	j.watchCode(false)
	j.append(&s)
	j.checkSources(false)
}

func (j *Journal) append(entries ...entry) {
	if j.file == nil {
		return
	}
	j.buf = j.buf[:0]
	for _, e := range entries {
		j.buf = appendEntry(j.buf, e)
	}
	if _, err := j.file.Write(j.buf); err != nil {
		j.opts.Warn(fmt.Sprintf("cannot record finished items, so -resume would run them again: %v", err))
		_ = j.file.Close() // the error was reported
		j.file = nil
	}
}

// heartbeat updates the journal's modification time until stop is called.
func (j *Journal) heartbeat() (stop func()) {
	quit, stopped := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(stopped)
		ticker := time.NewTicker(heartbeatInterval)
		defer ticker.Stop()
		for {
			select {
			case now := <-ticker.C:
				_ = os.Chtimes(filepath.Join(j.dir, journalFile), now, now) // appending reports a disk that fails
			case <-quit:
				return
			}
		}
	}()
	return func() {
		close(quit)
		<-stopped
	}
}

// Close ends the run. No task may be running any more.
func (j *Journal) Close() {
	if j.stopHeartbeat != nil {
		j.stopHeartbeat()
	}
	now := time.Now()
	j.recordWritten(now, j.recordProducts())
	j.warnReplaced()
	j.forgetOthers()
	j.watchCode(true)
	j.recordShared()
	j.recordRewritten()
	j.checkSources(true)
	for _, warning := range j.sources.warnings() {
		j.opts.Warn(warning)
	}
	end := endTime(now.UnixNano())
	if j.append(&end); j.file != nil {
		if err := j.file.Close(); err != nil {
			j.opts.Warn(fmt.Sprintf("cannot record finished items, so -resume may run them again: %v", err))
		}
		awaitFileClock(now, filepath.Join(j.dir, journalFile)) // what the user writes next is not of this run
	}
	j.earlier.close()
	j.stdout.close()
}

// examples counts names and keeps the first few.
type examples struct {
	count int
	names []string
	more  bool // there are other names
}

func (e *examples) add(name string) {
	if e.count++; e.more {
		return
	}
	if name = strconv.Quote(strings.ReplaceAll(name, "\x00", " ")); slices.Contains(e.names, name) {
		return
	}
	if e.more = len(e.names) == maxExamples; !e.more {
		e.names = append(e.names, name)
	}
}

// appendTo appends a message, unless there are no names. The format has a verb for the counted noun; the names follow it.
func (e *examples) appendTo(messages []string, format, noun string) []string {
	if e.count == 0 {
		return messages
	}
	message := fmt.Sprintf(format, output.Count(e.count, noun)) + ": " + strings.Join(e.names, ", ")
	if e.more {
		message += ", …"
	}
	return append(messages, message)
}
