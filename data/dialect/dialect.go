// Package dialect detects how a table is written, and finds its records and values. It is the one place that knows
// separators, quotes, line ends and encodings, so that rows, records and merged outputs read a table in the same way.
//
// [Detect] reads the text in each plausible dialect and picks the one that fits best: no malformed quotes, then the same
// number of values in each record, then no quotes within unquoted values. RFC 4180 wins a tie. If another dialect fits as
// well and gives other values, the result has an [Ambiguity] that names the setting for it.
package dialect

import (
	"bytes"
	"path"
	"strings"

	"github.com/sheaf-run/agent/data/decompress"
)

// Dialect describes how a table is written.
type Dialect struct {
	Separator byte
	Quotes    string // sheaf.QuotesDouble, QuotesBackslash, QuotesEscape or QuotesNone
	Padded    bool   // spaces before a value, and after a quoted one, are not part of it
	LineEnd   byte   // '\n', which any number of '\r' may precede, or '\r'
}

// Settings are the parts of a dialect that the user has set, as in sheaf.Split. Empty ones are detected.
type Settings struct{ Separator, Quotes string }

// Result is a detected dialect.
type Result struct {
	Dialect
	Preamble    int // bytes before the first record: a UTF-8 byte order mark, and the line "sep=;" of Excel
	Ambiguities []Ambiguity
}

// Ambiguity is a warning that the text may be meant differently.
type Ambiguity struct {
	Text   string
	Values bool // it concerns the values
	Ends   bool // it concerns where records end
}

// ByteOrderMark begins the UTF-8 files that some spreadsheets write.
const ByteOrderMark = "\uFEFF"

// IsTable reports whether a file's name is that of a table with separators.
func IsTable(name string) bool { return isTSV(name) || strings.EqualFold(path.Ext(name), ".csv") }

// HasTable is like [IsTable], but the file may be compressed.
func HasTable(name string) bool { return IsTable(decompress.TrimAnySuffix(name)) }

func isTSV(name string) bool {
	ext := strings.ToLower(path.Ext(name))
	return ext == ".tsv" || ext == ".tab"
}

// LineEnd returns the byte that ends the lines of a text without quoting: '\r' if it has that and no '\n'.
func LineEnd(text []byte) byte {
	if bytes.IndexByte(text, '\n') < 0 && bytes.IndexByte(text, '\r') >= 0 {
		return '\r'
	}
	return '\n'
}

// PlainLines returns the length of the first n lines of a text if they end there in every dialect, and -1 otherwise.
// Most tables begin with such lines, and need no detection to find their header.
func PlainLines(text []byte, n int) int {
	end := 0
	if bytes.HasPrefix(text, []byte(ByteOrderMark)) {
		end = len(ByteOrderMark)
	}
	for range n {
		line, _, ended := bytes.Cut(text[end:], []byte("\n"))
		end += len(line) + 1
		line = bytes.TrimRight(line, "\r")
		if !ended || bytes.ContainsAny(line, "\r\\\x00") {
			return -1
		}
		quoted := false
		for i, c := range line {
			if c != '"' {
				continue
			}
			if !quoted && i > 0 && strings.IndexByte(separators+`"`, line[i-1]) < 0 {
				return -1
			}
			quoted = !quoted
		}
		if quoted {
			return -1
		}
	}
	return end
}
