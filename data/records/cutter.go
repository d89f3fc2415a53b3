package records

import (
	"bytes"
	"fmt"

	"github.com/sheaf-run/agent/data/dialect"
	"github.com/sheaf-run/agent/sheaf"
)

const byteOrderMark = dialect.ByteOrderMark

// Cutter cuts the content of a file into pieces. It passes each piece on as soon as its end is known.
type Cutter struct {
	rule  Rule
	yield func(*sheaf.Piece) error

	pos     int64 // end of the content so far
	marked  int64 // length of the byte order mark that the file begins with
	newline byte
	quotes  quotes
	scanner *dialect.Scanner // replaces quotes in a detected dialect
	headers int              // records of the header that are still to come
	header  int64            // length of the header
	room    int64            // most bytes of records in a piece
	start   mark             // of the current piece
	last    mark             // the last place where the current piece can end
	pieces  int

	// For a compressed file: where the current member begins, and whether no place to cut was found in it yet.
	packed  bool
	member  mark
	seeking bool

	// To find lines for messages.
	lines   int64 // newlines before pos
	since   int64 // end of the last record that was found
	line    int64 // the line that begins there
	digests *digests
}

// mark is a place between two records.
type mark struct {
	at         int64 // in the content
	from, skip int64 // in a compressed file: where its member begins, and the content from there to at
	read       int64 // how much of the compressed file gives the content before at
}

// NewCutter returns a cutter that passes pieces to yield. It does not set their File, Identity and Compression.
func NewCutter(rule Rule, yield func(*sheaf.Piece) error) *Cutter {
	c := &Cutter{rule: rule, yield: yield, headers: rule.Header, line: 1, newline: '\n', quotes: quotes{before: '\n'}}
	if d := rule.detected; d != nil {
		if c.newline = d.LineEnd; rule.Kind == sheaf.RecordsCSV {
			c.scanner = dialect.NewScanner(*d)
		}
	}
	if rule.Digests {
		c.digests = newDigests()
	}
	return c
}

// Member adds content of a compressed file. The content belongs to the member that begins at from, and to give it,
// read bytes of the file are needed. Where members begin, the file can be cut.
func (c *Cutter) Member(b []byte, from, read int64) error {
	if !c.packed || c.member.from != from {
		c.packed, c.seeking = true, c.headers == 0 && c.pos > c.start.at
		c.member = mark{at: c.pos, from: from, read: from}
		if c.seeking && c.since == c.pos {
			c.seeking = false
			c.digests.block(b, c.pos)
			if err := c.candidate(c.here(c.pos)); err != nil {
				return err
			}
		}
	}
	c.member.read = read
	return c.Add(b)
}

// Add adds the next bytes.
func (c *Cutter) Add(b []byte) error {
	if c.pos == 0 && len(b) > 0 {
		if err := checkBegin(b); err != nil {
			return err
		}
		if c.headers == 0 {
			if err := c.begin(0); err != nil {
				return err
			}
		}
	}
	for len(b) > 0 && c.pos < int64(len(byteOrderMark)) && c.marked == c.pos && b[0] == byteOrderMark[c.pos] {
		c.marked++
		if err := c.add(b[:1]); err != nil {
			return err
		}
		if b = b[1:]; c.marked == int64(len(byteOrderMark)) {
			c.quotes.before = '\n'
		}
	}
	if len(b) == 0 {
		return nil
	}
	return c.add(b)
}

func (c *Cutter) add(b []byte) error {
	c.digests.block(b, c.pos)
	if err := c.scan(b); err != nil {
		return err
	}
	begin := c.pos
	c.pos += int64(len(b))
	c.digests.end(c.last.at, c.headers > 0)
	if c.since > begin {
		c.line = c.lines + int64(bytes.Count(b[:c.since-begin], []byte{c.newline})) + 1
	}
	c.lines += int64(bytes.Count(b, []byte{c.newline}))
	switch {
	case c.headers > 0 && c.pos > MaxHeader:
		return c.rule.longHeader()
	case c.pos-c.since > MaxRecord:
		return c.rule.longRecord(fmt.Sprint("line ", c.line))
	}
	return nil
}

// scan looks for ends of records in b.
func (c *Cutter) scan(b []byte) error {
	if c.rule.Kind != sheaf.RecordsCSV {
		return c.outside(b, 0, len(b))
	}
	if c.scanner != nil {
		return c.records(b)
	}
	// If the piece cannot end in b, only the last record in b matters.
	if n := len(b) - nearCut; n > 0 && c.headers == 0 && !c.seeking && (c.packed || c.pos+int64(len(b)) <= c.start.at+c.room) {
		before, since := c.quotes, c.since
		c.quotes.skip(b[:n])
		if err := c.fields(b, n); err != nil || c.since > since {
			return err
		}
		c.quotes = before
	}
	return c.fields(b, 0)
}

// records looks for ends of records in b, in a detected dialect.
func (c *Cutter) records(b []byte) error {
	for i := int(max(c.marked-c.pos, 0)); i < len(b); {
		n, ended := c.scanner.Scan(b[i:])
		if i += n; ended {
			if err := c.outside(b, i-1, i); err != nil {
				return err
			}
		}
	}
	return nil
}

// fields looks for ends of records in b[i:], between quoted fields.
func (c *Cutter) fields(b []byte, i int) error {
	for i < len(b) {
		var from, to int
		from, to, i = c.quotes.next(b, i)
		if from < to {
			if err := c.outside(b, from, to); err != nil {
				return err
			}
		}
	}
	c.quotes.before = b[len(b)-1]
	return nil
}

// outside looks for ends of records in b[from:to], which is outside quotes.
func (c *Cutter) outside(b []byte, from, to int) error {
	for c.headers > 0 {
		n := bytes.IndexByte(b[from:to], c.newline)
		if n < 0 {
			return nil
		}
		from += n + 1
		c.since = c.pos + int64(from)
		if c.headers--; c.headers == 0 {
			if err := c.begin(c.since); err != nil {
				return err
			}
		}
	}
	if n := bytes.LastIndexByte(b[from:to], c.newline); n >= 0 {
		c.since = c.pos + int64(from+n+1)
	} else {
		return nil
	}
	if !c.packed {
		return c.greedy(b, from, to)
	}
	if c.seeking {
		c.seeking = false
		return c.candidate(c.here(c.pos + int64(from+bytes.IndexByte(b[from:to], c.newline)+1)))
	}
	return nil
}

// begin starts the first piece behind the header.
func (c *Cutter) begin(at int64) (err error) {
	c.header, c.start = at, mark{at: at, skip: at}
	c.last, c.since = c.start, at
	c.digests.begin(at)
	c.room, err = c.rule.room(at)
	return err
}

// greedy makes pieces of as many records as fit.
func (c *Cutter) greedy(b []byte, from, to int) error {
	for {
		limit := c.start.at + c.room - c.pos // in b
		if int64(to) <= limit {
			if c.since > c.last.at {
				c.last.at = c.since
			}
			return nil
		}
		if int64(from) < limit {
			if n := bytes.LastIndexByte(b[from:limit], c.newline); n >= 0 {
				c.last.at = max(c.last.at, c.pos+int64(from+n+1))
			}
		}
		if c.last.at == c.start.at { // a record that is longer than the room
			from = max(from, int(limit))
			n := bytes.IndexByte(b[from:to], c.newline)
			if n < 0 {
				return nil
			}
			from += n + 1
			c.last.at = c.pos + int64(from)
		}
		if err := c.cut(c.last, b); err != nil {
			return err
		}
	}
}

// here returns the mark at a place in the current member.
func (c *Cutter) here(at int64) mark {
	return mark{at: at, from: c.member.from, skip: at - c.member.at, read: c.member.read}
}

// candidate adds a place where a compressed file can be cut.
func (c *Cutter) candidate(m mark) error {
	if m.at-c.start.at > c.room && c.last.at > c.start.at {
		if err := c.cut(c.last, nil); err != nil {
			return err
		}
	}
	c.last = m
	if m.at-c.start.at > c.room {
		return c.cut(m, nil)
	}
	return nil
}

// cut ends the current piece. If its end is in the current block b, the last line is checked.
func (c *Cutter) cut(m mark, b []byte) error {
	p := sheaf.Piece{Header: c.header, Offset: c.start.at, Length: m.at - c.start.at, SHA256: c.digests.cut(m.at)}
	if c.packed {
		p.From, p.Skip, p.To = c.start.from, c.start.skip, m.read
	}
	if end := m.at - c.pos; end > 0 && end <= int64(len(b)) {
		if err := c.rule.checkLine(b[:end], m.at); err != nil {
			return err
		}
	}
	c.start = m
	if c.last.at < m.at {
		c.last = m
	}
	c.pieces++
	return c.yield(&p)
}

// Close passes on the last piece. read is the length of a compressed file.
func (c *Cutter) Close(read int64) error {
	if c.quotes.inside || c.scanner != nil && c.scanner.InQuotes() {
		return sheaf.Invalid.Errorf("it ends within a quoted field, in the record at line %d", c.line).WithField("split.records").
			WithHint(`add the missing quote; or write records = "lines" if quotes have no meaning in this file`)
	}
	if c.headers > 0 || c.pos == 0 { // the file is shorter than the header
		c.headers = 0
		if err := c.begin(c.pos); err != nil {
			return err
		}
	}
	if c.last.at > c.start.at && c.pos-c.start.at > c.room {
		if err := c.cut(c.last, nil); err != nil {
			return err
		}
	}
	if c.pos > c.start.at || c.pieces == 0 {
		return c.cut(mark{at: c.pos, read: read}, nil)
	}
	return nil
}
