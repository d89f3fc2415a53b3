package journal

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// File is a file of a state, on its way to another machine.
type File struct {
	Name     string
	Size     int64
	Modified time.Time
	Content  io.Reader
}

// Export passes the journal in a directory and its stdout to add. A run may be appending to both.
func Export(dir string, add func(File) error) error {
	f, err := os.Open(filepath.Join(dir, FileName))
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	var generation int64
	var extents []extent
	size, err := readEntries(f, info.Size(), func(e Entry) {
		if h, ok := e.(*Header); ok {
			generation = h.Generation
		} else if s, ok := e.(*TaskRecord); ok && s.Stdout.Size > 0 {
			extents = append(extents, s.Stdout)
		}
	})
	if err == nil {
		err = add(File{FileName, size, info.ModTime(), io.NewSectionReader(f, 0, size)})
	}
	if err != nil {
		return err
	}
	stdout, err := os.Open(stdoutPath(dir, generation))
	if err != nil {
		return err
	}
	defer stdout.Close()
	slices.SortFunc(extents, func(a, b extent) int { return cmp.Compare(a.Offset, b.Offset) })
	content, end := readExtents(stdout, extents)
	return add(File{filepath.Base(stdout.Name()), end, info.ModTime(), content})
}

// readExtents returns a file up to the end of some sorted extents, with zeros for the stdout of tasks that no longer count.
func readExtents(f io.ReaderAt, extents []extent) (_ io.Reader, end int64) {
	var parts []io.Reader
	for i := 0; i < len(extents); {
		start := max(extents[i].Offset, end)
		parts = append(parts, io.LimitReader(zeros{}, start-end))
		for end = start; i < len(extents) && extents[i].Offset <= end; i++ {
			end = max(end, extents[i].Offset+extents[i].Size)
		}
		parts = append(parts, io.NewSectionReader(f, start, end-start))
	}
	return io.MultiReader(parts...), end
}

type zeros struct{}

func (zeros) Read(p []byte) (int, error) {
	clear(p)
	return len(p), nil
}

// OpenStdout opens the file with the stdout of the history in a directory.
func (h *History) OpenStdout(dir string) (*os.File, error) {
	return os.Open(stdoutPath(dir, h.Generation))
}

// IsStdoutName reports whether a name is that of such a file.
func IsStdoutName(name string) bool {
	number, found := strings.CutPrefix(name, stdoutPrefix)
	return found && number != "" && len(number) < 20 && strings.Trim(number, "0123456789") == ""
}

// Check returns an error if no run can have written a success. Those of a loaded record are input.
func (s *TaskRecord) Check() error {
	for _, name := range s.Outputs {
		if !filepath.IsLocal(name) || slices.Contains(strings.Split(name, "/"), "..") || name == "." {
			return fmt.Errorf("its output %.200q is not below -o", name)
		}
	}
	hasVersions := len(s.Versions) == len(s.Outputs) || len(s.Versions) == 0 && !s.Void
	isInvalid := func(m *Member) bool { return m.Repeat < 0 }
	hasStdout := s.Stdout.Offset >= 0 && s.Stdout.Offset <= MaxStdoutFileBytes && s.Stdout.Size <= MaxStdoutFileBytes
	if !hasVersions || !hasStdout || s.AnyMember(isInvalid) || len(s.Outputs) == 0 && s.Written.Content != 0 {
		return errCorrupt
	}
	return nil
}
