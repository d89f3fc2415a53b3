package pieces

import (
	"bytes"
	"encoding/csv"
	"io"
)

const (
	// headBytes is how much of a file is read to judge its first line.
	headBytes = 64 << 10
	// tableRows is how many rows must have equally many fields for a file to look like a table.
	tableRows = 5
)

// DoubtfulHeader finds a file whose pieces all begin with a line that may be a record, not a header. It returns the file's name, that
// line, and the number of header lines.
func (s *Set) DoubtfulHeader() (name, line string, lines int) {
	for _, f := range s.files {
		if f.header.DoubtfulNames != "" && len(f.pieces) > 1 {
			return f.name, f.header.DoubtfulNames, f.header.Lines
		}
	}
	return "", "", 0
}

// TableCutAsLines returns the name of a file that begins like a table, but is cut as lines because it has no extension such as .csv.
func (s *Set) TableCutAsLines() (name string) {
	if s.options.Header != nil {
		return ""
	}
	for _, f := range s.files {
		if f.mayBeTable && f.header.Lines == 0 && len(f.pieces) > 1 {
			return f.name
		}
	}
	return ""
}

func looksLikeTable(head []byte) bool {
	if len(head) == 0 || head[0] == '{' || head[0] == '[' { // JSON has commas too
		return false
	}
	return isTable(head, ',') || isTable(head, '\t')
}

func isTable(head []byte, separator rune) bool {
	r := csv.NewReader(bytes.NewReader(head))
	r.Comma, r.LazyQuotes = separator, true
	for row := range tableRows {
		fields, err := r.Read()
		if err != nil || len(fields) < 2 {
			// With very wide rows, the head ends before tableRows. Two whole rows are enough then.
			return row >= 2 && r.InputOffset() == int64(len(head))
		}
	}
	return true
}

// headWriter keeps the first headBytes.
type headWriter []byte

func (w *headWriter) Write(b []byte) (int, error) {
	n := min(len(b), headBytes-len(*w))
	*w = append(*w, b[:n]...)
	if n < len(b) {
		return n, io.ErrShortWrite
	}
	return n, nil
}
