// Package phrase formats the parts of messages: the user's text, numbers, shell words and remedies. It prints nothing.
package phrase

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/dustin/go-humanize"

	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/lazy"
)

// Escape escapes control characters and invalid UTF-8, so that task output and file names cannot control the terminal.
func Escape(s string) string {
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

// Comma formats a number with thousands separators.
func Comma[T int | int64 | uint64](n T) string { return humanize.Comma(int64(n)) }

// Bytes formats a size in binary units.
func Bytes[T int64 | float64](n T) string { return humanize.IBytes(uint64(n)) }

// Count formats a number with a regular noun: "1 file", "2,000 files".
func Count[T int | int64 | uint64](n T, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return Comma(n) + " " + noun + "s"
}

var shellSpecial = lazy.Regexp(`[^\w./+=:,@%-]`)

// ShellQuote quotes a word for a shell, if necessary.
func ShellQuote(s string) string {
	if !shellSpecial.MatchString(s) {
		return s
	}
	return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
}

// ShellJoin returns a command line with these words.
func ShellJoin(words []string) string {
	quoted := make([]string, len(words))
	for i, word := range words {
		quoted[i] = cmp.Or(ShellQuote(word), "''")
	}
	return strings.Join(quoted, " ")
}

// WithHint returns the message of an error, followed by its hint.
func WithHint(err error) string {
	e, ok := errors.AsType[*sheaf.Error](err)
	if ok && e.Hint != "" {
		return err.Error() + "\n" + e.Hint
	}
	return err.Error()
}
