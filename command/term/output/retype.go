package output

import (
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/sheaf/lazy"
)

// barePlaceholder matches the placeholders that shells leave alone.
var barePlaceholder = lazy.Regexp(`\{[\w/]*\.?\}`)

// Retype returns arguments as a user types them into a shell: quoted where necessary, with bare placeholders.
func Retype(args []string) string {
	words := make([]string, len(args))
	for i, arg := range args {
		if plain := barePlaceholder.ReplaceAllString(arg, "x"); PosixQuote(plain) != plain {
			arg = PosixQuote(arg)
		} else if i > 0 && arg == "agent" { // an item, which Adapt must not take for the program
			arg = "'agent'"
		}
		words[i] = arg
	}
	return strings.Join(words, " ")
}

// PosixQuote returns a word for any POSIX shell. printf writes the bytes that a terminal would not show or copy.
func PosixQuote(s string) string {
	if s == "" {
		return "''"
	}
	var b strings.Builder
	for s != "" {
		n := spanPrintable(s, true)
		switch text := s[:n]; {
		case n == 0:
			n = spanPrintable(s, false)
			b.WriteString(`"$(printf '`)
			for i := range n {
				fmt.Fprintf(&b, `\%03o`, s[i])
			}
			b.WriteString(`')"`)
		case strings.Contains(text, "'") && !strings.ContainsAny(text, "\"$`\\!"):
			b.WriteString(`"` + text + `"`)
		default:
			b.WriteString(phrase.ShellQuote(text))
		}
		s = s[n:]
	}
	return b.String()
}

// spanPrintable returns the length of the prefix whose characters are all printable, or all not. A newline counts as printable.
func spanPrintable(s string, want bool) int {
	for i := 0; i < len(s); {
		r, n := utf8.DecodeRuneInString(s[i:])
		isInvalid := r == utf8.RuneError && n == 1
		printable := r == '\n' || (unicode.IsPrint(r) && !isInvalid)
		if printable != want {
			return i
		}
		i += n
	}
	return len(s)
}
