package command

import (
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
	"unicode"
	"unicode/utf8"

	"charm.land/lipgloss/v2"
	"github.com/dustin/go-humanize"
)

var (
	red    = lipgloss.NewStyle().Foreground(lipgloss.Red)
	green  = lipgloss.NewStyle().Foreground(lipgloss.Green)
	yellow = lipgloss.NewStyle().Foreground(lipgloss.Yellow)
	dim    = lipgloss.NewStyle().Faint(true)
	plain  = lipgloss.NewStyle()
)

// colour styles the first line of s if w is a terminal.
func (e *env) colour(w io.Writer, s string, style lipgloss.Style) string {
	if e.noColor || !terminal(w) {
		return s
	}
	first, rest, more := strings.Cut(s, "\n")
	if s = style.Render(first); more {
		s += "\n" + rest
	}
	return s
}

// hint prints a suggestion or progress message to stderr, unless -q is set.
func (e *env) hint(format string, args ...any) {
	if !e.quiet {
		fmt.Fprintln(e.err, e.colour(e.err, e.next(fmt.Sprintf(format, args...)), dim))
	}
}

// warn reports a likely mistake that does not stop the command.
func (e *env) warn(text string) {
	fmt.Fprintln(e.err, e.colour(e.err, "warning: "+e.next(text), yellow))
}

// forPrograms reports whether the command prints IDs, JSON or a template, and nothing else.
func (e *env) forPrograms() bool { return e.quiet || e.json || e.template != "" }

// shaped prints v in the format that -json, -t or -q selects, and reports whether one of them is set.
func (e *env) shaped(v any, ids ...string) (bool, error) {
	e.usedFormat = true
	if e.json && e.template != "" {
		e.warn("-t has no effect with -json")
	}
	switch {
	case e.json:
		enc := json.NewEncoder(e.out)
		enc.SetIndent("", "  ")
		return true, enc.Encode(v)
	case e.template != "":
		return true, printTemplate(e.out, e.template, v)
	case e.quiet:
		for _, id := range ids {
			fmt.Fprintln(e.out, id)
		}
		return true, nil
	}
	return false, nil
}

// table prints rows in aligned columns; the first row is the heading.
func (e *env) table(rows [][]string) error {
	w := tabwriter.NewWriter(e.out, 0, 4, 2, ' ', 0)
	for _, r := range rows {
		for i := range r {
			r[i] = printable(r[i])
		}
		fmt.Fprintln(w, strings.Join(r, "\t"))
	}
	return w.Flush()
}

// printable escapes control characters in text from tasks and file names, which could otherwise control the terminal, and bytes
// that are not UTF-8.
func printable(s string) string {
	if !strings.ContainsFunc(s, unicode.IsControl) && utf8.ValidString(s) {
		return s
	}
	var b strings.Builder
	for i, r := range s {
		switch {
		case r == utf8.RuneError && !strings.HasPrefix(s[i:], string(r)):
			fmt.Fprintf(&b, `\x%02x`, s[i])
		case r != '\t' && unicode.IsControl(r):
			fmt.Fprintf(&b, `\x%02x`, r)
		default:
			b.WriteRune(r)
		}
	}
	return b.String()
}

// block indents each line of a text and makes it printable.
func block(s, indent string) string {
	lines := strings.Split(strings.TrimRight(s, "\n"), "\n")
	for i := range lines {
		lines[i] = indent + printable(lines[i])
	}
	return strings.Join(lines, "\n")
}

// counted formats a number with its noun, adding an s for the plural.
func counted(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return humanize.Comma(int64(n)) + " " + noun + "s"
}
