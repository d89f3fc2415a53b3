package pieces

import (
	"bufio"
	"bytes"
	"context"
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
// hasNames says that its first line has a name above a number.
func (s *Set) TableCutAsLines() (name string, hasNames bool) {
	if s.options.Header != nil {
		return "", false
	}
	for _, f := range s.files {
		if f.mayBeTable && f.header.Lines == 0 && len(f.pieces) > 1 && (name == "" || f.hasNames && !hasNames) {
			name, hasNames = f.name, f.hasNames
		}
	}
	return name, hasNames
}

// AddedHeader returns the lines with which each piece of an item's file begins, and a number for that file.
func (s *Set) AddedHeader(item int) (lines [][]byte, file int) {
	return s.file(item).headerLines, s.list.Piece(item).File
}

// readHeaders reads those lines. A piece may be gone when its output is printed.
func (s *Set) readHeaders(ctx context.Context) {
	for item := range s.pieces {
		if f := s.file(item); f.header.Lines > 0 && len(f.pieces) > 1 && f.headerLines == nil {
			r := s.Open(ctx, item)
			for lines := bufio.NewReader(r); len(f.headerLines) < f.header.Lines; {
				line, _ := lines.ReadBytes('\n') // the task of the piece reports an error
				f.headerLines = append(f.headerLines, line)
			}
			_ = r.Close() // it never fails
		}
	}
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
