package cache

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"sync"
)

// spillThreshold is the size in bytes up to which a file stays in memory until it is complete. Making files is what limits
// the rate of small ones: this way, each changes the directory once.
const spillThreshold = 64 << 10

var spillPool = sync.Pool{New: func() any { return new([spillThreshold]byte) }}

// spillFile is a file that is created once it gets large, or is complete.
type spillFile struct {
	path   string
	buffer *[spillThreshold]byte
	n      int      // bytes in buffer
	file   *os.File // nil until it is created
}

func newSpillFile(path string) *spillFile {
	return &spillFile{path: path, buffer: spillPool.Get().(*[spillThreshold]byte)}
}

// free returns the buffer to its pool.
func (s *spillFile) free() { spillPool.Put(s.buffer) }

func (s *spillFile) Write(p []byte) (int, error) {
	if s.file == nil {
		if s.n+len(p) <= len(s.buffer) {
			s.n += copy(s.buffer[s.n:], p)
			return len(p), nil
		}
		if err := s.create(); err != nil {
			return 0, err
		}
	}
	return s.file.Write(p)
}

// create creates the file with the bytes in memory, unless it exists.
func (s *spillFile) create() (err error) {
	if s.file != nil {
		return nil
	}
	if s.file, err = os.OpenFile(s.path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600); err == nil {
		_, err = s.file.Write(s.buffer[:s.n])
	}
	if err != nil {
		return fmt.Errorf("write to the cache: %w", err)
	}
	return nil
}

// finish creates the file if it is not there yet, and closes it.
func (s *spillFile) finish(mode os.FileMode) error {
	if err := s.create(); err != nil {
		return err
	}
	return errors.Join(s.file.Chmod(mode), s.file.Close())
}

// remove deletes the file if it was created.
func (s *spillFile) remove() error {
	if s.file == nil {
		return nil
	}
	if err := s.file.Close(); err != nil && !errors.Is(err, fs.ErrClosed) {
		return errors.Join(err, os.Remove(s.path))
	}
	return os.Remove(s.path)
}
