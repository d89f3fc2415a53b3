package store

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"os"
	"path/filepath"

	"github.com/sheaf-run/agent/data/rmtree"
)

// The outputs that a run's command has put into place move to placedDir, from where they may be deleted. placedIndex has the attempt of
// each of them, in four bytes at the position of its partition, and placedAtName says where they went.
const (
	placedDir    = "placed"
	placedIndex  = "placed.index"
	placedAtName = "placed.at"
)

// MarkPlaced records that the files of attempts are at some destination, and may be deleted here.
func (r *Run) MarkPlaced(keys []Key, destination string) error {
	if known, _ := os.ReadFile(filepath.Join(r.dir, placedAtName)); string(known) != destination { // it is missing at first
		if err := r.writeFile(placedAtName, []byte(destination)); err != nil {
			return err
		}
	}
	index, err := os.OpenFile(filepath.Join(r.dir, placedIndex), os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	defer index.Close()
	if err := os.MkdirAll(filepath.Join(r.dir, placedDir), 0o755); err != nil {
		return err
	}
	defer r.store.placings.Add(1)
	for _, k := range keys {
		if err := k.check(); err != nil {
			return err
		}
		// If a crash loses the entry, the output counts as lost, as any other whose files are gone.
		if _, err := index.WriteAt(binary.LittleEndian.AppendUint32(nil, k.Attempt), 4*int64(k.Partition)); err != nil {
			return err
		}
		if err := os.Rename(r.attemptDir("out", k), r.attemptDir(placedDir, k)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// PlacedAt returns the destination of MarkPlaced for an attempt, or "".
func (r *Run) PlacedAt(k Key) string {
	index, err := os.Open(filepath.Join(r.dir, placedIndex))
	if err != nil {
		return ""
	}
	defer index.Close()
	var entry [4]byte
	if _, err := index.ReadAt(entry[:], 4*int64(k.Partition)); err != nil || binary.LittleEndian.Uint32(entry[:]) != k.Attempt {
		return ""
	}
	destination, _ := os.ReadFile(filepath.Join(r.dir, placedAtName)) // it is written first
	return string(destination)
}

// DropPlaced deletes the files of an attempt if they are marked as placed.
func (r *Run) DropPlaced(k Key) error { return rmtree.Tree(r.attemptDir(placedDir, k)) }

// PlacedBytes measures the files that are marked as placed, until it has found enough.
func (s *Store) PlacedBytes(ctx context.Context, enough int64) (found int64) {
	for dir := range s.placedDirs(ctx) {
		if found += treeBytes(dir); found >= enough {
			break
		}
	}
	return found
}

// DropPlaced deletes files that are marked as placed, until it has freed some bytes.
func (s *Store) DropPlaced(ctx context.Context, bytes int64) (freed int64, err error) {
	for dir := range s.placedDirs(ctx) {
		size := treeBytes(dir)
		if err := rmtree.Tree(dir); err != nil {
			return freed, fmt.Errorf("delete an output that its command has placed: %w", err)
		}
		if freed += size; freed >= bytes {
			break
		}
	}
	return freed, nil
}

// placedDirs yields the directory of each placed attempt. After a pass that has found none, it lists nothing until there is one again.
func (s *Store) placedDirs(ctx context.Context) iter.Seq[string] {
	return func(yield func(string) bool) {
		placings, isEmpty := s.placings.Load()+1, true
		if s.emptyAfter.Load() == placings {
			return
		}
		ids, _ := s.Runs() // then there is nothing to free
		for _, id := range ids {
			dir, err := os.Open(filepath.Join(s.path("runs"), string(id), placedDir))
			if err != nil {
				continue // most runs have none
			}
			more := eachName(dir, func(name string) bool {
				isEmpty = false
				return ctx.Err() == nil && yield(filepath.Join(dir.Name(), name))
			})
			if dir.Close(); !more {
				return
			}
		}
		if isEmpty {
			s.emptyAfter.Store(placings)
		}
	}
}

// eachName visits the entries of a directory, and reports whether visit has always returned true.
func eachName(dir *os.File, visit func(name string) bool) bool {
	for {
		names, err := dir.Readdirnames(256)
		for _, name := range names {
			if !visit(name) {
				return false
			}
		}
		if err != nil {
			return true
		}
	}
}

// treeBytes returns the size of what it can read below a directory.
func treeBytes(dir string) (sum int64) {
	_ = filepath.WalkDir(dir, func(_ string, e fs.DirEntry, err error) error {
		if err != nil {
			return nil //nolint:nilerr // another goroutine may be deleting it
		}
		if info, err := e.Info(); err == nil {
			sum += info.Size()
		}
		return nil
	})
	return sum
}
