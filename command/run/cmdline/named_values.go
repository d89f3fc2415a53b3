package cmdline

import (
	"errors"
	"io/fs"
	"os"
	"slices"
	"strings"
	"unicode"

	"mvdan.cc/sh/v3/pattern"
)

// NamedFiles is NamedPaths, followed by what the values of rows and lines would name as words of the command.
func (c *Command) NamedFiles() func(member int) []string {
	named := c.NamedPaths()
	if c.hasFiles() {
		return named
	}
	return func(member int) []string { return appendValueGlobs(named(member), c.list.Values(member)) }
}

// appendValueGlobs appends the paths within lists such as a.fq,b.fq, globs, and the files of a prefix such as idx/g. A word without a dot
// or a slash is taken for text, and costs nothing.
func appendValueGlobs(globs, values []string) []string {
	var prefixes []string // last, because their number depends on what exists
	for _, value := range values {
		if !strings.ContainsAny(value, "./") {
			continue
		}
		for field := range strings.FieldsSeq(value) {
			if strings.Contains(field, "://") {
				continue
			}
			for word := range strings.FieldsFuncSeq(field, func(r rune) bool { return strings.ContainsRune(",;:=@|&()<>'\"`", r) }) {
				word = word[len(pathLead.FindString(word)):]
				if !strings.ContainsAny(word, "./") || !strings.ContainsFunc(word, unicode.IsLetter) {
					continue
				}
				isGlob := pattern.HasMeta(word, 0)
				if (isGlob || word != value) && !slices.Contains(globs, word) {
					globs = append(globs, word)
				}
				if !isGlob && strings.Contains(word, "/") && !strings.HasSuffix(word, "/") {
					if _, err := os.Lstat(word); errors.Is(err, fs.ErrNotExist) {
						prefixes = append(prefixes, word+".*")
					}
				}
			}
		}
	}
	return append(globs, prefixes...)
}
