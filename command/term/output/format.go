package output

import (
	"strings"

	"github.com/charmbracelet/x/ansi"

	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/sheaf"
)

// MaxRowBytes limits how much of a partition's row or sweep values is shown.
const MaxRowBytes = 120

// Indent escapes and indents each line of s.
func Indent(s, indent string) string {
	lines := strings.Split(strings.TrimRight(s, "\n"), "\n")
	for i := range lines {
		lines[i] = indent + phrase.Escape(lines[i])
	}
	return strings.Join(lines, "\n")
}

// Truncate cuts s to n columns, including an ellipsis.
func Truncate(s string, n int) string {
	return ansi.Truncate(s, max(n, 1), sheaf.Ellipsis)
}
