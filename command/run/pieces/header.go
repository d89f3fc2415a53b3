package pieces

import (
	"bytes"
	"context"
	"encoding/csv"
	"io"
	"strings"

	"github.com/sheaf-run/agent/data/records"
)

const (
	// headBytes is how much of a file is read to judge its first line.
	headBytes = 64 << 10
	// tableRows is how many rows must have equally many fields for a file to look like a table.
	tableRows = 5
)

// DoubtfulHeader returns a file whose first line is repeated in its pieces by default and may be a record, and that line.
func (s *Set) DoubtfulHeader(ctx context.Context) (name, line string) {
	for _, f := range s.files {
		if s.options.Header != nil || f.header == 0 || len(f.pieces) < 2 {
			continue
		}
		in, err := f.open()
		if err != nil {
			continue // its tasks report it
		}
		var head headWriter
		_, _ = records.Write(ctx, &head, f.source(in), &f.pieces[0]), f.release(in) // likewise; a full head ends the copy
		if lines := strings.SplitN(string(head), "\n", 3); len(lines) < 2 || !records.IsHeader(lines[0], lines[1]) {
			return f.name, strings.TrimSpace(lines[0])
		}
	}
	return "", ""
}

// DefaultHeader returns a file whose first line is repeated in its pieces by default, and the number of these.
func (s *Set) DefaultHeader() (name string, pieces int) {
	for _, f := range s.files {
		if s.options.Header == nil && f.header > 0 && len(f.pieces) > 1 {
			return f.name, len(f.pieces)
		}
	}
	return "", 0
}

// TableCutAsLines returns a file or stream that begins like a table, but is cut as lines because no name tells its kind.
func (s *Set) TableCutAsLines() (name string) {
	for _, f := range s.files {
		if f.mayBeTable && s.options.Header == nil && len(f.pieces) > 1 {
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
	if *w = append(*w, b[:n]...); n < len(b) {
		return n, io.ErrShortWrite
	}
	return n, nil
}
