package portable

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/sheaf-run/agent/data/bucket"
	"github.com/sheaf-run/agent/internal/durable"
	"github.com/sheaf-run/agent/internal/filelock"
	"github.com/sheaf-run/agent/resume/statedir"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/workdir"
)

// store is where one record is kept.
type store interface {
	// label names the record for the user.
	label() string
	// read calls f with the record, once for each attempt. It returns fs.ErrNotExist if there is none.
	read(ctx context.Context, f func(io.Reader) error) error
	// replace replaces the record atomically.
	replace(ctx context.Context, write func(io.Writer) error) error
	close()
}

// dirStore is a file in a directory. The names of its other files begin with the reserved prefix, so they do not travel with -via.
type dirStore struct {
	dir, name string
	lock      *filelock.Claim // nil if it is only read
	created   []string        // the directories that it has created, the deepest first
}

// open creates the directory, and locks the record.
func (s *dirStore) open() (err error) {
	for dir := s.dir; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if _, err := os.Lstat(dir); errors.Is(err, fs.ErrNotExist) {
			s.created = append(s.created, dir)
		}
	}
	if err = s.createDir(); err == nil {
		s.lock, err = statedir.Lock(s.path(workdir.LockPrefix))
	}
	if e, ok := errors.AsType[*sheaf.Error](err); ok && errors.Is(err, statedir.ErrLocked) {
		return sheaf.Conflict.Errorf("this command is already running with the state file %q", s.label()).WithHint(e.Hint)
	}
	return err
}

// createDir gives a new directory the mode of its parent: whoever may write the outputs must be able to record them.
func (s *dirStore) createDir() error {
	if err := os.MkdirAll(s.dir, 0o777); err != nil || len(s.created) == 0 {
		return err
	}
	if parent, err := os.Stat(s.dir + "/.."); err == nil {
		_ = os.Chmod(s.dir, parent.Mode()) // some file systems have no modes
	}
	return nil
}

// markBinary keeps Git from merging records, and from converting their line ends.
func (s *dirStore) markBinary() {
	_ = writeNew(s.dir+"/.gitattributes", 0o666, func(w io.Writer) error { // mostly it exists
		_, err := io.WriteString(w, "* binary\n")
		return err
	})
}

func (s *dirStore) path(prefix string) string { return s.dir + "/" + prefix + s.name }

func (s *dirStore) label() string { return s.path("") }

func (s *dirStore) read(_ context.Context, f func(io.Reader) error) error {
	if info, err := os.Stat(s.label()); err == nil && !info.Mode().IsRegular() { // a FIFO would block
		return errInvalid
	} else if err == nil && info.Size() > maxRecordBytes {
		return fmt.Errorf("it exceeds the limit of %d GiB", maxRecordBytes>>30)
	}
	file, err := os.Open(s.label())
	if err != nil {
		return err
	}
	defer file.Close()
	return f(file)
}

func (s *dirStore) replace(_ context.Context, write func(io.Writer) error) error {
	s.markBinary()
	part := s.path(workdir.ReservedPrefix + "new-")
	_ = os.Remove(part) // a killed run may have left it
	err := writeNew(part, 0o666, write)
	if err == nil {
		err = durable.Rename(part, s.label())
	}
	if err != nil {
		_ = os.Remove(part)
	}
	return err
}

func writeNew(path string, mode fs.FileMode, write func(io.Writer) error) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
	if err != nil {
		return err
	}
	if err = write(f); err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}

func (s *dirStore) close() {
	if s.lock != nil {
		_ = os.Remove(s.lock.Name()) // Windows cannot remove an open file; it is empty
		_ = s.lock.Close()           // nothing was written
	}
	for _, dir := range s.created {
		_ = os.Remove(dir) // unless it has files
	}
}

// bucketStore is an object.
type bucketStore struct {
	prefix *bucket.Prefix
	name   string
	spool  string // a file of the private state
}

func (s *bucketStore) label() string { return s.prefix.URL(s.name) }

func (s *bucketStore) read(ctx context.Context, f func(io.Reader) error) error {
	_, err := s.prefix.Read(ctx, s.name, f)
	if err != nil && sheaf.ClassOf(err) == sheaf.NotFound {
		return fmt.Errorf("%w: %w", fs.ErrNotExist, err)
	}
	return err
}

func (s *bucketStore) replace(ctx context.Context, write func(io.Writer) error) error {
	_ = os.Remove(s.spool) // a killed run may have left it
	defer os.Remove(s.spool)
	if err := writeNew(s.spool, 0o600, write); err != nil {
		return err
	}
	info, err := os.Stat(s.spool)
	if err != nil {
		return err
	}
	open := func() (io.ReadCloser, error) { return os.Open(s.spool) }
	_, err = s.prefix.Put(ctx, bucket.Object{Name: s.name, Size: info.Size(), Open: open})
	return err
}

func (*bucketStore) close() {}
