package shellscript

import (
	"strings"

	"github.com/sheaf-run/agent/sheaf/lazy"
)

// Reading is a way to split a text at the characters that end a path, in a shell or in the option of a program.
type Reading struct{ word lazy.Pattern }

// Readings serve texts in any language. The first keeps quoted text and escapes together; the second splits those too, and lists such
// as a:b. The stored state of -resume depends on them.
var Readings = []Reading{
	{lazy.Regexp(`>|"[^"]*"|'[^']*'|(?:\\.|[^\s;|&()<>'"=` + "`" + `])+`)},
	{lazy.Regexp(`>|[^\s;|&()<>'"=:,@` + "`" + `]+`)},
}

var escapedCharacter = lazy.Regexp(`\\(.)`)

// Words returns the words of a text. ">" is one too.
func (r Reading) Words(text string) []string { return r.word.FindAllString(text, -1) }

// Unquote removes the quotes and the backslashes of a word.
func Unquote(word string) string { return Unescape(strings.Trim(word, `"'`)) }

// Unescape replaces each backslash with the character after it. It turns a glob without wildcards into the path that it matches.
func Unescape(text string) string {
	if !strings.Contains(text, `\`) {
		return text
	}
	return escapedCharacter.ReplaceAllString(text, "$1")
}
