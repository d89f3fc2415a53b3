package output

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"

	"github.com/sheaf-run/agent/sheaf"
)

// Section returns the lines of a merged manifest for the files of an output with from <= path < before; an empty before means no
// upper bound. It uses binary search: the files of an output are contiguous and sorted by path. The outputs themselves may be in
// any order.
func Section(manifest io.ReaderAt, size int64, output, from, before string) (*io.SectionReader, error) {
	s := &searcher{manifest: manifest, buf: bufio.NewReader(nil)}
	begin, end := int64(0), int64(0)
	for name := ""; name != output && s.err == nil; {
		begin = end
		if begin == size {
			break
		}
		name = s.keyAt(begin).Output
		end = s.search(begin, size, func(f sheaf.File) bool { return f.Output != name })
	}
	begin = s.search(begin, end, func(f sheaf.File) bool { return f.Path >= from })
	if before != "" {
		end = s.search(begin, end, func(f sheaf.File) bool { return f.Path >= before })
	}
	if s.err != nil {
		return nil, fmt.Errorf("search the merged manifest: %w", s.err)
	}
	return io.NewSectionReader(manifest, begin, end-begin), nil
}

// searcher reads single lines of a manifest. After an error its results are undefined.
type searcher struct {
	manifest io.ReaderAt
	buf      *bufio.Reader
	err      error
}

// search returns the offset of the first line between low and high for which pred is true, or high. pred must be true for all
// later lines, too.
func (s *searcher) search(low, high int64, pred func(sheaf.File) bool) int64 {
	found := high
	for low < high && s.err == nil {
		middle := low + (high-low)/2
		switch offset := s.nextLine(middle, high); {
		case offset == high:
			high = middle
		case pred(s.keyAt(offset)):
			found, high = offset, middle
		default:
			low = offset + 1
		}
	}
	return found
}

// nextLine returns the offset of the first line that starts between low and high, or high.
func (s *searcher) nextLine(low, high int64) int64 {
	if low == 0 {
		return 0
	}
	offset := low - 1
	s.buf.Reset(io.NewSectionReader(s.manifest, offset, high-offset))
	for {
		data, err := s.buf.ReadSlice('\n')
		offset += int64(len(data))
		switch {
		case err == nil:
			return offset
		case errors.Is(err, bufio.ErrBufferFull):
			continue
		case !errors.Is(err, io.EOF):
			s.err = err
		}
		return high
	}
}

// keyAt returns the output and the path of the line at an offset. They precede its size, and quotes within names are escaped.
func (s *searcher) keyAt(offset int64) (f sheaf.File) {
	s.buf.Reset(io.NewSectionReader(s.manifest, offset, maxBufferedLine))
	for data := []byte(nil); ; {
		more, err := s.buf.ReadBytes(':')
		data = append(data, more...)
		names, complete := bytes.CutSuffix(data, []byte(`,"size":`))
		if complete {
			err = f.UnmarshalJSON(append(names, '}'))
		}
		if err != nil {
			s.err = fmt.Errorf("the line at byte %d: %w", offset, err)
		}
		if complete || err != nil {
			return f
		}
	}
}
