package records

import (
	"bytes"

	"github.com/sheaf-run/agent/sheaf"
)

// maxReadName is how many bytes of a FASTQ record's first line are compared to recognize a pair. SAM allows names of 254.
const maxReadName = 512

// section is a part of a FASTA or FASTQ record.
type section uint8

const (
	between  section = iota // before a record
	title                   // the line with > or @
	sequence                // any number of lines
	plus                    // the line with +
	quality                 // as many characters as the sequence has; its lines may begin with @ or +
)

// sequenceScanner finds where the records of a FASTA or FASTQ file begin.
type sequenceScanner struct {
	fastq   bool
	newline byte

	section    section
	line       int64 // the current one, from 1
	length     int64 // of that line so far
	last       byte  // of that line so far
	pending    int64 // bases without a quality value
	records    int64 // that have begun
	recordLine int64 // where the last one began

	name, previous []byte // the titles of the last two FASTQ records
	undecided      bool   // name is not complete yet
}

// scan passes the offset of each record in b to begin. It calls accept as soon as it knows that the file can be cut before that record,
// which for FASTQ takes its name, and so perhaps a later block: mates stay together.
func (s *sequenceScanner) scan(b []byte, begin func(int), accept func() error) error {
	for i := 0; i < len(b); {
		if s.length == 0 && b[i] != s.newline && b[i] != '\r' {
			begins, err := s.beginLine(b[i])
			if err != nil {
				return err
			}
			if begins {
				begin(i)
				s.name, s.previous, s.undecided = s.previous[:0], s.name, s.records > 1
			}
		}
		text, _, ended := bytes.Cut(b[i:], []byte{s.newline})
		s.addText(text)
		if s.undecided && (!s.fastq || ended || len(s.name) == maxReadName) {
			s.undecided = false
			if !s.fastq || !bytes.Equal(readName(s.name), readName(s.previous)) {
				if err := accept(); err != nil {
					return err
				}
			}
		}
		if !ended {
			return nil
		}
		if err := s.endLine(); err != nil {
			return err
		}
		i += len(text) + 1
	}
	return nil
}

// readName returns the name in a title line, without the number of the mate: /1 or /2, or SRA's .1 or .2 after the spot's number.
func readName(line []byte) []byte {
	if i := bytes.IndexAny(line, " \t\r"); i >= 0 {
		line = line[:i]
	}
	n := len(line) - 2
	if n > 0 && (line[n+1] == '1' || line[n+1] == '2') && (line[n] == '/' || line[n] == '.' && bytes.IndexByte(line[:n], '.') >= 0) {
		return line[:n]
	}
	return line
}

// beginLine takes the first byte of a line that is not blank, and reports whether it begins a record.
func (s *sequenceScanner) beginLine(first byte) (bool, error) {
	switch {
	case !s.fastq && first == '>', s.fastq && s.section == between && first == '@':
		s.section, s.recordLine = title, s.line
		s.records++
		return true, nil
	case !s.fastq && s.section == between && first != ';' && first != '#': // comments may come first
		return false, s.invalid(`line %d is not FASTA: a record begins with ">"`, s.line)
	case !s.fastq:
	case s.section == between:
		return false, s.invalid(`line %d is not FASTQ: a record begins with "@"`, s.line)
	case s.section == sequence && first == '+':
		s.section = plus
	case s.section == sequence && first == '@':
		return false, s.invalid(`the FASTQ record at line %d has no "+" line`, s.recordLine)
	}
	return false, nil
}

func (s *sequenceScanner) addText(b []byte) {
	if len(b) == 0 {
		return
	}
	s.length, s.last = s.length+int64(len(b)), b[len(b)-1]
	if s.section == title && s.fastq {
		s.name = append(s.name, b[:min(len(b), maxReadName-len(s.name))]...)
	}
}

func (s *sequenceScanner) endLine() error {
	n := s.length
	if n > 0 && s.last == '\r' {
		n--
	}
	s.line, s.length = s.line+1, 0
	switch s.section {
	case between:
	case title:
		s.section, s.pending = sequence, 0
	case sequence:
		s.pending += n
	case plus:
		s.section = quality
	case quality:
		s.pending -= n
	}
	if s.section == quality && s.pending < 0 {
		return s.invalid("the sequence and the quality of the FASTQ record at line %d differ in length", s.recordLine)
	}
	if s.section == quality && s.pending == 0 {
		s.section = between
	}
	return nil
}

// close checks that the last record is complete.
func (s *sequenceScanner) close() error {
	if err := s.endLine(); err != nil || !s.fastq || s.section == between {
		return err
	}
	return s.invalid("it ends within the FASTQ record at line %d", s.recordLine)
}

func (s *sequenceScanner) invalid(format string, line int64) error {
	return sheaf.Invalid.Errorf(format, line).WithField("split.records").
		WithRemedy(sheaf.RemedyNameFormat, "")
}

// scanSequences finds the boundaries between the records in b.
func (c *Cutter) scanSequences(b []byte) error {
	skip := min(max(c.bomLen-c.pos, 0), int64(len(b)))
	return c.sequences.scan(b[skip:], func(i int) {
		c.record = (boundary{offset: c.pos + skip + int64(i)})
		if c.compressed {
			c.record = c.boundaryAt(c.record.offset, nil)
		}
		c.recordCounts = !c.compressed || c.seeking
	}, func() error {
		if !c.recordCounts {
			return nil
		}
		c.seeking = c.seeking && c.record.from != c.member.from
		return c.candidate(c.record)
	})
}
