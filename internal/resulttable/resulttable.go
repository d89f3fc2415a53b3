// Package resulttable writes results.csv, which has a row for each partition of a run over rows or a sweep.
package resulttable

import (
	"encoding/csv"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
)

// Header returns the names of the table's columns: those of the job, the outcome, the keys that tasks printed, and the last line. A
// prefix makes each name unique.
func Header(columns, keys []string) []string {
	header := slices.Clone(columns)
	unique := func(prefix, name string, taken ...string) string {
		for slices.Contains(header, name) || slices.Contains(taken, name) {
			name = prefix + name
		}
		return name
	}
	header = append(header, unique("run_", "status"))
	header = append(header, unique("run_", "exit_code"))
	lastLine := unique("run_", "last_line")
	for _, key := range keys {
		header = append(header, unique("result_", key, lastLine))
	}
	return append(header, lastLine)
}

// Writer writes rows as CSV that is safe to open in a spreadsheet.
type Writer struct{ csv *csv.Writer }

// NewWriter returns a buffered writer.
func NewWriter(w io.Writer) *Writer { return &Writer{csv.NewWriter(w)} }

// Write writes a row. It may change cells.
func (w *Writer) Write(cells []string) error {
	for i, s := range cells {
		cells[i] = escapeCell(s)
	}
	return wrapError(w.csv.Write(cells))
}

// Flush writes the buffered rows.
func (w *Writer) Flush() error {
	w.csv.Flush()
	return wrapError(w.csv.Error())
}

func wrapError(err error) error {
	if err != nil {
		return fmt.Errorf("write the table of results: %w", err)
	}
	return nil
}

// escapeCell puts an apostrophe before any text that a spreadsheet would run as a formula. A spreadsheet that splits lines
// at semicolons or tabs ignores our quotes, so a cell can also begin after each of those and after a line end.
// There a sign is common in data, such as a strand or an option. It counts only before a character with which a formula can
// call a function or a program, or refer to another sheet.
func escapeCell(s string) string {
	var b strings.Builder
	if strings.HasPrefix(s, "\t") || strings.HasPrefix(s, "\r") {
		b.WriteByte('\'')
	}
	lastCall := strings.LastIndexAny(s, "(|!")
	for start := 0; start < len(s); {
		part := s[start:]
		if i := strings.IndexAny(part, ";\t\r\n"); i >= 0 {
			part = part[:i+1]
		}
		marks := "=@"
		if start == 0 || start < lastCall {
			marks = "=@+-"
		}
		if isFormula(strings.TrimRight(part, ";\t\r\n"), marks) {
			b.WriteByte('\'')
		}
		b.WriteString(part)
		start += len(part)
	}
	return b.String()
}

// isFormula reports whether a cell begins with one of marks, after any quotes and spaces. Numbers with a sign do not.
func isFormula(s, marks string) bool {
	s = strings.TrimLeft(s, `" `)
	if s == "" || !strings.ContainsRune(marks, rune(s[0])) {
		return false
	}
	_, err := strconv.ParseFloat(strings.Replace(s, ",", ".", 1), 64)
	return err != nil
}
