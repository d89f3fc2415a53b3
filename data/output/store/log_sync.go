package store

import (
	"errors"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"
)

// flushEvery is how many bytes of a log are written before they are flushed. At most twice as many wait for the disk:
// then the log's writer waits, rather than the next sync of another file on that disk.
const flushEvery = 8 << 20

// flush waits for the previous flush to finish and starts writing the rest. A temporary store leaves that to the kernel.
func (l *Logs) flush(f *os.File) {
	if l.run.store.disk.IsTemporary() {
		return
	}
	err := unix.SyncFileRange(int(f.Fd()), 0, 0, unix.SYNC_FILE_RANGE_WAIT_BEFORE|unix.SYNC_FILE_RANGE_WRITE)
	if errors.Is(err, unix.EIO) || isNoSpace(err) { // else the file system does not support it, which only costs time
		l.mu.Lock()
		defer l.mu.Unlock()
		l.syncErr = syncError{&fs.PathError{Op: "flush", Path: f.Name(), Err: err}}
	}
}

func (l *Logs) syncLocked() error {
	for i := range l.rings {
		if f := l.rings[i].f; f != nil && l.syncErr == nil {
			if err := l.run.store.disk.Do(func() error { return dataSync(f) }); err != nil {
				l.syncErr = syncError{&fs.PathError{Op: "sync", Path: f.Name(), Err: err}}
			}
		}
	}
	return l.syncErr
}

// syncFiles syncs the files of ended logs.
func (l *Logs) syncFiles() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.syncLocked()
}

// files returns the number of files that the record of these ended logs will refer to.
func (l *Logs) files() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	var n int64
	for i := range l.rings {
		if g := &l.rings[i]; g.f != nil && g.end > InlineLog {
			n++
		}
	}
	return n
}

// Finalize ends the logs and writes them to disk, so that other records in the same sync need not wait for long logs.
// They remain readable meanwhile.
func (l *Logs) Finalize() error {
	l.mu.Lock()
	l.end()
	rings := l.rings // they no longer change
	l.mu.Unlock()
	var parts [2]logPart
	for i := range rings {
		if f := rings[i].f; f != nil {
			l.flush(f)
			l.flush(f) // waits for the first flush
		}
		var err error
		if parts[i], err = rings[i].part(); err != nil {
			return l.wrap(err)
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.parts, l.finalized = parts, true
	return nil
}

// finish ends the logs and describes them for the record.
func (l *Logs) finish(parts *[2]logPart) (err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.end()
	if l.finalized {
		*parts = l.parts
		return nil
	}
	for i := range l.rings {
		if parts[i], err = l.rings[i].part(); err != nil {
			return err
		}
	}
	return nil
}

func (l *Logs) end() {
	l.ended = true
	l.wakeReaders()
}

func (l *Logs) wakeReaders() {
	if l.changed != nil {
		close(l.changed)
		l.changed = nil
	}
}

// release runs once the record is durable. It deletes files whose logs are in the record.
func (l *Logs) release() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.durable = true
	for i := range l.rings {
		if g := &l.rings[i]; g.f != nil && g.end <= InlineLog {
			_ = os.Remove(g.f.Name()) // harmless if it fails
		}
	}
	l.closeIfDone()
}

func (l *Logs) closeIfDone() {
	if !l.durable || l.readers > 0 {
		return
	}
	for i := range l.rings {
		if l.rings[i].f != nil {
			l.rings[i].f.Close()
			l.rings[i].f = nil
		}
	}
}
