package store

import (
	"bufio"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"

	"github.com/sheaf-run/agent/data/rmtree"
	"github.com/sheaf-run/agent/sheaf"
)

func (r *Run) mergedName(attempt uint32) string {
	return filepath.Join(r.dir, "merged", strconv.FormatUint(uint64(attempt), 10))
}

// CreateMerged creates the merged manifest of a merge attempt. It becomes durable and readable when Commit returns
// nil. Close without Commit deletes it.
func (r *Run) CreateMerged(attempt uint32) (*MergedWriter, error) {
	r.mu.Lock()
	err := r.makeDir()
	r.mu.Unlock()
	name := r.mergedName(attempt)
	if err == nil {
		err = os.Mkdir(filepath.Dir(name), 0o700)
		if errors.Is(err, fs.ErrExist) {
			err = nil
		}
	}
	var f *os.File
	if err == nil {
		f, err = os.OpenFile(name+".new", os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600)
	}
	if err != nil {
		return nil, wrapIOError("write merged manifest of run "+string(r.id), r.dir, err)
	}
	return &MergedWriter{run: r, f: f, buf: bufio.NewWriterSize(f, 256<<10), name: name}, nil
}

// MergedWriter writes a merged manifest.
type MergedWriter struct {
	run  *Run
	f    *os.File
	buf  *bufio.Writer
	name string
}

// Write appends to the manifest.
func (w *MergedWriter) Write(b []byte) (int, error) {
	n, err := w.buf.Write(b)
	if err != nil {
		err = w.wrap(err)
	}
	return n, err
}

// Commit makes the manifest durable and readable.
func (w *MergedWriter) Commit() error {
	err := w.buf.Flush()
	if err == nil {
		err = w.run.store.disk.Do(w.f.Sync)
	}
	if err == nil {
		err = os.Rename(w.f.Name(), w.name)
	}
	for _, d := range []string{filepath.Dir(w.name), w.run.dir, filepath.Dir(w.run.dir)} {
		if err == nil {
			err = w.run.store.disk.SyncDir(d)
		}
	}
	if err != nil {
		return w.wrap(err)
	}
	return nil
}

func (w *MergedWriter) wrap(err error) error {
	return wrapIOError("write merged manifest of run "+string(w.run.id), w.run.dir, err)
}

// Close closes the file, and deletes it unless it was committed.
func (w *MergedWriter) Close() error {
	err := os.Remove(w.f.Name())
	if errors.Is(err, fs.ErrNotExist) {
		err = nil // already committed
	}
	return errors.Join(w.f.Close(), err)
}

// OpenMerged opens a merged manifest that was committed here.
func (r *Run) OpenMerged(attempt uint32) (*os.File, error) {
	f, err := os.Open(r.mergedName(attempt))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, sheaf.NotFound.Errorf("the merged manifest of attempt %d of run %s is not here", attempt, r.id)
	}
	return f, err
}

// HasMerged reports whether the merged manifest of an attempt is here, with this sha256.
func (r *Run) HasMerged(attempt uint32, digest [32]byte) bool {
	f, err := r.OpenMerged(attempt)
	if err != nil {
		return false
	}
	defer f.Close()
	sum := sha256.New()
	_, err = io.Copy(sum, f)
	return err == nil && [32]byte(sum.Sum(nil)) == digest
}

// DeleteMerged deletes the merged manifest of an attempt, if it is here.
func (r *Run) DeleteMerged(attempt uint32) error { return rmtree.Tree(r.mergedName(attempt)) }

// ReuseMerged reuses the merged manifest of another attempt, of this or another run, which must be in this store. It
// links the file instead of copying it. The manifest is durable and readable when ReuseMerged returns nil. digest must
// be the sha256 of its content.
func (r *Run) ReuseMerged(attempt uint32, from *Run, fromAttempt uint32, digest [32]byte) error {
	f, err := from.OpenMerged(fromAttempt)
	if err != nil {
		return err
	}
	defer f.Close()
	sum := sha256.New()
	if _, err := io.CopyBuffer(struct{ io.Writer }{sum}, struct{ io.Reader }{f}, make([]byte, 256<<10)); err != nil {
		return fmt.Errorf("read merged manifest of run %s: %w", from.id, err)
	}
	if got := [32]byte(sum.Sum(nil)); got != digest {
		return sheaf.Conflict.Errorf("the merged manifest of attempt %d of run %s has the digest %x, not %x",
			fromAttempt, from.id, got, digest)
	}
	// This creates the directories and replaces a file left by an earlier attempt.
	w, err := r.CreateMerged(attempt)
	if err != nil {
		return err
	}
	defer func() { _ = w.Close() }() // has no effect after Commit
	if err := os.Remove(w.f.Name()); err != nil {
		return w.wrap(err)
	}
	if err := os.Link(from.mergedName(fromAttempt), w.f.Name()); err != nil {
		return w.wrap(err)
	}
	return w.Commit()
}
