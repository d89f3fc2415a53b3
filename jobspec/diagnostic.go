package jobspec

import (
	"bytes"
	"cmp"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/sheaf-run/agent/sheaf"
)

// Diagnostic is an error or a warning, with its position. Line and Column start at 1. They are 0 if there is no
// position, for example for a flag.
type Diagnostic struct {
	Problem *sheaf.Error `json:"problem"`
	File    string       `json:"file,omitempty"`
	Line    int          `json:"line,omitempty"`
	Column  int          `json:"column,omitempty"`
	Width   int          `json:"width,omitempty"`  // number of columns to mark
	Source  string       `json:"source,omitempty"` // the source line
}

// Error returns position, message and limit on one line.
func (d Diagnostic) Error() string {
	position := escapeControl(d.File)
	if d.Line > 0 {
		position += fmt.Sprintf(":%d:%d", d.Line, d.Column)
	}
	if position != "" {
		position += ": "
	}
	return position + escapeControl(d.Problem.Error())
}

// Unwrap returns the error without its position.
func (d Diagnostic) Unwrap() error { return d.Problem }

// sourceColumns is the maximum length of a source line in a message. Longer lines are cut around the position, so that
// even a megabyte on one line stays readable.
const sourceColumns = 120

// Text returns the message, the source line with a marker below the position, and the hint, on separate lines. Control
// characters are escaped.
func (d Diagnostic) Text() string {
	var b strings.Builder
	b.WriteString(d.Error())
	b.WriteByte('\n')
	if d.Line > 0 {
		runes, column := []rune(d.Source), max(0, min(d.Column-1, utf8.RuneCountInString(d.Source)))
		width := max(1, min(d.Width, len(runes)-column))
		from := max(0, min(column-sourceColumns/2, len(runes)-sourceColumns))
		dst := min(len(runes), from+sourceColumns)
		before, marked, after := escapeControl(string(runes[from:column])), escapeControl(string(runes[column:min(column+width, dst)])), ""
		if column+width < dst {
			after = escapeControl(string(runes[column+width : dst]))
		}
		fmt.Fprintf(&b, "%5d | %s%s%s\n", d.Line, before, marked, after)
		fmt.Fprintf(&b, "      | %s%s\n",
			strings.Repeat(" ", utf8.RuneCountInString(before)), strings.Repeat("^", max(1, utf8.RuneCountInString(marked))))
	}
	if d.Problem.Hint != "" {
		fmt.Fprintf(&b, "      = %s\n", escapeControl(d.Problem.Hint))
	}
	return b.String()
}

// Diagnostics are errors sorted by position. The class of the error is that of the first one, which errors.As
// returns as a *sheaf.Error.
type Diagnostics []Diagnostic

// Error returns the text of all diagnostics.
func (ds Diagnostics) Error() string {
	var b strings.Builder
	for i, d := range ds {
		if i > 0 {
			b.WriteByte('\n')
		}
		b.WriteString(d.Text())
	}
	return strings.TrimSuffix(b.String(), "\n")
}

// Unwrap returns the diagnostics as errors.
func (ds Diagnostics) Unwrap() []error {
	errs := make([]error, len(ds))
	for i, d := range ds {
		errs[i] = d
	}
	return errs
}

// comparePositions orders diagnostics by position.
func comparePositions(a, b Diagnostic) int {
	return cmp.Or(cmp.Compare(a.File, b.File), cmp.Compare(a.Line, b.Line), cmp.Compare(a.Column, b.Column))
}

// orNil returns ds as an error, or nil if it is empty.
func (ds Diagnostics) orNil() error {
	if len(ds) == 0 {
		return nil
	}
	return ds
}

// Warnings report valid but suspicious parts of a jobspec.
type Warnings []Diagnostic

// maxDiagnostics is the maximum number of reported errors. More of them usually have the same cause, and a malicious
// file must not cause megabytes of text.
const maxDiagnostics = 50

// truncate removes the diagnostics beyond maxDiagnostics and reports their number.
func (ds Diagnostics) truncate() Diagnostics {
	if len(ds) <= maxDiagnostics {
		return ds
	}
	rest := len(ds) - maxDiagnostics
	return append(ds[:maxDiagnostics:maxDiagnostics],
		Diagnostic{File: ds[0].File, Problem: sheaf.Invalid.Errorf("and %d more errors", rest).WithLimit(fmt.Sprint(maxDiagnostics))})
}

// lineAt returns the 1-based line and column of a byte offset, and the text of the line.
func lineAt(src []byte, offset int) (line, column int, text string) {
	offset = max(0, min(offset, len(src)))
	start := bytes.LastIndexByte(src[:offset], '\n') + 1
	end := len(src)
	if i := bytes.IndexByte(src[start:], '\n'); i >= 0 {
		end = start + i
	}
	return bytes.Count(src[:start], []byte{'\n'}) + 1, utf8.RuneCount(src[start:offset]) + 1, strings.TrimSuffix(string(src[start:end]),
		"\r")
}

// diagnosticAt returns a diagnostic for a range of bytes of src.
func diagnosticAt(file string, src []byte, from, dst int, p *sheaf.Error) Diagnostic {
	line, column, text := lineAt(src, from)
	from, dst = max(0, min(from, len(src))), max(0, min(dst, len(src)))
	width := 1
	if dst > from {
		shown, _, _ := strings.Cut(string(src[from:dst]), "\n")
		width = max(1, utf8.RuneCountInString(shown))
	}
	return Diagnostic{Problem: p, File: file, Line: line, Column: column, Width: width, Source: text}
}

// escapeControl escapes control characters, which could affect a terminal. It replaces a tab with a space, to keep the
// marker aligned.
func escapeControl(s string) string {
	if utf8.ValidString(s) && strings.IndexFunc(s, func(r rune) bool { return !unicode.IsPrint(r) && r != utf8.RuneError }) < 0 {
		return s
	}
	var b strings.Builder
	for i, r := range s {
		switch {
		case r == '\t':
			b.WriteByte(' ')
		case r == utf8.RuneError && !strings.HasPrefix(s[i:], "\ufffd"):
			fmt.Fprintf(&b, `\x%02x`, s[i])
		case unicode.IsPrint(r) || r == utf8.RuneError:
			b.WriteRune(r)
		case r < 0x100:
			fmt.Fprintf(&b, `\x%02x`, r)
		default:
			fmt.Fprintf(&b, `\u%04x`, r)
		}
	}
	return b.String()
}
