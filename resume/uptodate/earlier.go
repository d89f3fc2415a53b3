// Package uptodate decides which successes in the journal of `agent run` still count, and records new ones.
//
//	Open → [Earlier] → Start → [Progress]   which items are done, and their stdout
//	                         → [Recorder]   appends the successes of this run
//
// A task without an entry runs again. Methods must not be called concurrently, unless their comment allows it.
package uptodate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"path/filepath"

	"github.com/sheaf-run/agent/internal/envvar"
	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/internal/netfs"
	"github.com/sheaf-run/agent/resume/journal"
	"github.com/sheaf-run/agent/resume/onlycopy"
	"github.com/sheaf-run/agent/resume/runpath"
	"github.com/sheaf-run/agent/resume/statedir"
	"github.com/sheaf-run/agent/resume/untraced"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/userfiles/deps"
	"github.com/sheaf-run/agent/userfiles/removals"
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
	DryRun  bool   // nothing is written
	Bucket  Bucket // nil unless the outputs are objects
	// With Resume, Accept counts finished items as up to date with the present files and variables. Rerun runs them all again.
	Accept, Rerun bool
	// Redo has globs of items that run again in any case. ByTime compares items and inputs only by size and modification time.
	Redo   []string
	ByTime bool
	// Prune removes the outputs that a run from nothing would not write. Related has the journal directories of other commands on the
	// same items, with the same directory of outputs. It may be nil.
	Prune   bool
	Related iter.Seq[string]
	// Records is like Related for the records in the directory of outputs, which other machines may have saved.
	Records iter.Seq[string]
	// Writers is like Related for all commands with that directory. They only show edits.
	Writers iter.Seq[string]
	// Globs are those of the items, unless the command names paths.
	Globs []string
	// HasOtherGlobs reports whether one of the Records is known to be that of a command with others.
	HasOtherGlobs func(dir string) bool
	// OnlyCopies has the marks of the outputs, and Removals gets those that are pruned. Both may be nil.
	OnlyCopies *onlycopy.Marks
	Removals   *removals.Log
	// OnCopied gets the number of edited files that have been copied aside so far. It may be nil.
	OnCopied func(count int)
	// Baseline has the variables of the successes that have recorded none. It may be nil.
	Baseline *envvar.Snapshot
	// Origin is that of the working directory, or "".
	Origin string
	// Fetch, if it is set, makes the state portable. Unless the state is intact and knows the command's record, Fetch writes
	// the files of that to a directory, calls check, and reports true.
	Fetch func(ctx context.Context, dir string, isIntact bool, check func() error) (bool, error)
	// Context interrupts the reading of files. OnRead gets how many have been read, and OnWeakRead the bytes that weak keys have cost.
	// All may be nil.
	Context    context.Context
	OnRead     func(count int)
	OnWeakRead func(bytes int64)
	// Order returns a function that compares these paths as globs do. If it is nil, bytes decide.
	Order func(paths []string) func(a, b string) int
	// Notify prints a line about what runs and why, and Warn one about a result that may not be what the user expects.
	Notify, Warn func(message string)
	// Quiet leaves out the line that counts the items.
	Quiet bool
}

// holdsSuccesses reports whether a success stays on record while its items run again.
func (o *Options) holdsSuccesses() bool {
	return o.Mode == Resume && !o.Rerun && (o.Command.Outdated == "" || o.Accept)
}

func (o *Options) warnAll(warnings []string) {
	for _, warning := range warnings {
		o.Warn(warning)
	}
}

// Earlier is what the earlier runs of one command have left.
type Earlier struct {
	opts     *Options
	dir      string
	draft    string // see arrive
	contents *deps.Contents
	paths    *runpath.Paths

	history   journal.History
	isCorrupt bool          // its end is lost
	writers   *deps.Writers // which tasks have written which files
	fallback  *untraced.Fallback

	// These are computed once, when they are first needed.
	amendment  amendment
	words      *words
	readsCount bool // see ReadsPlace

	stdoutLimit int64
}

// Open reads the journal in a directory, which the caller has locked. The part of it that is corrupt is discarded with a warning.
func Open(dir string, opts Options) (*Earlier, error) {
	opts.Context = cmp.Or(opts.Context, context.Background())
	for _, dir := range []string{dir, cmp.Or(opts.Command.OutDir, "."), "."} { // the state first: a probe there disturbs nobody
		netfs.Measure(dir)
	}
	if opts.OnRead == nil {
		opts.OnRead = func(int) {}
	}
	if !opts.DryRun {
		if err := finishArrival(dir); err != nil {
			return nil, err
		}
	}
	e, err := load(dir, opts)
	if err != nil {
		return nil, err
	}
	if err = e.arrive(); err == nil && !e.history.Exists() && opts.Mode == OnlyFailed {
		err = noEarlierRun()
	}
	if err != nil {
		e.Close()
		e.Release()
		return nil, err
	}
	e.indexWriters()
	return e, nil
}

// load reads the journal as it is.
func load(dir string, opts Options) (*Earlier, error) {
	e := &Earlier{opts: &opts, dir: dir, paths: runpath.New(opts.Command.Ignore, opts.Command.OutDir, dir),
		stdoutLimit: journal.MaxStdoutBytes}
	path := filepath.Join(dir, journal.FileName)
	switch err := e.history.Load(dir); {
	case err == nil, errors.Is(err, fs.ErrNotExist):
	case errors.Is(err, level.ErrNewer):
		return nil, statedir.NewerError(dir)
	case e.history.Exists():
		e.isCorrupt = true
		opts.Warn(fmt.Sprintf("discarded the end of %s, which is corrupt; the items in that part count as unfinished", path))
	default:
		opts.Warn(fmt.Sprintf("discarded the state of the earlier run: %s is corrupt or unreadable: %v", path, err))
	}
	return e, nil
}

func noEarlierRun() error {
	return sheaf.NotFound.New("-only-failed: no earlier run of this command on these items is known in this directory").
		WithHint("use the same directory, items and command as before, or omit -only-failed to run everything")
}

// Close releases the earlier journal. Start does that too.
func (e *Earlier) Close() {
	e.history.Close()
	e.writers, e.fallback = nil, nil
}

// Exists reports whether the command has run before.
func (e *Earlier) Exists() bool { return e.history.Exists() }

// LastStart returns when the earlier run began, or 0.
func (e *Earlier) LastStart() int64 {
	if !e.history.Exists() {
		return 0
	}
	return e.history.LastRun().Start
}

// WasTraced reports whether the earlier run had its tasks traced.
func (e *Earlier) WasTraced() bool { return e.history.Traced }

// IsUntraceable reports whether the tracer has killed a task of this command. With Rerun it gets another attempt.
func (e *Earlier) IsUntraceable() bool {
	return e.history.Parts[journal.UntraceableKey] != nil && !e.opts.Rerun
}

// PieceBytes returns the size of the pieces of the run that this one continues, or 0. e may be nil.
func (e *Earlier) PieceBytes() int64 {
	if e == nil || e.opts.Mode == All {
		return 0
	}
	return e.history.PieceBytes
}
