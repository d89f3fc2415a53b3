// Package glob is the one language of globs: for splits, and for the items of a command in a directory or a bucket. It is that of
// doublestar, with the ranges and named classes of a shell. A glob is matched name by name, so that a walk can leave out directories.
package glob

import (
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/unicode/norm"

	"github.com/sheaf-run/agent/sheaf"
)

const (
	// MaxBytes is the longest glob: the longest path of most systems.
	MaxBytes = 4096
	// maxAlternatives limits the expansion of braces, since each alternative costs time for every name. Nested braces
	// can give 2^n alternatives.
	maxAlternatives = 1024
)

// Dots says which wildcards match the leading dot of a name.
type Dots int

// The values of Dots.
const (
	MatchDotfiles Dots = iota // all do
	SkipDotDirs               // all but **
	SkipDotfiles              // none does, as in a shell
)

// Glob is a compiled glob.
type Glob struct {
	Patterns [][]Segment // alternatives that differ in more than one segment
	IsDeep   bool        // it contains **
	DirsOnly bool        // it ends in a slash
}

// IsRoot reports whether the glob is "/": the base itself.
func (g *Glob) IsRoot() bool { return len(g.Patterns) == 1 && len(g.Patterns[0]) == 0 }

func invalid(text, problem, hint string) error {
	return sheaf.Invalid.Errorf("glob %q %s", text, problem).WithHint(hint)
}

// Compile checks and compiles a glob below a base. Its errors are of class Invalid, and have a hint.
func Compile(text string, dots Dots) (*Glob, error) {
	switch {
	case text == "":
		return nil, invalid(text, "is empty",
			`write "/*" for each top-level file and directory, "/**" for every file, or "/" for the whole tree as one`)
	case len(text) > MaxBytes:
		return nil, sheaf.Invalid.Errorf("the glob is %d bytes long", len(text)).
			WithLimit(strconv.Itoa(MaxBytes) + " bytes").WithHint("shorten it")
	case !utf8.ValidString(text), strings.IndexByte(text, 0) >= 0:
		return nil, invalid(text, "is not text", "leave out NUL and bytes that are not UTF-8; match them with ?")
	}
	normal, err := normalize(text)
	if err != nil {
		return nil, err
	}
	g := &Glob{DirsOnly: strings.HasSuffix(text, "/")}
	if composed := norm.NFC.String(text); composed != text {
		// Names are matched both as they are and in composed form, so the glob needs both forms too.
		if other, err := Compile(composed, dots); err == nil {
			g.Patterns = other.Patterns
		}
	}
	flat, err := expandSlashBraces(text, cutSegments(normal))
	if err != nil {
		return nil, err
	}
	for _, parts := range flat {
		var pattern []Segment
		for _, part := range slices.DeleteFunc(parts, func(part string) bool { return part == "" || part == "." }) {
			s, err := compileSegment(text, part, dots)
			if err != nil {
				return nil, err
			}
			if s.literals[".."] {
				return nil, invalid(text, `has a ".."`, "set base_path to where the files are, and write the glob from there")
			}
			g.IsDeep = g.IsDeep || s.IsDeep
			pattern = append(pattern, s)
		}
		g.Patterns = append(g.Patterns, pattern)
	}
	return g, nil
}

// cutSegments splits a normalized glob at the slashes outside braces.
func cutSegments(normal string) (parts []string) {
	depth, from := 0, 0
	for i := 0; i < len(normal); i++ {
		switch normal[i] {
		case '\\':
			i++
		case '{':
			depth++
		case '}':
			depth--
		case '/':
			if depth == 0 {
				parts, from = append(parts, normal[from:i]), i+1
			}
		}
	}
	return append(parts, normal[from:])
}

// Composed returns the NFC form of a name, if that is another one. macOS decomposes the accents in names, and editors do not.
func Composed(name string) (composed string, differs bool) {
	if isASCII(name) || norm.NFC.IsNormalString(name) || !utf8.ValidString(name) {
		return name, false
	}
	return norm.NFC.String(name), true
}

func isASCII(s string) bool {
	for i := range len(s) {
		if s[i] >= utf8.RuneSelf {
			return false
		}
	}
	return true
}
