// Package journal records which items of `agent run` have succeeded, so that a later run of the command does only the rest.
//
// The caller opens the journal, lets it amend the list of items, and starts the journal with the plan of a run from
// nothing. It then runs what is pending, replays the stdout of the rest, and records each success after its outputs
// are in place. The journal survives kill -9 at any moment: a task without an entry runs again. Its methods must not be called
// concurrently.
package journal

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/sheaf-run/agent/internal/deps"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	journalFile = "journal"
	// heartbeatInterval is how often a run updates the journal's modification time, which shows when a killed run ended.
	heartbeatInterval = 250 * time.Millisecond
	// killSlack is how long after the last heartbeat the tasks of a killed run may have written files.
	killSlack = time.Second
)

// Mode selects the items that run.
type Mode int

// The modes.
const (
	All        Mode = iota
	Resume          // those that are new or unfinished, or whose files or command have changed
	OnlyFailed      // those of the earlier run that have no success
)

// Options configure a journal.
type Options struct {
	Mode    Mode
	Command Command
	DryRun  bool // nothing is written
	// Order returns a function that compares these paths as globs do. If it is nil, bytes decide.
	Order func(paths []string) func(a, b string) int
	// Notify prints a line about what runs and why, and Warn one about a result that may not be what the user expects.
	Notify, Warn func(message string)
	// Quiet leaves out the line that counts the items.
	Quiet bool
}

// Journal is the journal of one command.
type Journal struct {
	opts Options
	dir  string

	earlier  history
	paths    *paths
	writers  *deps.Writers // of the earlier runs
	origins  *origins
	restored map[string]bool // finished items that no longer exist, but are in the list
	spent    map[string]bool // those of them whose tasks have deleted all their items
	notes    []string        // follow the first line
	warnings []string

	plan       Plan
	words      *words // nil before setPlan
	readsCount bool   // see ReadsPlace
	parts      []*part
	watched    []*part // the files among them that tasks may write to
	named      namedFinder
	script     *scriptChange // nil before lastScriptChange

	states      []State          // by item
	reasons     map[int32]string // why the items with an earlier success run again; only for DryRun
	finished    int              // successes that count
	batches     [][]int32        // all of them, by their first items
	repeats     map[int32]int64  // member.Repeat by item, where it is not 0
	started     int64
	since       int64 // see header
	startsOver  bool
	earlierRuns []period

	traces   traceRecorder
	stdout   stdoutStore
	outputs  map[uint64]bool   // hashes of the outputs that count; nil if no others can exist
	foreign  map[string]string // by the name of an output: the item that it belongs to, which this run leaves out
	replaced examples          // those outputs that this run has written

	formerProducts map[string][]string // see namesByDir
	seeksProducts  bool                // there may be some that are not recorded
	killed         period              // the earlier run, if it did not end

	file          *os.File // nil if nothing more can be recorded
	buf           []byte
	stopHeartbeat func()
}

// Open reads the journal in a directory, which the caller has locked. The part of it that is corrupt is discarded with a warning.
func Open(dir string, opts Options) (*Journal, error) {
	j := &Journal{opts: opts, dir: dir, paths: newPaths(opts.Command, dir), stdout: stdoutStore{limit: maxStdoutBytes}}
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
	j.indexWriters()
	return j, nil
}

func noEarlierRun() error {
	return sheaf.NotFound.New("-only-failed: no earlier run of this command on these items is known in this directory").
		WithHint("use the same directory, items and command as before, or omit -only-failed to run everything")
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
	j.recordProducts()
	j.warnReplaced()
	j.warnOverwritten()
	j.watchFiles(true)
	end := endTime(now.UnixNano())
	j.append(&end)
	if j.file != nil {
		if err := j.file.Close(); err != nil {
			j.opts.Warn(fmt.Sprintf("cannot record finished items, so -resume may run them again: %v", err))
		}
		awaitFileClock(now, filepath.Join(j.dir, journalFile)) // what the user writes next is not of this run
	}
	j.earlier.close()
	j.stdout.close()
}
