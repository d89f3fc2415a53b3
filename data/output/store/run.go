package store

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"

	"github.com/sheaf-run/agent/sheaf"
)

const (
	// maxPending is the most bytes of records that may wait for a sync in one run. It limits the client's memory
	// while the disk is full.
	maxPending = 256 << 20
	// maxRetainedBuffer is the largest buffer that is reused for the next batch.
	maxRetainedBuffer = 1 << 20
)

// Run is the part of the store for one run.
type Run struct {
	store     *Store
	id        sheaf.RunID
	dir       string
	leftovers atomic.Bool // see MarkLeftovers

	hasScratch, hasOutputs atomic.Bool // see NoteFiles
	traces                 traceFile
	objects                objectIndex

	flushing  sync.Mutex      // held while a batch is written; guards the following fields up to mu
	batch     []pendingRecord // taken from waiting, not durable yet
	batchBuf  []byte
	unindexed []indexUpdate // durable, but not in the index because the disk is full
	out       []byte        // the encoded batch
	updates   []indexUpdate // positions of its records
	written   bool          // out is in the segment, but may not be durable yet

	mu      sync.Mutex // guards the following fields; locked after flushing and the store's mu
	waiting []pendingRecord
	buf     []byte // records of waiting
	live    map[Key]*Logs
	// logsMoved means that some logs were deleted, because another node has them now.
	logsMoved atomic.Bool

	oldLogs *bool    // an earlier process left log files; nil until checked
	ix      *index   // nil while closed
	seg     *segment // the segment for appending; nil until the next flush creates one
	nextSeg uint32
	batchNo uint32
	unsaved int  // records since the last watermark
	newDir  bool // the run's directory or a segment is new, and its name not synced
	end     int  // while ix is open, no partition from here on has a record
	rebuilt bool // the index was rebuilt since the files were opened
	deleted bool
}

// pendingRecord is a record that is not durable yet.
type pendingRecord struct {
	key      Key
	off, len int   // in the buffer
	traceLen int   // the trace follows the record there
	files    int64 // number of its output files
	logs     *Logs
	prev     loc
	skip     bool // the attempt already has a record
	replaces bool // it is written nevertheless, and hides that one
	complete bool // no log has missing bytes
}

// indexUpdate is a durable record to be added to the index.
type indexUpdate struct {
	partition int
	attempt   uint32
	pos       loc
	acked     bool
	complete  bool
}

func (r *Run) attemptDir(kind string, k Key) string {
	return filepath.Join(r.dir, kind, strconv.Itoa(k.Partition)+"."+strconv.FormatUint(uint64(k.Attempt), 10))
}

func (k Key) check() error {
	if k.Partition < 0 || k.Partition >= sheaf.MaxPartitions || k.Attempt == 0 {
		return sheaf.Invalid.Errorf("there is no attempt %d at a partition %d", k.Attempt, k.Partition)
	}
	return nil
}

// notFound returns the error for an attempt without data; attempt 0 is any.
func (r *Run) notFound(k Key) error {
	detail := fmt.Sprintf("partition %d", k.Partition)
	if k.Attempt > 0 {
		detail = fmt.Sprintf("attempt %d at partition %d", k.Attempt, k.Partition)
	}
	return sheaf.NotFound.Errorf("this node has no data for %s of run %s", detail, r.id)
}

// lock opens the run's files if needed and locks r.mu. If the run has no files and create is false, it returns
// fs.ErrNotExist.
func (r *Run) lock(create bool) error {
	r.store.touch(r)
	r.mu.Lock()
	err := r.ensureOpen(create)
	if err != nil {
		r.mu.Unlock()
	}
	return err
}

func (r *Run) ensureOpen(create bool) error {
	if r.deleted {
		return fs.ErrNotExist
	}
	if r.ix != nil {
		return nil
	}
	if create {
		if err := r.makeDir(); err != nil {
			return err
		}
	} else if _, err := os.Stat(r.dir); err != nil {
		return err
	}
	if err := r.open(); err != nil {
		return err
	}
	end, err := r.ix.end()
	r.end = max(r.end, end)
	return err
}

// makeDir creates the run's directory. The caller holds r.mu.
func (r *Run) makeDir() error {
	if r.deleted {
		return fs.ErrNotExist
	}
	err := os.Mkdir(r.dir, 0o700)
	if err == nil {
		r.newDir = true
	} else if errors.Is(err, fs.ErrExist) {
		err = nil
	}
	return err
}

// Append adds the record of a finished attempt and ends its logs, which may be nil. The record stays in memory until
// Store.Sync. If the attempt already has a record, that one is kept; if it is of another execution, the error is [ErrOtherExecution].
func (r *Run) Append(rec Record, logs *Logs) error { return r.append(rec, logs, false) }

// Replace is like Append for the copy of another node's attempt. It hides a record that the attempt already has, which may be damaged.
func (r *Run) Replace(rec Record, logs *Logs) error { return r.append(rec, logs, true) }

func (r *Run) append(rec Record, logs *Logs, replaces bool) error {
	k := Key{rec.Partition, rec.Attempt}
	if err := k.check(); err != nil {
		return err
	}
	isRepeated := r.hasOtherExecution(rec) && !replaces
	var parts [2]logPart
	if logs != nil {
		if err := logs.finish(&parts); err != nil {
			return fmt.Errorf("close logs of %s: %w", sheaf.NewExecutionID(r.id, k.Partition, k.Attempt), err)
		}
	}
	files := int64(bytes.Count(rec.Manifest, []byte{'\n'}))
	r.mu.Lock()
	if r.deleted {
		r.mu.Unlock()
		return r.notFound(k)
	}
	if len(r.buf) > maxPending {
		r.mu.Unlock()
		return sheaf.Unavailable.New("too many results are waiting to be written to " + r.dir).WithLimit(sheaf.Size(maxPending).String())
	}
	off := len(r.buf)
	r.buf = appendRecord(r.buf, &rec, &parts[0], &parts[1])
	r.waiting = append(r.waiting, pendingRecord{key: k, off: off, len: len(r.buf) - off, traceLen: len(rec.Trace), files: files, logs: logs,
		complete: parts[0].dropped+parts[1].dropped == 0, replaces: replaces})
	r.buf = append(r.buf, rec.Trace...)
	r.mu.Unlock()

	r.store.mu.Lock()
	defer r.store.mu.Unlock()
	r.store.dirty[r] = struct{}{}
	if err := r.store.usable(); err != nil || !isRepeated {
		return err
	}
	return ErrOtherExecution // the flush skips the record, and releases its logs
}

// ErrOtherExecution means that an attempt has run before. The servers have forgotten that, because a snapshot was restored.
var ErrOtherExecution = errors.New("this node has the record of another execution with the same attempt number")

// hasOtherExecution reports whether the attempt of rec has a durable record of another execution.
func (r *Run) hasOtherExecution(rec Record) bool {
	r.mu.Lock()
	isNew := r.ix != nil && rec.Partition >= r.end // most results need no read
	r.end = max(r.end, rec.Partition+1)
	r.mu.Unlock()
	if isNew {
		return false
	}
	old, err := r.Record(rec.Partition, rec.Attempt)
	return err == nil && !old.SameExecution(rec)
}

func (r *Run) hasPending() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.waiting) > 0 || len(r.batch) > 0 || len(r.unindexed) > 0
}

// takePending moves the waiting records to the batch, after those left by a failed flush. The caller holds
// r.flushing.
func (r *Run) takePending() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.batch) == 0 {
		r.batch, r.waiting = r.waiting, r.batch[:0]
		r.batchBuf, r.buf = r.buf, r.batchBuf[:0]
		return
	}
	base := len(r.batchBuf)
	for _, p := range r.waiting {
		p.off += base
		r.batch = append(r.batch, p)
	}
	r.batchBuf = append(r.batchBuf, r.buf...)
	r.waiting, r.buf = r.waiting[:0], r.buf[:0]
}

// Ack marks results as acknowledged by the servers. The marks are not synced, so a crash may lose some.
func (r *Run) Ack(keys []Key) error {
	keys = slices.Clone(keys)
	slices.SortFunc(keys, func(a, b Key) int { return a.Partition - b.Partition })
	if err := r.lock(false); err != nil {
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return fmt.Errorf("mark answers of run %s: %w", r.id, err)
	}
	defer r.mu.Unlock()
	var older []Key // not the latest of their partition
	err := r.withRepair(func() error {
		older = older[:0]
		return r.updateEntries(len(keys), func(i int) int { return keys[i].Partition }, func(i int, e entry) (entry, bool, error) {
			if e.attempt == keys[i].Attempt {
				e.flags |= flagAcked
				return e, true, nil
			}
			if !e.empty() {
				older = append(older, keys[i])
			}
			return e, false, nil
		})
	})
	if err == nil && len(older) > 0 {
		err = r.ackOlder(older)
	}
	if err != nil {
		return wrapIOError("mark answers of run "+string(r.id), r.dir, err)
	}
	return nil
}

// ackOlder marks earlier records of a partition in the segments themselves. The caller holds r.mu.
func (r *Run) ackOlder(keys []Key) error {
	rd := r.reader()
	defer rd.close()
	for _, k := range keys {
		e, err := r.ix.get(k.Partition)
		if err != nil {
			return err
		}
		err = walkChain(rd, e, k.Partition, func(pos loc, d *decodedRecord, _ recordHeader) (bool, error) {
			if d.rec.Attempt != k.Attempt {
				return true, nil
			}
			return false, r.writeAck(pos)
		})
		if err != nil && !r.noteCorruption(err) {
			return err
		}
	}
	return nil
}

// writeAck overwrites the mark of a record. The caller holds r.mu.
func (r *Run) writeAck(pos loc) error {
	f := (*os.File)(nil)
	if r.seg != nil && r.seg.n == pos.seg {
		f = r.seg.f
	} else {
		var err error
		if f, err = os.OpenFile(segmentName(r.dir, pos.seg), os.O_RDWR, 0); err != nil {
			return err
		}
		defer f.Close()
	}
	_, err := f.WriteAt([]byte{markAcked}, int64(pos.off)+ackByte)
	return err
}

// closeFiles closes the run's files. First it writes the watermark if there are at least markFrom new records.
func (r *Run) closeFiles(markFrom int) error {
	r.traces.close()
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.ix == nil {
		return nil
	}
	var err error
	if r.unsaved >= markFrom && len(r.unindexed) == 0 {
		err = r.saveWatermark()
	}
	if r.seg != nil {
		r.seg.f.Close()
		r.seg = nil
	}
	r.ix.f.Close()
	r.ix = nil
	return err
}

// discard makes the run unusable.
func (r *Run) discard() error {
	err := r.closeFiles(markNever)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.deleted = true
	r.waiting, r.buf, r.batch, r.batchBuf, r.unindexed = nil, nil, nil, nil, nil
	return err
}
