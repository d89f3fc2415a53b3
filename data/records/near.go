package records

import (
	"bytes"
	"errors"
	"fmt"
	"io"

	"golang.org/x/sync/errgroup"

	"github.com/sheaf-run/agent/data/dialect"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// nearCut is how many bytes before a cut are read first: enough for most lines, and a quick request.
	nearCut = 64 << 10
	// maxNearRead is the size of the largest read if a line is longer.
	maxNearRead = 4 << 20
	// cutsAhead is how many cuts are read concurrently: requests to remote files take much longer than their transfer.
	cutsAhead = 16
	// maxCounted is how much of a file is read to find the number of a line for a message.
	maxCounted = 1 << 30
)

// Near cuts a file of lines into pieces. It reads only the header and the bytes near the cuts. It returns
// [ErrIrregular], before any piece, if the lines may end with carriage returns.
func Near(file io.ReaderAt, size int64, rule Rule, yield func(*sheaf.Piece) error) error {
	n := &nearCutter{file: file, size: size, rule: rule}
	header, err := n.header()
	if err != nil {
		return err
	}
	capacity, err := rule.capacity(header)
	if err != nil {
		return err
	}
	n.capacity = capacity
	for offset := header; ; {
		end := size
		if size-offset > capacity {
			if end, err = n.end(offset, offset+capacity); err != nil {
				return err
			}
		}
		if err := yield(&sheaf.Piece{Header: header, Offset: offset, Length: end - offset}); err != nil || end == size {
			return err
		}
		offset = end
	}
}

type nearCutter struct {
	file     io.ReaderAt
	size     int64
	rule     Rule
	capacity int64
	buf      []byte
	ahead    []window // read for the next cuts
}

// window is a part of the file.
type window struct {
	from, to int64
	data     []byte
}

// readBefore returns the bytes before limit, where a piece ends at the latest. It also reads the bytes before the next
// limits: each is less than the capacity away from the last, by a part of a record.
func (n *nearCutter) readBefore(limit int64) ([]byte, error) {
	for len(n.ahead) > 0 && n.ahead[0].to < limit {
		n.ahead = n.ahead[1:]
	}
	if len(n.ahead) == 0 || n.ahead[0].from >= limit {
		n.ahead = nil
		for to := limit; len(n.ahead) < cutsAhead && to < n.size; to += n.capacity {
			from := max(to-nearCut, 0)
			n.ahead = append(n.ahead, window{from, to, make([]byte, to-from)})
		}
		var g errgroup.Group
		for _, w := range n.ahead {
			g.Go(func() error { return n.fill(w.data, w.from) })
		}
		if err := g.Wait(); err != nil {
			return nil, err
		}
	}
	w := n.ahead[0]
	return w.data[:limit-w.from], nil
}

// read reads the bytes from..to-1.
func (n *nearCutter) read(from, to int64) ([]byte, error) {
	if int64(cap(n.buf)) < to-from {
		n.buf = make([]byte, to-from)
	}
	b := n.buf[:to-from]
	return b, n.fill(b, from)
}

// fill reads all of b from an offset in the file.
func (n *nearCutter) fill(b []byte, from int64) error {
	m, err := n.file.ReadAt(b, from)
	if m == len(b) {
		return nil
	}
	if err == nil || errors.Is(err, io.EOF) {
		err = io.ErrUnexpectedEOF
	}
	return fmt.Errorf("at byte %d: %w", from+int64(m), err)
}

// header returns the length of the header.
func (n *nearCutter) header() (int64, error) {
	remaining := n.rule.Header
	for offset := int64(0); offset < n.size; {
		b, err := n.read(offset, min(offset+nearCut, n.size))
		if err == nil && offset == 0 {
			err = checkPrefix(b)
			if err == nil && (dialect.LineEnd(b) != '\n' || remaining == 1 && dialect.HasSeparatorLine(b)) {
				err = ErrIrregular
			}
		}
		if err != nil {
			return 0, err
		}
		for ; remaining > 0; remaining-- {
			i := bytes.IndexByte(b, '\n')
			if i < 0 {
				break
			}
			offset, b = offset+int64(i)+1, b[i+1:]
		}
		if remaining == 0 {
			return offset, nil
		}
		offset += int64(len(b))
		if offset > MaxHeader {
			return 0, n.rule.longHeader()
		}
	}
	return n.size, nil
}

// end returns the last end of a line after begin and up to limit. If there is none, it returns the first one after
// limit.
func (n *nearCutter) end(begin, limit int64) (int64, error) {
	step := int64(nearCut)
	for to := limit; to > begin; step = min(4*step, maxNearRead) {
		var b []byte
		var err error
		if to == limit {
			b, err = n.readBefore(limit)
			b = b[max(0, int64(len(b))-(limit-begin)):]
		} else {
			b, err = n.read(max(to-step, begin), to)
		}
		if err != nil {
			return 0, err
		}
		from := to - int64(len(b))
		if i := bytes.LastIndexByte(b, '\n'); i >= 0 {
			end := from + int64(i) + 1
			return end, n.rule.checkLine(b[:i+1], end)
		}
		to = from
	}
	for from := limit; from < n.size; step = min(4*step, maxNearRead) {
		to := min(from+step, n.size)
		b, err := n.read(from, to)
		if err != nil {
			return 0, err
		}
		if i := bytes.IndexByte(b, '\n'); i >= 0 {
			return from + int64(i) + 1, nil
		}
		from = to
		if from-begin > MaxRecord {
			return 0, n.rule.longRecord(n.describePosition(begin))
		}
	}
	return n.size, nil
}

// describePosition names the line that begins at an offset, or the offset if the line is far from the beginning of the file.
func (n *nearCutter) describePosition(offset int64) string {
	line := 1
	for from := int64(0); from < offset; from += maxNearRead {
		b, err := n.read(from, min(from+maxNearRead, offset))
		if err != nil || offset > maxCounted {
			return fmt.Sprint("byte ", offset)
		}
		line += bytes.Count(b, []byte{'\n'})
	}
	return fmt.Sprint("line ", line)
}
