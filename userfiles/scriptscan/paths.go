package scriptscan

import (
	"strings"
	"unicode"

	"github.com/sheaf-run/agent/sheaf/lazy"
)

// field matches what a program fills into a string: a variable, or a field of a format.
var field = lazy.Regexp(`\$?\{[^{}]*\}|\$\{?\w*|%\d*[sd]`)

// FieldsToGlob replaces the parts of a path that a program computes, as in data/%d.csv and data/$name, with *.
func FieldsToGlob(path string) string { return field.ReplaceAllString(path, "*") }

// HasName reports whether a word has a letter or a digit. Others, such as . and *, have many meanings besides paths.
func HasName(word string) bool {
	return strings.ContainsFunc(word, func(r rune) bool { return unicode.IsLetter(r) || unicode.IsDigit(r) })
}
