package journal

import (
	"bufio"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

const (
	stdoutPrefix = "stdout-"
	// MaxStdoutBytes bounds the stdout that a run keeps. The items whose stdout does not fit run again.
	MaxStdoutBytes = 1 << 30
	// MaxStdoutFileBytes bounds the file, which also has the stdout of held and void successes.
	MaxStdoutFileBytes = 8 * MaxStdoutBytes
	// minGarbageBytes is how much stdout of void successes is not worth copying the rest.
	minGarbageBytes = 16 << 20
)

// StdoutStore keeps the stdout of successes in one file. The journal refers only to bytes that are already written.
type StdoutStore struct {
	file    *os.File
	earlier *os.File // the file of the earlier run; it may be the same as file, or nil
	Limit   int64    // what may still be added
	current extent   // being written
	reader  *bufio.Reader
}

func stdoutPath(dir string, generation int64) string {
	return filepath.Join(dir, stdoutPrefix+strconv.FormatInt(generation, 10))
}

// Open continues the file of the earlier run, or begins a new one if that is mostly garbage. It returns the generation.
func (s *StdoutStore) Open(dir string, h *History, discard, readOnly bool) (generation int64, err error) {
	if h.Exists() {
		s.earlier, _ = os.OpenFile(stdoutPath(dir, h.Generation), os.O_RDWR, 0) // without it, the items that printed run again
	}
	if s.earlier != nil {
		s.current.Offset, err = s.earlier.Seek(0, io.SeekEnd)
		isMostlyGarbage := discard || s.current.Offset >= 2*h.StdoutBytes+minGarbageBytes
		isUsable := err == nil && (s.current.Offset == 0 || !isMostlyGarbage)
		if isUsable || readOnly {
			s.file = s.earlier
			return h.Generation, nil
		}
	}
	s.current.Offset = 0
	if !readOnly {
		s.file, err = os.OpenFile(stdoutPath(dir, h.Generation+1), os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600)
	}
	return h.Generation + 1, err
}

// Reopen continues the file of a generation.
func (s *StdoutStore) Reopen(dir string, generation int64) (err error) {
	if s.file, err = os.OpenFile(stdoutPath(dir, generation), os.O_RDWR|os.O_CREATE, 0o600); err != nil {
		return err
	}
	s.current.Offset, err = s.file.Seek(0, io.SeekEnd)
	return err
}

// RemoveOthers removes the files of other generations.
func (s *StdoutStore) RemoveOthers(dir string) {
	if s.earlier != nil && s.earlier != s.file {
		_ = s.earlier.Close() // only read
	}
	s.earlier = nil
	entries, _ := os.ReadDir(dir) // the next run tries again
	for _, e := range entries {
		path := filepath.Join(dir, e.Name())
		if strings.HasPrefix(e.Name(), stdoutPrefix) && path != s.file.Name() {
			_ = os.Remove(path)
		}
	}
}

// Adopt verifies stdout of the earlier run, and returns where it is from now on.
func (s *StdoutStore) Adopt(e extent) extent {
	if e.Size <= 0 {
		return e
	}
	if s.earlier == nil {
		return extent{Size: -1}
	}
	if s.reader == nil {
		s.reader = bufio.NewReaderSize(nil, bufferBytes)
	}
	s.reader.Reset(struct{ io.Reader }{io.NewSectionReader(s.earlier, e.Offset, e.Size)})
	if s.earlier != s.file {
		copied := s.Add(func(w io.Writer) error {
			_, err := s.reader.WriteTo(w)
			return err
		})
		if copied.Size == e.Size && copied.Sum == e.Sum {
			return copied
		}
		return extent{Size: -1}
	}
	sum := crc32.New(castagnoli)
	if n, _ := s.reader.WriteTo(sum); n != e.Size || uint64(sum.Sum32()) != e.Sum {
		return extent{Size: -1}
	}
	s.Limit -= e.Size
	return e
}

// AdoptHeld is Adopt for a held success, whose stdout must leave the whole limit to the one that replaces it.
func (s *StdoutStore) AdoptHeld(e extent) extent {
	limit := s.Limit
	e = s.Adopt(e)
	s.Limit = limit
	return e
}

// Add keeps what write writes, if it fits.
func (s *StdoutStore) Add(write func(io.Writer) error) extent {
	s.current = extent{Offset: s.current.Offset + s.current.Size}
	if write(s) != nil {
		s.current.Size = 0
		return extent{Size: -1}
	}
	s.Limit -= s.current.Size
	return s.current
}

// Write adds to the current extent.
func (s *StdoutStore) Write(p []byte) (int, error) {
	e := &s.current
	if e.Size+int64(len(p)) > s.Limit {
		return 0, io.ErrShortWrite
	}
	n, err := s.file.WriteAt(p, e.Offset+e.Size)
	e.Size, e.Sum = e.Size+int64(n), uint64(crc32.Update(uint32(e.Sum), castagnoli, p[:n]))
	return n, err
}

// Read returns a part of the file.
func (s *StdoutStore) Read(offset, size int64) io.Reader {
	return io.NewSectionReader(s.file, offset, size)
}

// Close closes the files.
func (s *StdoutStore) Close() {
	if s.earlier != nil && s.earlier != s.file {
		_ = s.earlier.Close() // only read
	}
	if s.file != nil {
		_ = s.file.Close() // the checksums notice what was lost
	}
}
