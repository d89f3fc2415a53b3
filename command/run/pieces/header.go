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

// DoubtfulHeader returns a file whose pieces repeat a line that may be a record instead of the names of its columns, that line,
// and its number.
func (s *Set) DoubtfulHeader() (name, line string, lines int) {
	for _, f := range s.files {
		if f.header.DoubtfulNames != "" && len(f.pieces) > 1 {
			return f.name, f.header.DoubtfulNames, f.header.Lines
		}
	}
	return "", "", 0
}

// TableCutAsLines returns a file or stream that begins like a table, but is cut as lines because no name tells its kind.
func (s *Set) TableCutAsLines() (name string) {
	for _, f := range s.files {
		if f.mayBeTable && f.header.Lines == 0 && s.options.Header == nil && len(f.pieces) > 1 {
			return f.name
		}
	}
	return ""
}

func looksLikeTable(head []byte) bool {
	return len(head) > 0 && head[0] != '{' && head[0] != '[' && (isTable(head, ',') || isTable(head, '\t')) // JSON has commas too
}

func isTable(head []byte, separator rune) bool {
	r := csv.NewReader(bytes.NewReader(head))
	r.Comma, r.LazyQuotes = separator, true
	for row := range tableRows {
		if fields, err := r.Read(); err != nil || len(fields) < 2 {
			return row >= 2 && r.InputOffset() == int64(len(head)) // wide rows fill the head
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
