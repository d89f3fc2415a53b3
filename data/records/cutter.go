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

	pos       int64 // end of the content so far
	bomLen    int64 // length of the byte order mark that the file begins with
	newline   byte
	quotes    quotes
	scanner   *dialect.Scanner // replaces quotes in a detected dialect
	sequences *sequenceScanner // for FASTA and FASTQ
	headers   int              // records of the header that are still to come
	header    int64            // length of the header
	capacity  int64            // maximum bytes of records in a piece
	start     boundary         // of the current piece
	last      boundary         // the last boundary at which the current piece can end
	pieces    int

	// For a compressed file: where the current member begins, and whether no boundary was found in it yet.
	compressed bool
	member     boundary
	seeking    bool

	// For FASTA and FASTQ: where the last record begins, and whether a boundary was wanted there.
	record       boundary
	recordCounts bool

	// To find lines for messages.
	lines     int64 // newlines before pos
	recordEnd int64 // end of the last record that was found
	line      int64 // the line that begins there
	digests   *digests
}

// boundary is a position between two records.
type boundary struct {
	offset     int64 // in the content
	from, skip int64 // in a compressed file: where its member begins, and the content from there to offset
	read       int64 // compressed bytes needed for the content before offset
	invalid    error // why the file must not be cut here
}

// NewCutter returns a cutter that passes pieces to yield. It does not set their File, Identity and Compression.
func NewCutter(rule Rule, yield func(*sheaf.Piece) error) *Cutter {
	c := &Cutter{rule: rule, yield: yield, headers: rule.Header, line: 1, newline: '\n', quotes: quotes{prev: '\n'}}
	if d := rule.detected; d != nil {
		c.newline = d.LineEnd
		if rule.Kind == sheaf.RecordsCSV {
			c.scanner = dialect.NewScanner(*d)
		}
	}
	if fastq := rule.Kind == sheaf.RecordsFASTQ; fastq || rule.Kind == sheaf.RecordsFASTA {
		c.sequences = &sequenceScanner{fastq: fastq, newline: c.newline, line: 1}
	}
	if rule.Digests {
		c.digests = newDigests()
	}
	return c
}

// Member adds content of a compressed file. The content belongs to the member that begins at from, and needs the first read bytes
// of the file. The file can be cut where members begin.
func (c *Cutter) Member(b []byte, from, read int64) error {
	if !c.compressed || c.member.from != from {
		c.compressed, c.seeking = true, c.headers == 0 && c.pos > c.start.offset
		c.member = boundary{offset: c.pos, from: from, read: from}
		if c.seeking && c.recordEnd == c.pos {
			c.seeking = false
			c.digests.block(b, c.pos)
			if err := c.candidate(c.boundaryAt(c.pos, b)); err != nil {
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
		if err := checkPrefix(b); err != nil {
			return err
		}
		if c.headers == 0 {
			if err := c.begin(0); err != nil {
				return err
			}
		}
	}
	for len(b) > 0 && c.pos < int64(len(byteOrderMark)) && c.bomLen == c.pos && b[0] == byteOrderMark[c.pos] {
		c.bomLen++
		if err := c.add(b[:1]); err != nil {
			return err
		}
		b = b[1:]
		if c.bomLen == int64(len(byteOrderMark)) {
			c.quotes.prev = '\n'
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
	settled := c.pos
	if c.sequences != nil && c.sequences.undecided {
		settled = c.record.offset
	}
	c.digests.end(c.last.offset, settled, c.headers > 0)
	if c.sequences != nil { // it counts lines itself, and a chromosome may be longer than MaxRecord
		return nil
	}
	if c.recordEnd > begin {
		c.line = c.lines + int64(bytes.Count(b[:c.recordEnd-begin], []byte{c.newline})) + 1
	}
	c.lines += int64(bytes.Count(b, []byte{c.newline}))
	switch {
	case c.headers > 0 && c.pos > MaxHeader:
		return c.rule.longHeader()
	case c.pos-c.recordEnd > MaxRecord:
		return c.rule.longRecord(fmt.Sprint("line ", c.line))
	}
	return nil
}

// scan finds the ends of records in b.
func (c *Cutter) scan(b []byte) error {
	if c.sequences != nil {
		return c.scanSequences(b)
	}
	if c.rule.Kind != sheaf.RecordsCSV {
		return c.scanUnquoted(b, 0, len(b))
	}
	if c.scanner != nil {
		return c.scanDialect(b)
	}
	// If the piece cannot end in b, only the last record in b matters.
	if n := len(b) - nearCut; n > 0 && c.headers == 0 && !c.seeking && (c.compressed || c.pos+int64(len(b)) <= c.start.offset+c.capacity) {
		before, recordEnd := c.quotes, c.recordEnd
		c.quotes.skip(b[:n])
		if err := c.scanFields(b, n); err != nil || c.recordEnd > recordEnd {
			return err
		}
		c.quotes = before
	}
	return c.scanFields(b, 0)
}

// scanDialect finds the ends of records in b, in a detected dialect.
func (c *Cutter) scanDialect(b []byte) error {
	for i := int(max(c.bomLen-c.pos, 0)); i < len(b); {
		n, ended := c.scanner.Scan(b[i:])
		i += n
		if ended {
			if err := c.scanUnquoted(b, i-1, i); err != nil {
				return err
			}
		}
	}
	return nil
}

// scanFields finds the ends of records in b[i:], between quoted fields.
func (c *Cutter) scanFields(b []byte, i int) error {
	for i < len(b) {
		var from, to int
		from, to, i = c.quotes.next(b, i)
		if from < to {
			if err := c.scanUnquoted(b, from, to); err != nil {
				return err
			}
		}
	}
	c.quotes.prev = b[len(b)-1]
	return nil
}

// scanUnquoted finds the ends of records in b[from:to], which is outside quotes.
func (c *Cutter) scanUnquoted(b []byte, from, to int) error {
	for c.headers > 0 {
		n := bytes.IndexByte(b[from:to], c.newline)
		if n < 0 {
			return nil
		}
		from += n + 1
		c.recordEnd = c.pos + int64(from)
		c.headers--
		if c.headers == 0 {
			if err := c.begin(c.recordEnd); err != nil {
				return err
			}
		}
	}
	if n := bytes.LastIndexByte(b[from:to], c.newline); n >= 0 {
		c.recordEnd = c.pos + int64(from+n+1)
	} else {
		return nil
	}
	if !c.compressed {
		return c.greedy(b, from, to)
	}
	if c.seeking {
		c.seeking = false
		next := from + bytes.IndexByte(b[from:to], c.newline) + 1
		return c.candidate(c.boundaryAt(c.pos+int64(next), b[next:]))
	}
	return nil
}

// begin starts the first piece after the header.
func (c *Cutter) begin(offset int64) (err error) {
	c.header, c.start = offset, boundary{offset: offset, skip: offset}
	c.last, c.recordEnd = c.start, offset
	c.digests.begin(offset)
	c.capacity, err = c.rule.capacity(offset)
	return err
}

// greedy cuts pieces of as many records as fit.
func (c *Cutter) greedy(b []byte, from, to int) error {
	for {
		limit := c.start.offset + c.capacity - c.pos // in b
		if int64(to) <= limit {
			if c.recordEnd > c.last.offset {
				c.last.offset = c.recordEnd
			}
			return nil
		}
		if int64(from) < limit {
			if n := bytes.LastIndexByte(b[from:limit], c.newline); n >= 0 {
				c.last.offset = max(c.last.offset, c.pos+int64(from+n+1))
			}
		}
		if c.last.offset == c.start.offset { // a record that is longer than the capacity
			from = max(from, int(limit))
			n := bytes.IndexByte(b[from:to], c.newline)
			if n < 0 {
				return nil
			}
			from += n + 1
			c.last.offset = c.pos + int64(from)
		}
		if err := c.cut(c.last, b); err != nil {
			return err
		}
	}
}

// boundaryAt returns the boundary at an offset in the current member. after is the content from there that is at hand.
func (c *Cutter) boundaryAt(offset int64, after []byte) boundary {
	m := boundary{offset: offset, from: c.member.from, skip: offset - c.member.offset, read: c.member.read}
	// The line before the boundary began in another member, so the next one shows whether lines are records.
	if line, _, whole := bytes.Cut(after, []byte{c.newline}); whole {
		m.invalid = c.rule.checkRecord(line, offset+int64(len(line))+1)
	}
	return m
}

// candidate adds a boundary at which the file can be cut.
func (c *Cutter) candidate(m boundary) error {
	if m.offset-c.start.offset > c.capacity && c.last.offset > c.start.offset {
		if err := c.cut(c.last, nil); err != nil {
			return err
		}
	}
	c.last = m
	if m.offset-c.start.offset > c.capacity {
		return c.cut(m, nil)
	}
	return nil
}

// cut ends the current piece. If its end is in the current block b, the last line is checked.
func (c *Cutter) cut(m boundary, b []byte) error {
	if m.invalid != nil {
		return m.invalid
	}
	p := sheaf.Piece{Header: c.header, Offset: c.start.offset, Length: m.offset - c.start.offset, SHA256: c.digests.cut(m.offset)}
	if c.compressed {
		p.From, p.Skip, p.To = c.start.from, c.start.skip, m.read
	}
	if end := m.offset - c.pos; end > 0 && end <= int64(len(b)) {
		if err := c.rule.checkLine(b[:end], m.offset); err != nil {
			return err
		}
	}
	c.start = m
	if c.last.offset < m.offset {
		c.last = m
	}
	c.pieces++
	return c.yield(&p)
}

// Close passes on the last piece. read is the length of a compressed file.
func (c *Cutter) Close(read int64) error {
	if c.quotes.inside || c.scanner != nil && c.scanner.InQuotes() {
		return sheaf.Invalid.Errorf("it ends within a quoted field, in the record at line %d", c.line).WithField("split.records").
			WithRemedy(sheaf.RemedyCloseQuote, "")
	}
	if c.sequences != nil {
		if err := c.sequences.close(); err != nil {
			return err
		}
	}
	if c.headers > 0 || c.pos == 0 { // the file is shorter than the header
		c.headers = 0
		if err := c.begin(c.pos); err != nil {
			return err
		}
	}
	if c.last.offset > c.start.offset && c.pos-c.start.offset > c.capacity {
		if err := c.cut(c.last, nil); err != nil {
			return err
		}
	}
	if c.pos > c.start.offset || c.pieces == 0 {
		return c.cut(boundary{offset: c.pos, read: read}, nil)
	}
	return nil
}
