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
	// farFromCut is the most bytes read at once if a line is longer.
	farFromCut = 4 << 20
	// cutsAhead is how many cuts are read at once: requests to remote files take much longer than their transfer.
	cutsAhead = 16
	// maxCounted is how much of a file is read to find the number of a line for a message.
	maxCounted = 1 << 30
)

// Near cuts a file of lines into pieces. It reads only the header and the bytes near the cuts. It returns
// [ErrIrregular], before any piece, if the lines may end with carriage returns.
func Near(file io.ReaderAt, size int64, rule Rule, yield func(*sheaf.Piece) error) error {
	n := &near{file: file, size: size, rule: rule}
	header, err := n.header()
	if err != nil {
		return err
	}
	room, err := rule.room(header)
	if err != nil {
		return err
	}
	n.room = room
	for at := header; ; {
		end := size
		if size-at > room {
			if end, err = n.end(at, at+room); err != nil {
				return err
			}
		}
		if err := yield(&sheaf.Piece{Header: header, Offset: at, Length: end - at}); err != nil || end == size {
			return err
		}
		at = end
	}
}

type near struct {
	file  io.ReaderAt
	size  int64
	rule  Rule
	room  int64
	buf   []byte
	ahead []window // read for the next cuts
}

// window is a part of the file.
type window struct {
	from, to int64
	data     []byte
}

// before returns the bytes before limit, where a piece ends at the latest. It also reads the bytes before the next
// limits: each is less than the room away from the last, by a part of a record.
func (n *near) before(limit int64) ([]byte, error) {
	for len(n.ahead) > 0 && n.ahead[0].to < limit {
		n.ahead = n.ahead[1:]
	}
	if len(n.ahead) == 0 || n.ahead[0].from >= limit {
		n.ahead = nil
		for to := limit; len(n.ahead) < cutsAhead && to < n.size; to += n.room {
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
func (n *near) read(from, to int64) ([]byte, error) {
	if int64(cap(n.buf)) < to-from {
		n.buf = make([]byte, to-from)
	}
	b := n.buf[:to-from]
	return b, n.fill(b, from)
}

// fill reads all of b from a place in the file.
func (n *near) fill(b []byte, from int64) error {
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
func (n *near) header() (int64, error) {
	left := n.rule.Header
	for at := int64(0); at < n.size; {
		b, err := n.read(at, min(at+nearCut, n.size))
		if err == nil && at == 0 {
			if err = checkBegin(b); err == nil && (dialect.LineEnd(b) != '\n' || left == 1 && dialect.HasSeparatorLine(b)) {
				err = ErrIrregular
			}
		}
		if err != nil {
			return 0, err
		}
		for ; left > 0; left-- {
			i := bytes.IndexByte(b, '\n')
			if i < 0 {
				break
			}
			at, b = at+int64(i)+1, b[i+1:]
		}
		if left == 0 {
			return at, nil
		}
		if at += int64(len(b)); at > MaxHeader {
			return 0, n.rule.longHeader()
		}
	}
	return n.size, nil
}

// end returns the last end of a line after begin and up to limit. If there is none, it returns the first one after
// limit.
func (n *near) end(begin, limit int64) (int64, error) {
	step := int64(nearCut)
	for to := limit; to > begin; step = min(4*step, farFromCut) {
		var b []byte
		var err error
		if to == limit {
			b, err = n.before(limit)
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
	for from := limit; from < n.size; step = min(4*step, farFromCut) {
		to := min(from+step, n.size)
		b, err := n.read(from, to)
		if err != nil {
			return 0, err
		}
		if i := bytes.IndexByte(b, '\n'); i >= 0 {
			return from + int64(i) + 1, nil
		}
		if from = to; from-begin > MaxRecord {
			return 0, n.rule.longRecord(n.place(begin))
		}
	}
	return n.size, nil
}

// place names the line that begins at a byte, or the byte if the line is far from the beginning of the file.
func (n *near) place(at int64) string {
	line := 1
	for from := int64(0); from < at; from += farFromCut {
		b, err := n.read(from, min(from+farFromCut, at))
		if err != nil || at > maxCounted {
			return fmt.Sprint("byte ", at)
		}
		line += bytes.Count(b, []byte{'\n'})
	}
	return fmt.Sprint("line ", line)
}
