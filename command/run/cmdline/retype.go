package cmdline

import (
	"regexp"
	"strings"
)

// barePlaceholder matches the placeholders that shells leave alone.
var barePlaceholder = regexp.MustCompile(`\{[\w/]*\.?\}`)

// Retype returns arguments as a user types them into a shell: quoted where necessary, with bare placeholders.
func Retype(args []string) string {
	words := make([]string, len(args))
	for i, arg := range args {
		if plain := barePlaceholder.ReplaceAllString(arg, "x"); quote(plain) != plain {
			arg = quote(arg)
		}
		words[i] = arg
	}
	return strings.Join(words, " ")
}
