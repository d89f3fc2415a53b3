package dialect

import (
	"github.com/sheaf-run/agent/sheaf"
)

// state is where a scanner is in a record.
type state uint8

const (
	atValue       state = iota // at the beginning of a value
	inPadding                  // after spaces at the beginning of a value
	inText                     // in an unquoted value
	inTextEscape               // after a backslash in it
	inQuotes                   // in a quoted value
	inQuoteEscape              // after a backslash in it
	atClose                    // after a quote in it
	afterClose                 // after a quoted value and some spaces or carriage returns
)

// Finding counts the occurrences of some property in a text.
type Finding struct {
	Count int64
	Line  int64 // of the first one, from 1
}

func (f *Finding) add(line int64) {
	f.Count++
	if f.Count == 1 {
		f.Line = line
	}
}

// Scanner reads a table in one dialect, in blocks of any size. It accepts any text: after a malformed quote, the value
// continues unquoted.
type Scanner struct {
	Dialect

	// Malformed counts quoted values that are followed by text, or that never end. Its line is where the value begins.
	Malformed Finding
	// Line is the current line, and RecordLine the one where the current record begins.
	Line, RecordLine int64
	// Keep is how many bytes of a record are kept for [Scanner.Values], with one for each separator.
	Keep int

	evidence

	state     state
	returns   int   // carriage returns that are text unless a line end follows
	values    int   // that have ended in this record
	filled    bool  // the record is not an empty line
	ended     bool  // the next byte begins a record
	quoteLine int64 // where the current quoted value begins
	text      []byte
	ends      []int // of the values in text
	overflow  bool
	special   [256]bool // bytes that end a run of unquoted text
}

// evidence is what detection compares. Empty lines are not records here.
type evidence struct {
	records         int64
	crlf            int64 // records that end with CRLF
	endSum          int64 // sum of the lines where records end: equal for dialects that find the same records
	columns         int   // of the first record
	minColumns      int
	last            int     // columns of the last record
	ragged          int64   // records with another number of values than the one before
	bare            Finding // quotes within unquoted values
	quoted          Finding // quoted values
	multiline       Finding // line ends within quoted values
	foreignLineEnds Finding // unquoted line ends of the other kind
	escapes         Finding // backslashes that were removed
	textQuotes      int64   // quotes in a dialect without quoting
	doubled         bool    // a quoted value has a doubled quote
}

// NewScanner returns a scanner at the beginning of a record.
func NewScanner(d Dialect) *Scanner {
	s := &Scanner{Line: 1, RecordLine: 1}
	s.setDialect(d)
	return s
}

func (s *Scanner) setDialect(d Dialect) {
	s.Dialect, s.special = d, [256]bool{'\n': true, '\r': true, '"': true}
	s.special['\\'] = d.Quotes == sheaf.QuotesEscape
	s.special[d.Separator] = true
}

// Scan reads b up to the end of the next record. It returns the number of bytes read, and whether a record ends there.
func (s *Scanner) Scan(b []byte) (n int, ended bool) {
	if s.ended {
		s.begin()
	}
	for i := 0; i < len(b); i++ {
		from := i
		switch {
		case s.state == inQuotes:
			for i < len(b) && b[i] != '"' && b[i] != '\\' && b[i] != s.LineEnd {
				i++
			}
		case s.returns == 0 && (s.state == inText || s.state == atValue && b[i] != ' '):
			for i < len(b) && !s.special[b[i]] {
				i++
			}
			if i > from {
				s.state, s.filled = inText, true
			}
		}
		if s.Keep > 0 {
			s.keep(b[from:i]...)
		}
		if i < len(b) && s.step(b[i]) {
			return i + 1, true
		}
	}
	return len(b), false
}

// step reads one byte, and reports whether it ends a record.
func (s *Scanner) step(c byte) bool {
	line := s.Line
	if c == s.LineEnd {
		s.Line++
	}
	if s.state == inQuoteEscape || s.state == inTextEscape {
		s.state--
		if c == '"' || c == '\\' || s.Quotes == sheaf.QuotesEscape && (c == s.Separator || c == '\n' || c == '\r') {
			s.escapes.add(line)
			s.keep(c)
			return false
		}
		s.keep('\\')
	}
	if s.state != inQuotes {
		return s.unquoted(c, line)
	}
	switch {
	case c == '"':
		s.state = atClose
	case c == '\\' && s.Quotes != sheaf.QuotesDouble:
		s.state = inQuoteEscape
	case c == s.LineEnd:
		s.multiline.add(s.quoteLine)
		fallthrough
	default:
		s.keep(c)
	}
	return false
}

// unquoted is step outside quotes.
func (s *Scanner) unquoted(c byte, line int64) bool {
	switch c {
	case s.LineEnd:
		s.endRecord()
		return true
	case '\r':
		s.returns++
		return false
	}
	s.filled = true
	if s.returns > 0 || c == '\n' {
		s.foreignLineEnds.add(line)
		s.beginText()
		for ; s.returns > 0; s.returns-- {
			s.keep('\r')
		}
	}
	switch quote := c == '"' && s.Quotes != sheaf.QuotesNone; {
	case c == s.Separator:
		s.endValue()
	case quote && s.state == atClose && s.Quotes == sheaf.QuotesDouble:
		s.state, s.doubled = inQuotes, true
		s.keep(c)
	case quote && (s.state == atValue || s.state == inPadding && s.Padded):
		s.state, s.quoteLine = inQuotes, line
		s.quoted.add(line)
	case c == ' ' && s.state <= inPadding:
		s.state = inPadding
		if !s.Padded {
			s.keep(c)
		}
	case c == ' ' && s.state >= atClose && s.Padded:
		s.state = afterClose
	case c == '\\' && s.Quotes == sheaf.QuotesEscape:
		s.beginText()
		s.state = inTextEscape
	default:
		s.beginText()
		if quote {
			s.bare.add(line)
		} else if c == '"' {
			s.textQuotes++
		}
		s.keep(c)
	}
	return false
}

// beginText continues the value as unquoted text.
func (s *Scanner) beginText() {
	if s.state >= atClose {
		s.Malformed.add(s.quoteLine)
	}
	s.state = inText
}

func (s *Scanner) keep(b ...byte) {
	s.overflow = s.overflow || len(s.text)+len(s.ends)+len(b) > s.Keep
	if !s.overflow {
		s.text = append(s.text, b...)
	}
}

func (s *Scanner) endValue() {
	s.values++
	s.state = atValue
	s.keep()
	if s.Keep > 0 && !s.overflow {
		s.ends = append(s.ends, len(s.text))
	}
}

func (s *Scanner) endRecord() {
	s.endValue()
	s.ended = true
	if !s.filled {
		return
	}
	s.records++
	if s.records == 1 {
		s.columns, s.minColumns, s.last = s.values, s.values, s.values
	}
	if s.values != s.last {
		s.ragged++
	}
	s.last, s.minColumns = s.values, min(s.minColumns, s.values)
	s.endSum += s.Line
	s.crlf += int64(min(s.returns, 1))
}

func (s *Scanner) begin() {
	s.RecordLine, s.values, s.returns, s.filled, s.ended, s.overflow = s.Line, 0, 0, false, false, false
	s.text, s.ends = s.text[:0], s.ends[:0]
}

// InQuotes reports whether the text so far ends within a quoted value.
func (s *Scanner) InQuotes() bool { return s.state == inQuotes || s.state == inQuoteEscape }

// Close ends the text. It reports whether that ends a record, which has no line end.
func (s *Scanner) Close() bool {
	if s.ended || !s.filled {
		return false
	}
	if s.InQuotes() {
		s.Malformed.add(s.quoteLine)
	}
	if s.state == inTextEscape {
		s.keep('\\')
	}
	s.endRecord()
	return true
}

// Values appends the values of the record that has just ended to list: none for an empty line. They are valid until the
// next call of Scan. ok is false if the record is longer than Keep.
func (s *Scanner) Values(list [][]byte) (values [][]byte, ok bool) {
	if !s.filled || s.overflow {
		return list, !s.overflow
	}
	from := 0
	for _, end := range s.ends {
		list, from = append(list, s.text[from:end]), end
	}
	return list, true
}
