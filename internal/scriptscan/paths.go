package scriptscan

import (
	"regexp"
	"strings"
	"unicode"
)

var (
	// field matches what a program fills into a string: a variable, or a field of a format.
	field = regexp.MustCompile(`\$?\{[^{}]*\}|\$\{?\w*|%\d*[sd]`)
	// parentPath matches the ways in which scripts go up from a directory, such as ../conf, join("..", "conf") and parent.parent.
	parentPath = regexp.MustCompile(`(^|[^.])\.\./|["'/]\.\.["']|pardir|\.parent\.parent|\.parents\[|dirname\((os\.path\.)?dirname`)
)

// FieldsToGlob replaces the parts of a path that a program computes, as in data/%d.csv and data/$name, with *.
func FieldsToGlob(path string) string { return field.ReplaceAllString(path, "*") }

// NamesParent reports whether a text refers to a directory above its own.
func NamesParent(text string) bool { return parentPath.MatchString(text) }

// HasName reports whether a word has a letter or a digit. Others, such as . and *, have many meanings besides paths.
func HasName(word string) bool {
	return strings.ContainsFunc(word, func(r rune) bool { return unicode.IsLetter(r) || unicode.IsDigit(r) })
}
