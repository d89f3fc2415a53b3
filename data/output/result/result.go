// Package result writes the result folder of a run:
//
//	outputs/<name>/…                             the merged output
//	stdout  stderr                               of all partitions, in partition order
//	partitions/<index>/{stdout,stderr,exit_code}
//	partitions.jsonl                             instead, if the layout is flat
//	manifest.json                                every file: size, sha256, partition, attempt
//
// Each output file gets its final name only after its digest was verified. manifest.json is written last, so its
// presence means that the result is complete. Writing to the same folder again resumes an interrupted download, even
// within a file: files with the right digest are not fetched again, and files of an earlier result that are not in
// this one are removed. Names come from tasks and are untrusted: nothing is written outside the folder. Links are
// created last, and only if they stay within their output. A file that the file system cannot store under its path gets
// another name; see naming.
package result

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"os"
	"sync"
	"sync/atomic"

	"github.com/sheaf-run/agent/sheaf"
)

// Partition has the data of one partition other than its outputs.
type Partition struct {
	Index    int
	Attempt  uint32
	ExitCode int       // -1 if there is none
	Stdout   io.Reader // nil is empty; read to its end before Stderr is read and the next partition is requested
	Stderr   io.Reader
	Missing  [2]int64 // bytes missing from stdout and stderr because they exceeded the limit
}

// Source provides a result.
type Source struct {
	Run sheaf.RunID
	// Manifest is the merged manifest, JSON lines of sheaf.File in any order. SHA256 is its hex digest, or "" to skip
	// the check (for a partial result).
	Manifest io.Reader
	SHA256   string
	// Fetch opens a part of a file at an offset; f has no parts. It is called concurrently by up to
	// Workers goroutines and 16 more for small parts, and again to resume a broken transfer.
	Fetch func(ctx context.Context, f sheaf.File, p sheaf.Part, offset int64) (io.ReadCloser, error)
	// Local, if not nil, opens the file that a part comes from, if it is on this machine and nobody needs it after Write.
	// Write moves such a file into the folder where it can, and fetches it otherwise.
	Local func(f sheaf.File, p sheaf.Part) (*os.File, error)
	// Partitions are in ascending order of index; nil means none.
	Partitions iter.Seq2[Partition, error]
	// Flat, if not nil, says which outputs have a folder for each partition in the manifest. Write then puts the
	// partition's number into the names of their files, and writes one file about all partitions.
	Flat func(output string) bool
	// Progress, if not nil, is called for each completed file. Calls do not overlap.
	Progress func(Summary)
}

// Summary describes the result of Write.
type Summary struct {
	Files   int64 // of the outputs
	Bytes   int64
	Kept    int64 // files that already existed
	Fetched int64 // bytes fetched

	Renamed  int64 // files that have another name than in the result
	Unlinked int64 // links to directories, or to nothing, that the file system or the user's rights do not allow
}

// Workers is the number of files fetched concurrently: enough to hide a round trip.
const Workers = 8

const (
	// partial is the directory for incomplete files.
	partial = ".partial"
	// spoolName is a temporary copy of the merged manifest, which may be too large for memory.
	spoolName = partial + "/result"
)

// Write writes the result to the folder dir and creates it if needed. The error has class Conflict if content does
// not match its digest, and Unavailable if the disk is full. Complete data stays for the next attempt.
func Write(ctx context.Context, dir string, src Source) (Summary, error) {
	return writeBy(ctx, dir, src, nil)
}

// writeBy writes a result by the rules of a file system; nil finds them out.
func writeBy(ctx context.Context, dir string, src Source, is *rules) (Summary, error) {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return Summary{}, noRoom(dir, err)
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return Summary{}, err
	}
	defer func() { _ = root.Close() }()
	w := &writer{src: src, root: root, early: make(chan struct{}, early), dirs: map[string]bool{}}
	if err := w.write(ctx, is); err != nil {
		return w.sum, noRoom(dir, err)
	}
	return w.sum, nil
}

// writer writes one folder.
type writer struct {
	src  Source
	root *os.Root
	list *list
	sum  Summary

	names   *naming
	partial *directory // for incomplete files
	spool   *os.File   // the verified merged manifest
	spooled int64      // its size

	needsNames atomic.Bool // the file system has no files without a name

	early chan struct{} // has an element for each transfer that is not needed yet

	mu   sync.Mutex
	dirs map[string]bool // existing directories
}

func (w *writer) write(ctx context.Context, is *rules) error {
	if err := w.root.MkdirAll(partial, 0o755); err != nil {
		return err
	}
	var err error
	if w.partial, err = openDirectory(w.root, partial); err != nil {
		return err
	}
	defer w.partial.close()
	if is == nil {
		found, err := w.ruling()
		if err != nil {
			return err
		}
		is = &found
	}
	w.names = newNaming(*is)
	old, err := openPrevious(w.root)
	if err != nil {
		return err
	}
	defer old.close()
	if err := w.takeManifest(); err != nil {
		return err
	}
	defer func() { _ = w.spool.Close() }()
	if w.list, err = newList(w.root, w.src.Run); err != nil {
		return err
	}
	defer func() { _ = w.list.f.Close() }()
	if err := w.outputs(ctx); err != nil {
		return err
	}
	if err := w.partitions(ctx); err != nil {
		return err
	}
	if err := errors.Join(w.list.finish(), w.list.f.Close(), w.spool.Close()); err != nil {
		return err
	}
	if err := old.removeStale(w.list); err != nil {
		return err
	}
	if err := w.root.Rename(listTemp, listName); err != nil {
		return err
	}
	w.partial.close() // Windows does not remove open directories
	return w.root.RemoveAll(partial)
}

// takeManifest copies the merged manifest to a file and verifies its digest.
func (w *writer) takeManifest() error {
	if err := w.root.Remove(spoolName); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	f, err := w.root.OpenFile(spoolName, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	w.spool = f
	if err := w.root.Remove(spoolName); err != nil {
		return errors.Join(err, f.Close())
	}
	sum := sha256.New()
	w.spooled, err = io.CopyBuffer(struct{ io.Writer }{io.MultiWriter(f, sum)}, struct{ io.Reader }{w.src.Manifest}, make([]byte, 256<<10))
	if err != nil {
		return errors.Join(fmt.Errorf("read merged manifest: %w", err), f.Close())
	}
	if got := hex.EncodeToString(sum.Sum(nil)); w.src.SHA256 != "" && got != w.src.SHA256 {
		err := &sheaf.Error{Class: sheaf.Conflict, Msg: fmt.Sprintf("the merged manifest has the digest %s, the run's result %s", got, w.src.SHA256)}
		return errors.Join(err, f.Close())
	}
	return nil
}

// makeDir creates a directory in the folder, and its parents.
func (w *writer) makeDir(dir string) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.dirs[dir] {
		return nil
	}
	for i := 0; i <= len(dir); i++ {
		if i < len(dir) && dir[i] != '/' || w.dirs[dir[:i]] {
			continue
		}
		if err := ownDir(w.root, dir[:i]); err != nil {
			return err
		}
		w.dirs[dir[:i]] = true
	}
	return nil
}

// ownDir creates a directory unless it exists. It removes a link or file of an earlier result in its place, so that
// nothing is written through a link.
func ownDir(root *os.Root, name string) error {
	unmade := root.Mkdir(name, 0o755)
	if unmade == nil {
		return nil
	}
	st, err := root.Lstat(name)
	switch {
	case err != nil:
		return unmade
	case st.IsDir():
		return nil
	}
	if err := root.Remove(name); err != nil {
		return err
	}
	return root.Mkdir(name, 0o755)
}

func noRoom(dir string, err error) error {
	if errors.Is(err, errFull) || errors.Is(err, errQuota) {
		return &sheaf.Error{Class: sheaf.Unavailable, Msg: "no room in " + dir, Err: err, Hint: "free space there and write the result again; complete files are kept"}
	}
	return err
}
