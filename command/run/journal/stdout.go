package journal

import (
	"bufio"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"sort"
	"strconv"
	"strings"
)

const (
	stdoutPrefix = "stdout-"
	// maxStdoutBytes bounds the stdout that a run keeps. The items whose stdout does not fit run again.
	maxStdoutBytes = 1 << 30
	// minGarbageBytes is how much stdout of void successes is not worth copying the rest.
	minGarbageBytes = 16 << 20
)

// stdoutStore keeps the stdout of successes in one file. The journal refers only to bytes that are already written.
type stdoutStore struct {
	file    *os.File
	earlier *os.File // the file of the earlier run; it may be the same as file, or nil
	limit   int64    // what may still be added
	current extent   // being written
	replays []replay // by item
	reader  *bufio.Reader
}

// replay is stdout of an earlier run, which is printed in the place of an item.
type replay struct {
	item         int
	offset, size int64
}

func stdoutPath(dir string, generation int64) string {
	return filepath.Join(dir, stdoutPrefix+strconv.FormatInt(generation, 10))
}

// open continues the file of the earlier run, or begins a new one if that is mostly garbage. It returns the generation.
func (s *stdoutStore) open(dir string, h *history, discard, readOnly bool) (generation int64, err error) {
	if h.file != nil {
		s.earlier, _ = os.OpenFile(stdoutPath(dir, h.Generation), os.O_RDWR, 0) // without it, the items that printed run again
	}
	if s.earlier != nil {
		s.current.Offset, err = s.earlier.Seek(0, io.SeekEnd)
		if readOnly || err == nil && (s.current.Offset == 0 || !discard && s.current.Offset < 2*h.stdoutBytes+minGarbageBytes) {
			s.file = s.earlier
			return h.Generation, nil
		}
	}
	if s.current.Offset = 0; !readOnly {
		s.file, err = os.OpenFile(stdoutPath(dir, h.Generation+1), os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600)
	}
	return h.Generation + 1, err
}

// removeOthers removes the files of other generations.
func (s *stdoutStore) removeOthers(dir string) {
	if s.earlier != nil && s.earlier != s.file {
		_ = s.earlier.Close() // only read
	}
	s.earlier = nil
	entries, _ := os.ReadDir(dir) // the next run tries again
	for _, e := range entries {
		if path := filepath.Join(dir, e.Name()); strings.HasPrefix(e.Name(), stdoutPrefix) && path != s.file.Name() {
			_ = os.Remove(path)
		}
	}
}

// adopt verifies stdout of the earlier run, and returns where it is from now on.
func (s *stdoutStore) adopt(e extent) extent {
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
		_, _ = s.reader.WriteTo(s) // the comparison notices an error
		if copied := s.finish(); copied.Size == e.Size && copied.Sum == e.Sum {
			return copied
		}
		return extent{Size: -1}
	}
	sum := crc32.New(castagnoli)
	if n, _ := s.reader.WriteTo(sum); n != e.Size || uint64(sum.Sum32()) != e.Sum {
		return extent{Size: -1}
	}
	s.limit -= e.Size
	return e
}

// Write adds to the current extent. It never fails: stdout that cannot be kept is marked as such.
func (s *stdoutStore) Write(p []byte) (int, error) {
	e := &s.current
	if e.Size < 0 || len(p) == 0 {
		return len(p), nil
	}
	if s.file == nil || e.Size+int64(len(p)) > s.limit {
		e.Size = -1
	} else if _, err := s.file.WriteAt(p, e.Offset+e.Size); err != nil {
		e.Size = -1
	} else {
		e.Size, e.Sum = e.Size+int64(len(p)), uint64(crc32.Update(uint32(e.Sum), castagnoli, p))
	}
	return len(p), nil
}

// finish returns the current extent and begins the next.
func (s *stdoutStore) finish() extent {
	e := s.current
	s.current, s.limit = extent{Offset: e.Offset + max(e.Size, 0)}, s.limit-max(e.Size, 0)
	return e
}

func (s *stdoutStore) close() {
	if s.earlier != nil && s.earlier != s.file {
		_ = s.earlier.Close() // only read
	}
	if s.file != nil {
		_ = s.file.Close() // the checksums notice what was lost
	}
}

// Stdout returns the writer for the stdout of the success that is recorded next. It never fails.
func (j *Journal) Stdout() io.Writer { return &j.stdout }

// Replay returns the stdout that the finished items of a partition printed in earlier runs, or nil if there is none.
func (j *Journal) Replay(partition int) io.Reader {
	first, end := j.plan.Range(partition)
	replays := j.stdout.replays
	var parts []io.Reader
	for i := sort.Search(len(replays), func(i int) bool { return replays[i].item >= first }); i < len(replays) &&
		replays[i].item < end; i++ {
		parts = append(parts, io.NewSectionReader(j.stdout.file, replays[i].offset, replays[i].size))
	}
	switch len(parts) {
	case 0:
		return nil
	case 1:
		return parts[0]
	}
	return io.MultiReader(parts...)
}
