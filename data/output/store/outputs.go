package store

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/data/output"
	"github.com/sheaf-run/agent/data/rmtree"
	"github.com/sheaf-run/agent/sheaf"
)

// OutputDirs creates an empty directory for each output of an attempt. It deletes files from an earlier, unrecorded
// start of the same attempt. All users can write to the directories, since the task may run as any user; the run's
// directory above them is private.
func (r *Run) OutputDirs(k Key, outputs []string) ([]output.Dir, error) {
	if err := k.check(); err != nil {
		return nil, err
	}
	step := "create output directories of " + string(sheaf.NewExecutionID(r.id, k.Partition, k.Attempt))
	r.mu.Lock()
	err := r.makeDir()
	r.mu.Unlock()
	if err != nil {
		return nil, wrapIOError(step, r.dir, err)
	}
	base := r.attemptDir("out", k)
	err = os.Mkdir(base, 0o755)
	if errors.Is(err, fs.ErrNotExist) {
		err = os.Mkdir(filepath.Dir(base), 0o755)
		if err == nil || errors.Is(err, fs.ErrExist) {
			err = os.Mkdir(base, 0o755)
		}
	}
	if errors.Is(err, fs.ErrExist) {
		if err = rmtree.Tree(base); err == nil {
			err = os.Mkdir(base, 0o755)
		}
	}
	if err != nil {
		return nil, wrapIOError(step, r.dir, err)
	}
	dirs := make([]output.Dir, 0, len(outputs))
	for _, name := range outputs {
		if err := sheaf.CheckName("output", name); err != nil {
			return nil, err
		}
		d := output.Dir{Name: name, Host: filepath.Join(base, name)}
		if err := os.Mkdir(d.Host, 0o777); err != nil {
			return nil, wrapIOError(step, r.dir, err)
		}
		if err := os.Chmod(d.Host, 0o777); err != nil { // regardless of the umask
			return nil, wrapIOError(step, r.dir, err)
		}
		dirs = append(dirs, d)
	}
	return dirs, nil
}

// DeleteOutput deletes the output files of a superseded or canceled attempt; its record and logs stay. Missing files
// are not an error.
func (r *Run) DeleteOutput(k Key) error {
	if err := errors.Join(rmtree.Tree(r.attemptDir("out", k)), r.deleteFailed(k)); err != nil {
		return fmt.Errorf("delete output of %s: %w", sheaf.NewExecutionID(r.id, k.Partition, k.Attempt), err)
	}
	return nil
}

// Orphans calls fn for each attempt that has output files here but no record. This includes running attempts.
func (r *Run) Orphans(fn func(Key) error) error {
	d, err := os.Open(filepath.Join(r.dir, "out"))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("list outputs of run %s: %w", r.id, err)
	}
	defer d.Close()
	rd := r.reader()
	defer rd.close()
	for {
		names, err := d.Readdirnames(1024)
		for _, name := range names {
			k, ok := parseKey(name)
			if !ok {
				continue
			}
			e, err := r.entry(k.Partition)
			if err == nil {
				err = r.find(rd, e, k, func(*decodedRecord) {})
			}
			if err == nil {
				continue
			}
			if sheaf.ClassOf(err) != sheaf.NotFound && !r.noteCorruption(err) {
				return err
			}
			if err := fn(k); err != nil {
				return err
			}
		}
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("list outputs of run %s: %w", r.id, err)
		}
	}
}

func parseKey(name string) (Key, bool) {
	p, a, ok := strings.Cut(name, ".")
	partition, err1 := strconv.Atoi(p)
	attempt, err2 := strconv.ParseUint(a, 10, 32)
	k := Key{partition, uint32(attempt)}
	return k, ok && err1 == nil && err2 == nil && k.check() == nil
}

// OpenWithSize opens a file of an output, also of a failed attempt if that is kept, and returns its size. It follows links
// inside the output, but never opens a file outside it.
func (r *Run) OpenWithSize(k Key, outputName, path string) (*os.File, int64, error) {
	if err := k.check(); err != nil {
		return nil, 0, err
	}
	if err := sheaf.CheckName("output", outputName); err != nil {
		return nil, 0, err
	}
	if err := output.CheckPath(path); err != nil {
		return nil, 0, err
	}
	// The root is above the output's directory, since a task that runs as root can replace that directory by a link.
	open := func(kind string) (*os.File, error) {
		root, err := os.OpenRoot(r.attemptDir(kind, k))
		if err != nil {
			return nil, err
		}
		defer func() { _ = root.Close() }()
		return root.OpenFile(outputName+"/"+path, os.O_RDONLY|unix.O_NONBLOCK, 0)
	}
	f, err := open("out")
	for _, kind := range []string{placedDir, failedDir} {
		if errors.Is(err, fs.ErrNotExist) {
			f, err = open(kind)
		}
	}
	if err != nil {
		return nil, 0, r.openError(k, outputName, path, err)
	}
	st, err := f.Stat()
	if err == nil && !st.Mode().IsRegular() {
		err = sheaf.Invalid.Errorf("%q of output %q is not a file", output.Clip(path), outputName)
	}
	if err != nil {
		_ = f.Close()
		return nil, 0, err
	}
	return f, st.Size(), nil
}

func (r *Run) openError(k Key, outputName, path string, err error) error {
	if destination := r.PlacedAt(k); destination != "" && errors.Is(err, fs.ErrNotExist) && !exists(r.attemptDir(placedDir, k)) {
		return sheaf.Conflict.Errorf("the output of partition %d went to %s, and its node has deleted its copy", k.Partition, destination).
			WithHint("read it there") // not NotFound: it is not computed again
	}
	class := sheaf.Invalid // it leads outside, or through a file
	if errors.Is(err, fs.ErrNotExist) {
		class = sheaf.NotFound
	}
	var errno unix.Errno
	if class == sheaf.Invalid && errors.As(err, &errno) && errno != unix.ENOTDIR && errno != unix.ELOOP {
		class = sheaf.Internal
	}
	id := sheaf.NewExecutionID(r.id, k.Partition, k.Attempt)
	return class.Errorf("open %q of output %q of %s", output.Clip(path), outputName, id).WithCause(err)
}
