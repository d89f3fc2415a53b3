package output

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"

	"github.com/sheaf-run/agent/sheaf"
)

// Section returns the lines of a merged manifest for the files of an output whose paths are at least from and less than
// before; "" for before means no end. It bisects: the files of an output follow each other, sorted by path. The outputs
// themselves may have any order.
func Section(manifest io.ReaderAt, size int64, output, from, before string) (*io.SectionReader, error) {
	s := &searcher{manifest: manifest, buf: bufio.NewReader(nil)}
	begin, end := int64(0), int64(0)
	for name := ""; name != output && s.err == nil; {
		if begin = end; begin == size {
			break
		}
		name = s.head(begin).Output
		end = s.first(begin, size, func(f sheaf.File) bool { return f.Output != name })
	}
	begin = s.first(begin, end, func(f sheaf.File) bool { return f.Path >= from })
	if before != "" {
		end = s.first(begin, end, func(f sheaf.File) bool { return f.Path >= before })
	}
	if s.err != nil {
		return nil, fmt.Errorf("search the merged manifest: %w", s.err)
	}
	return io.NewSectionReader(manifest, begin, end-begin), nil
}

// searcher reads single lines of a manifest. After an error its answers mean nothing.
type searcher struct {
	manifest io.ReaderAt
	buf      *bufio.Reader
	err      error
}

// first returns where the first line between low and high begins for which holds is true, or high. holds must be true for
// all later lines, too.
func (s *searcher) first(low, high int64, holds func(sheaf.File) bool) int64 {
	found := high
	for low < high && s.err == nil {
		middle := low + (high-low)/2
		switch at := s.lineFrom(middle, high); {
		case at == high:
			high = middle
		case holds(s.head(at)):
			found, high = at, middle
		default:
			low = at + 1
		}
	}
	return found
}

// lineFrom returns where the first line between low and high begins, or high.
func (s *searcher) lineFrom(low, high int64) int64 {
	if low == 0 {
		return 0
	}
	at := low - 1
	s.buf.Reset(io.NewSectionReader(s.manifest, at, high-at))
	for {
		text, err := s.buf.ReadSlice('\n')
		at += int64(len(text))
		switch {
		case err == nil:
			return at
		case errors.Is(err, bufio.ErrBufferFull):
			continue
		case !errors.Is(err, io.EOF):
			s.err = err
		}
		return high
	}
}

// head returns the output and the path of the line at an offset. They precede its size, and quotes within names are
// escaped.
func (s *searcher) head(at int64) (f sheaf.File) {
	s.buf.Reset(io.NewSectionReader(s.manifest, at, maxHeld))
	for text := []byte(nil); ; {
		more, err := s.buf.ReadBytes(':')
		text = append(text, more...)
		names, whole := bytes.CutSuffix(text, []byte(`,"size":`))
		if whole {
			err = f.UnmarshalJSON(append(names, '}'))
		}
		if err != nil {
			s.err = fmt.Errorf("the line at byte %d: %w", at, err)
		}
		if whole || err != nil {
			return f
		}
	}
}
