package store

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/data/output"
	"github.com/sheaf-run/agent/data/rmtree"
	"github.com/sheaf-run/agent/internal/durable"
	"github.com/sheaf-run/agent/internal/filelock"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// format is the content of the file FORMAT.
	format = "sheaf client store 1\n"
	// maxCorruptions limits the corruption that is remembered: a single position already shows that a disk is failing.
	maxCorruptions = 100
	// maxOpenRuns is how many runs keep their files open (two each); others are reopened on use.
	maxOpenRuns = 64
	// hardMaxOpenRuns is the limit while CloseIdle is not called: closing a run may take three syncs, which must not delay a result.
	hardMaxOpenRuns = 2 * maxOpenRuns
	// syncRuns is the number of runs synced concurrently: a disk handles a few syncs in hardly more time than one.
	syncRuns = 4
)

// Options are the settings of a store. The zero value is usable.
type Options struct {
	Stdout, Stderr int64         // limits of each log in bytes, head and tail together; 0 means MaxStdout and MaxStderr
	Log            *slog.Logger  // reports repairs and corruption; nil discards
	Disk           *durable.Disk // syncs the files; nil always syncs
	// OpenObject opens a file that is in the bucket of its run. It may be nil.
	OpenObject func(output.Object) (io.ReadSeekCloser, error)
}

// Store is the durable store of one client.
type Store struct {
	dir       string
	logLimits [2]int64 // for stdout and stderr
	log       *slog.Logger
	disk      *durable.Disk
	lock      *os.File
	syncer    syncer
	fsync     func(*os.File) error // syncs segments; tests replace it

	openObject func(output.Object) (io.ReadSeekCloser, error)
	// placings counts the calls of MarkPlaced. emptyAfter is one more than its value before a search that has found nothing placed.
	placings, emptyAfter atomic.Uint64

	syncing sync.Mutex // held by Sync

	mu            sync.Mutex // guards the following fields; locked before a run's mu
	runs          map[sheaf.RunID]*Run
	dirty         map[*Run]struct{} // runs with records to sync
	open          []*Run            // runs with open files, least recently used first
	broken        error
	closed        bool
	nextUnsettled []sheaf.RunID // unsettled runs for the next process; nil means all

	unsettled []sheaf.RunID // unsettled runs of the previous process; nil means all
	// inheritedSynced is set once the data of earlier processes is durable.
	inheritedSynced atomic.Bool

	corruptionsMu sync.Mutex // guards corruption; no other lock is taken while it is held
	corruptions   []Corruption
}

// Open opens the store in dir and creates it if needed. If another process uses the store, the error has class
// Conflict. A store in another format is rejected and not modified.
func Open(dir string, opts Options) (*Store, error) {
	s := &Store{
		dir: dir, logLimits: [2]int64{cmp.Or(opts.Stdout, MaxStdout), cmp.Or(opts.Stderr, MaxStderr)}, log: opts.Log, disk: opts.Disk,
		runs: map[sheaf.RunID]*Run{}, dirty: map[*Run]struct{}{}, fsync: dataSync, openObject: opts.OpenObject,
	}
	if s.log == nil {
		s.log = slog.New(slog.DiscardHandler)
	}
	for _, d := range []string{dir, s.path("runs"), s.path("trash")} {
		if err := s.disk.MkdirAll(d, 0o700); err != nil {
			return nil, wrapIOError("open store", dir, err)
		}
	}
	var err error
	if s.syncer, err = newSyncer(dir, kernelRelease(), s.disk); err != nil {
		return nil, fmt.Errorf("open store: %w", err)
	}
	if s.lock, err = os.OpenFile(s.path("LOCK"), os.O_RDWR|os.O_CREATE, 0o600); err != nil {
		return nil, wrapIOError("open store", dir, err)
	}
	if !filelock.Try(s.lock, filelock.Exclusive) {
		s.lock.Close()
		return nil, sheaf.Conflict.New("store " + dir + " is in use by another process")
	}
	if err := s.checkFormat(); err != nil {
		s.lock.Close()
		return nil, err
	}
	if err := s.readUnsettled(); err != nil {
		s.lock.Close()
		return nil, wrapIOError("open store", dir, err)
	}
	// Finish the deletions of an earlier process.
	trash, err := os.ReadDir(s.path("trash"))
	if err != nil {
		s.lock.Close()
		return nil, err
	}
	for _, e := range trash {
		if err := rmtree.Tree(filepath.Join(s.path("trash"), e.Name())); err != nil {
			s.log.Warn("cannot remove deleted data", "path", e.Name(), "error", err)
		}
	}
	return s, nil
}

func (s *Store) path(name string) string { return filepath.Join(s.dir, name) }

func (s *Store) checkFormat() error {
	b, err := os.ReadFile(s.path("FORMAT"))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		if err := s.replaceFile(s.path("FORMAT"), []byte(format)); err != nil {
			return wrapIOError("open store", s.dir, err)
		}
		return nil
	case err != nil:
		return err
	case string(b) != format:
		return sheaf.Conflict.Errorf("store %s has the format %q, which this version does not know", s.dir, b).
			WithHint("use the version that wrote it, or another data directory")
	}
	return nil
}

// Close writes the watermarks, so that the next Open is fast, and releases the directory. It does not sync pending
// records.
func (s *Store) Close() error {
	s.syncing.Lock()
	defer s.syncing.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return nil
	}
	s.closed = true
	var errs []error
	from := markAny
	if s.broken != nil {
		from = markNever
	}
	for _, r := range s.open {
		errs = append(errs, r.closeFiles(from))
	}
	s.open = nil
	errs = append(errs, s.writeUnsettled(), s.lock.Close())
	return errors.Join(errs...)
}

// Run returns the store of a run. It is created on disk by the first write.
func (s *Store) Run(id sheaf.RunID) (*Run, error) {
	if err := sheaf.CheckName("run", string(id)); err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return nil, fs.ErrClosed
	}
	r := s.runs[id]
	if r == nil {
		r = &Run{store: s, id: id, dir: filepath.Join(s.path("runs"), string(id)), live: map[Key]*Logs{}}
		r.traces.path = filepath.Join(r.dir, tracesName)
		s.runs[id] = r
	}
	return r, nil
}

// touch records that a run has open files. If too many runs do, it evicts the least recently used one.
func (s *Store) touch(r *Run) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if n := len(s.open); n > 0 && s.open[n-1] == r {
		return
	}
	if i := slices.Index(s.open, r); i >= 0 {
		s.open = append(slices.Delete(s.open, i, i+1), r)
		return
	}
	s.open = append(s.open, r)
	for len(s.open) > hardMaxOpenRuns {
		old := s.takeIdle()
		if old == nil {
			return
		}
		s.evict(old)
	}
}

// takeIdle removes the least recently used idle run from s.open and returns it with its flushing lock held, or nil if
// all are busy. The caller holds s.mu.
func (s *Store) takeIdle() *Run {
	for i, r := range s.open[:len(s.open)-1] {
		if _, busy := s.dirty[r]; !busy && r.flushing.TryLock() {
			s.open = slices.Delete(s.open, i, i+1)
			return r
		}
	}
	return nil
}

// evict closes the files of a run returned by takeIdle.
func (s *Store) evict(r *Run) {
	if err := r.closeFiles(markThreshold); err != nil {
		s.log.Warn("cannot close the files of an idle run", "run", r.id, "error", err)
	}
	r.flushing.Unlock()
}

// CloseIdle closes the files of the least recently used runs if many are open. It syncs, so call it while no result is
// waiting. Without it, the next use of another run closes them.
func (s *Store) CloseIdle() {
	s.syncing.Lock()
	defer s.syncing.Unlock()
	for {
		s.mu.Lock()
		var old *Run
		if len(s.open) > maxOpenRuns && !s.closed && s.broken == nil {
			old = s.takeIdle()
		}
		s.mu.Unlock()
		if old == nil {
			return
		}
		s.evict(old)
	}
}

// Runs lists the runs that have data in the store.
func (s *Store) Runs() ([]sheaf.RunID, error) {
	entries, err := os.ReadDir(s.path("runs"))
	if err != nil {
		return nil, fmt.Errorf("list runs: %w", err)
	}
	var ids []sheaf.RunID
	for _, e := range entries {
		if sheaf.CheckName("run", e.Name()) == nil {
			ids = append(ids, sheaf.RunID(e.Name()))
		}
	}
	return ids, nil
}

// Sync makes all records appended so far durable, in all runs. If the disk is full, the error has class Unavailable
// and names the directory; the batch stays pending, and the next Sync tries again. For any other error see
// [ErrBroken].
func (s *Store) Sync() error {
	s.syncing.Lock()
	defer s.syncing.Unlock()
	s.mu.Lock()
	if err := s.usable(); err != nil {
		s.mu.Unlock()
		return err
	}
	runs := slices.AppendSeq(make([]*Run, 0, len(s.dirty)), maps.Keys(s.dirty))
	clear(s.dirty)
	s.mu.Unlock()

	err := s.syncRuns(runs)
	if err == nil {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, r := range runs {
		if r.hasPending() {
			s.dirty[r] = struct{}{}
		}
	}
	if sheaf.ClassOf(err) != sheaf.Unavailable {
		s.broken = err
		return fmt.Errorf("%w: %w", ErrBroken, err)
	}
	return err
}

func (s *Store) syncRuns(runs []*Run) error {
	for _, r := range runs {
		r.flushing.Lock()
		defer r.flushing.Unlock()
		r.takePending()
	}
	files := 0
	for _, r := range runs {
		files += r.outputFiles()
	}
	// Sync the files first: a record that exists after a crash implies that its files do too.
	err := s.syncer.sync(s.lock, files, func() error {
		for _, r := range runs {
			if err := r.syncBatch(); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return wrapIOError("sync output files", s.dir, err)
	}
	return s.flush(runs)
}

// usable returns an error if the store does not accept writes. The caller holds s.mu.
func (s *Store) usable() error {
	if s.broken != nil {
		return fmt.Errorf("%w: %w", ErrBroken, s.broken)
	}
	if s.closed {
		return fs.ErrClosed
	}
	return nil
}

// Unacked calls fn for every durable record that is not acked, by run, then partition, then attempt, without logs. A record
// appears again if a crash lost its ack. It stops if fn fails. Corruption is logged and skipped.
func (s *Store) Unacked(fn func(run sheaf.RunID, rec Record) error) error {
	ids, err := s.Unsettled()
	if err != nil {
		return err
	}
	if err := s.syncInherited(len(ids)); err != nil {
		return err
	}
	for _, id := range ids {
		r, err := s.Run(id)
		if err != nil {
			return err
		}
		if err := r.unacked(func(rec Record) error { return fn(id, rec) }); err != nil {
			return fmt.Errorf("list unanswered results of run %s: %w", id, err)
		}
	}
	return nil
}

// DeleteRun deletes all data of a run. Its executions must have ended.
func (s *Store) DeleteRun(id sheaf.RunID) error {
	remove, err := s.DetachRun(id)
	if err != nil {
		return err
	}
	return remove()
}

// DetachRun is the quick half of DeleteRun: afterwards the run is empty, and may be written again. remove frees the space.
func (s *Store) DetachRun(id sheaf.RunID) (remove func() error, err error) {
	r, err := s.Run(id)
	if err != nil {
		return nil, err
	}
	r.flushing.Lock()
	defer r.flushing.Unlock()
	s.mu.Lock()
	delete(s.runs, id)
	delete(s.dirty, r)
	s.open = slices.DeleteFunc(s.open, func(o *Run) bool { return o == r })
	if err := r.discard(); err != nil {
		s.log.Warn("cannot close the files of a deleted run", "run", id, "error", err)
	}
	trash := filepath.Join(s.path("trash"), string(id)+"."+strconv.FormatInt(time.Now().UnixNano(), 36))
	err = os.Rename(r.dir, trash) // before the run can be opened again
	s.mu.Unlock()
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("delete run %s: %w", id, err)
	}
	return func() error {
		if err := rmtree.Tree(trash); err != nil {
			return fmt.Errorf("delete run %s: %w", id, err)
		}
		return nil
	}, nil
}

func dataSync(f *os.File) error { return unix.Fdatasync(int(f.Fd())) }
