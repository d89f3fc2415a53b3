package store

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"

	"github.com/sheaf-run/agent/sheaf"
)

// Limits for logs.
const (
	// InlineLog is the longest log stored in its record; a longer one gets a separate file. Most tasks write less
	// than this, and a file costs ten times as much as a record.
	InlineLog = 16 << 10
	// MaxStdout is the default limit for stdout in bytes. It is high, since standard output is a result like any
	// file. A longer log keeps its first half from the start and the rest from the end.
	MaxStdout = 16 << 30
	// MaxStderr is the default limit for stderr, which is written for people.
	MaxStderr = 8 << 20
	// pieceLen is the size of the largest read, in bytes.
	pieceLen = 64 << 10
)

// Logs writes the stdout and stderr of a running attempt. Its methods may be called concurrently.
type Logs struct {
	run *Run
	key Key

	mu      sync.Mutex
	rings   [2]ring // stdout, stderr
	changed chan struct{}
	readers int
	ended   bool  // no more writes are accepted
	durable bool  // the record is durable, and unneeded files are deleted
	syncErr error // error of a failed sync; the kernel reports it only once, and the data is lost

	finalized bool // ended, and parts is set
	parts     [2]logPart
}

func streamIndex(stderr bool) int {
	if stderr {
		return 1
	}
	return 0
}

func (r *Run) logName(k Key, i int) string {
	return r.attemptDir("log", k) + [2]string{".out", ".err"}[i]
}

// Logs returns the writer for an attempt's logs. It is the existing writer, or one that continues logs synced by an
// earlier process, or a new one. It writes nothing to disk until the logs are too long for a record, or are synced.
func (r *Run) Logs(k Key) (*Logs, error) {
	if err := k.check(); err != nil {
		return nil, err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.deleted {
		return nil, r.notFound(k)
	}
	if l := r.live[k]; l != nil {
		return l, nil
	}
	l := &Logs{run: r, key: k}
	for i := range l.rings {
		l.rings[i] = newRing(r.store.logLimits[i])
		if !r.mayHaveLogs() {
			continue
		}
		f, err := os.OpenFile(r.logName(k, i), os.O_RDWR, 0)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("open log: %w", err)
		}
		g, err := openRing(f)
		if err != nil {
			f.Close()
			if !r.noteCorruption(err) {
				return nil, fmt.Errorf("open log: %w", err)
			}
			continue
		}
		// Version 0.1.0 limited stdout like stderr.
		if limits := r.store.logLimits; i == streamIndex(false) && g.headCap+g.tailCap == limits[streamIndex(true)] && g.dropped() == 0 {
			if err := g.setLimit(limits[i]); err != nil {
				f.Close()
				return nil, l.wrap(err)
			}
		}
		l.rings[i] = g
	}
	l.rings[streamIndex(true)].lossy = true
	r.live[k] = l
	return l, nil
}

// DropLogs deletes the log files of an ended attempt, which another node has now. Readers that have opened them continue.
func (r *Run) DropLogs(k Key) {
	r.logsMoved.Store(true)
	r.removeLogs(k)
}

// NewLogs is like Logs for the copy of another node's attempt. It starts anew, whatever an earlier copy has left.
func (r *Run) NewLogs(k Key) (*Logs, error) {
	if exists(filepath.Join(r.dir, "log")) {
		r.removeLogs(k)
	}
	return r.Logs(k)
}

func (r *Run) removeLogs(k Key) {
	for i := range 2 {
		_ = os.Remove(r.logName(k, i)) // a short log has no file
	}
}

// mayHaveLogs reports whether an earlier process left log files. It must be called before this process creates any.
// The caller holds r.mu.
func (r *Run) mayHaveLogs() bool {
	if r.oldLogs == nil {
		_, err := os.Stat(filepath.Join(r.dir, "log"))
		exists := err == nil
		r.oldLogs = &exists
	}
	return *r.oldLogs
}

// Write appends to a log and returns how many bytes of data it accepted: all of them unless it returns an error.
// Beyond the limit it drops the middle of the log, never the head or the tail. If the disk is full, stderr reuses the
// space that it has; for stdout the error is Unavailable, and the rest of data can be written later.
func (l *Logs) Write(stderr bool, data []byte) (int, error) {
	if len(data) == 0 {
		return 0, nil
	}
	accepted, unflushed, err := l.write(streamIndex(stderr), data)
	if unflushed != nil {
		l.flush(unflushed)
	}
	if err != nil {
		return accepted, l.wrap(err)
	}
	return accepted, nil
}

// write also returns the file if it has enough unflushed data.
func (l *Logs) write(i int, data []byte) (accepted int, unflushed *os.File, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.ended {
		return 0, nil, fs.ErrClosed
	}
	g := &l.rings[i]
	if g.f == nil && g.end+int64(len(data)) > InlineLog {
		if err := l.makeDir(); err != nil && !isNoSpace(err) {
			return 0, nil, err
		}
	}
	before := g.end
	err = g.write(data, l.run.logName(l.key, i))
	l.wakeReaders()
	if g.f != nil && g.unflushed >= flushEvery {
		g.unflushed, unflushed = 0, g.f
	}
	return int(g.end - before), unflushed, err
}

func (l *Logs) makeDir() error {
	err := os.Mkdir(l.run.dir, 0o700)
	if err == nil || errors.Is(err, fs.ErrExist) {
		err = os.Mkdir(filepath.Join(l.run.dir, "log"), 0o700)
	}
	if errors.Is(err, fs.ErrExist) {
		return nil
	}
	return err
}

func (l *Logs) wrap(err error) error {
	id := sheaf.NewExecutionID(l.run.id, l.key.Partition, l.key.Attempt)
	return wrapIOError("write log of "+string(id), l.run.dir, err)
}

// Tail returns the last whole lines of a log, at most n bytes. If the last line is longer, it returns the end of that
// line.
func (l *Logs) Tail(stderr bool, n int) []byte {
	l.mu.Lock()
	defer l.mu.Unlock()
	g := &l.rings[streamIndex(stderr)]
	off := max(0, g.end-int64(n))
	cut := off > 0
	var tail []byte
	buf := make([]byte, min(int64(n), g.end))
	for off < g.end {
		from, k, err := g.readAt(off, buf)
		if err != nil || k == 0 {
			break
		}
		tail = append(tail, buf[:k]...)
		off = from + int64(k)
	}
	if !cut {
		return tail
	}
	if i := bytes.IndexByte(tail, '\n'); i >= 0 && i < len(tail)-1 {
		return tail[i+1:]
	}
	return tail
}

// Sync makes all data written so far durable, for an attempt that may outlive this process.
func (l *Logs) Sync() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.ended {
		return nil
	}
	spilled := false
	for i := range l.rings {
		g := &l.rings[i]
		if g.end == 0 || g.f == nil && g.slack != ringSlack {
			continue // the log is empty, or the disk has no space for a file
		}
		if g.f == nil {
			if err := l.makeDir(); err != nil {
				return l.wrap(err)
			}
			if err := g.spill(l.run.logName(l.key, i)); err != nil {
				return l.wrap(err)
			}
			spilled = true
		}
	}
	if err := l.syncLocked(); err != nil {
		return l.wrap(err)
	}
	if spilled {
		for _, d := range []string{filepath.Join(l.run.dir, "log"), l.run.dir, filepath.Dir(l.run.dir)} {
			if err := l.run.store.disk.SyncDir(d); err != nil {
				return l.wrap(syncError{err})
			}
		}
	}
	return nil
}

// Discard ends and deletes logs that will not get a record.
func (l *Logs) Discard() {
	l.run.mu.Lock()
	if l.run.live[l.key] == l {
		delete(l.run.live, l.key)
	}
	l.run.mu.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.end()
	for i := range l.rings {
		if f := l.rings[i].f; f != nil {
			_ = os.Remove(f.Name())
		}
	}
	l.durable = true
	l.closeIfDone()
}
