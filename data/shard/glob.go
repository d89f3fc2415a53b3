package shard

import (
	"fmt"
	"strconv"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/unicode/norm"

	"github.com/sheaf-run/agent/sheaf"
)

const (
	// maxGlob is the longest glob in bytes: the longest path of most systems.
	maxGlob = 4096

	// maxSegments limits base path and glob together, so that the matching positions in a pattern fit in one word.
	maxSegments = 63

	// maxAlternatives limits the expansion of braces, since each alternative costs time for every name. Nested braces
	// can give 2^n alternatives.
	maxAlternatives = 1024
)

// glob is a parsed glob.
type glob struct {
	patterns [][]segment // alternatives that differ in more than one segment
	deep     bool        // it contains **
	dirsOnly bool        // it ended in a slash
}

// isRoot reports whether the glob is "/": the base itself.
func (g *glob) isRoot() bool { return len(g.patterns) == 1 && len(g.patterns[0]) == 0 }

func globError(pattern, msg, hint string) error {
	return sheaf.Invalid.Errorf("glob %q %s", pattern, msg).WithField("split.glob").WithHint(hint)
}

// parseGlob checks and parses a glob.
func parseGlob(pattern string) (*glob, error) {
	switch {
	case pattern == "":
		return nil, globError(pattern, "is empty",
			`write "/*" for each top-level file and directory, "/**" for every file, or "/" for the whole tree as one`)
	case len(pattern) > maxGlob:
		return nil, sheaf.Invalid.Errorf("the glob is %d bytes long", len(pattern)).WithField("split.glob").
			WithLimit(strconv.Itoa(maxGlob) + " bytes").WithHint("shorten it")
	case !utf8.ValidString(pattern), strings.IndexByte(pattern, 0) >= 0:
		return nil, globError(pattern, "is not text", "leave out NUL and bytes that are not UTF-8; match them with ?")
	}
	parts, err := cutSegments(pattern)
	if err != nil {
		return nil, err
	}
	g := &glob{dirsOnly: strings.HasSuffix(pattern, "/") && !isEscaped(pattern, len(pattern)-1)}
	if composed := norm.NFC.String(pattern); composed != pattern {
		// Names are matched both as they are and in composed form, so the glob needs both forms too.
		if other, err := parseGlob(composed); err == nil {
			g.patterns = other.patterns
		}
	}
	flat, err := expandSlashBraces(pattern, parts)
	if err != nil {
		return nil, err
	}
	for _, parts := range flat {
		var p []segment
		for _, part := range parts {
			if part == "" || part == "." {
				continue
			}
			seg, err := parseSegment(pattern, part)
			if err != nil {
				return nil, err
			}
			g.deep = g.deep || seg.deep
			p = append(p, seg)
		}
		if len(p) > maxSegments {
			return nil, sheaf.Invalid.Errorf("the glob has %d segments", len(p)).WithField("split.glob").
				WithLimit(strconv.Itoa(maxSegments)).WithHint("use ** for many levels")
		}
		g.patterns = append(g.patterns, p)
	}
	return g, nil
}

// isEscaped reports whether the byte at i is escaped by a backslash.
func isEscaped(pattern string, i int) bool {
	n := 0
	for i--; i >= 0 && pattern[i] == '\\'; i-- {
		n++
	}
	return n%2 == 1
}

// cutSegments splits a glob at the slashes outside braces. It rejects malformed globs.
func cutSegments(pattern string) (parts []string, err error) {
	depth, from := 0, 0
	for i := 0; i < len(pattern); i++ {
		switch pattern[i] {
		case '\\':
			i++
			if i == len(pattern) {
				return nil, globError(pattern, "ends in a backslash", `write "\\\\" for a backslash itself`)
			}
			if pattern[i] == '/' {
				return nil, globError(pattern, "escapes a slash", "no name contains a slash: leave the backslash out")
			}
		case '[':
			end, err := classEnd(pattern, i)
			if err != nil {
				return nil, err
			}
			i = end
		case '{':
			depth++
		case '}':
			depth--
			if depth < 0 {
				return nil, globError(pattern, "closes a } that no { opened", `write "\\}" for the character itself`)
			}
		case '*':
			if i+1 < len(pattern) && pattern[i+1] == '*' && depth > 0 {
				return nil, globError(pattern, "has a ** inside braces", "write the alternatives as globs of their own, or move ** out")
			}
		case '/':
			if depth == 0 {
				parts = append(parts, pattern[from:i])
				from = i + 1
			}
		}
	}
	if depth > 0 {
		return nil, globError(pattern, "has a { that is not closed", `close it, or write "\\{" for the character itself`)
	}
	return append(parts, pattern[from:]), nil
}

// classEnd returns the end of the character class that begins at i.
func classEnd(pattern string, i int) (int, error) {
	unclosed := func() error {
		return globError(pattern, "has a [ that is not closed", `close it, or write "\\[" for the character itself`)
	}
	j := i + 1
	if j < len(pattern) && (pattern[j] == '^' || pattern[j] == '!') {
		j++
	}
	if j < len(pattern) && pattern[j] == ']' {
		return 0, globError(pattern, "has an empty class []", "put characters into it")
	}
	low := rune(-1) // possible start of a range
	for j < len(pattern) && pattern[j] != ']' {
		if low >= 0 && pattern[j] == '-' && j+1 < len(pattern) && pattern[j+1] != ']' {
			high, next, ok := classRune(pattern, j+1)
			if !ok {
				return 0, unclosed()
			}
			if high < low {
				return 0, globError(pattern, fmt.Sprintf("has the range %c-%c, which is empty", low, high), "write the lower end first")
			}
			low, j = -1, next
			continue
		}
		r, next, ok := classRune(pattern, j)
		if !ok {
			return 0, unclosed()
		}
		low, j = r, next
	}
	if j >= len(pattern) {
		return 0, unclosed()
	}
	return j, nil
}

// classRune reads one character of a class, escaped or not.
func classRune(pattern string, i int) (r rune, next int, ok bool) {
	if pattern[i] == '\\' {
		i++
	}
	if i >= len(pattern) {
		return 0, 0, false
	}
	r, n := utf8.DecodeRuneInString(pattern[i:])
	return r, i + n, true
}
