package glob

import (
	"maps"
	"slices"
	"strings"

	"github.com/bmatcuk/doublestar/v4"
)

// Segment matches one name of a path or, if IsDeep, each of any number of names.
type Segment struct {
	IsDeep bool

	skipsDots bool // its wildcards do not match a leading dot
	literals  map[string]bool
	wildcards []wildcard
}

// wildcard is a pattern for one name.
type wildcard struct {
	prefix string // before its first special character
	suffix string // after its star, if that is its only special character
	glob   string // otherwise
}

// Literal returns the segment that matches a name.
func Literal(name string) Segment {
	composed, _ := Composed(name)
	return Segment{literals: map[string]bool{name: true, composed: true}}
}

// CompileSegment compiles what stands between two slashes of a glob. Unlike [Compile], it accepts "..", and bytes that are not UTF-8.
func CompileSegment(text string, dots Dots) (Segment, error) {
	normal, err := normalize(text)
	if err != nil {
		return Segment{}, err
	}
	return compileSegment(text, normal, dots)
}

// compileSegment compiles a part of the normalized form of a glob.
func compileSegment(text, part string, dots Dots) (Segment, error) {
	if part == "**" {
		return Segment{IsDeep: true, skipsDots: dots != MatchDotfiles}, nil
	}
	if indexDoubleStar(part) >= 0 {
		return Segment{}, invalid(text, "has a ** that shares its segment", "write ** alone between slashes, as in /**/*.jpg")
	}
	alternatives, err := expandBraces(text, part)
	if err != nil {
		return Segment{}, err
	}
	s := Segment{skipsDots: dots == SkipDotfiles, literals: map[string]bool{}}
	for _, pattern := range alternatives {
		pattern = collapseStars(pattern) // expansion may make two stars adjacent: {a*,b}*
		prefix, rest := cutLiteral(pattern)
		afterStar, hasStar := strings.CutPrefix(rest, "*")
		switch suffix, more := cutLiteral(afterStar); {
		case rest == "":
			s.literals[prefix] = true
		case hasStar && more == "":
			s.wildcards = append(s.wildcards, wildcard{prefix: prefix, suffix: suffix})
		default:
			s.wildcards = append(s.wildcards, wildcard{prefix: prefix, glob: pattern})
		}
	}
	return s, nil
}

// cutLiteral returns the characters of a pattern without braces up to its first wildcard, and the rest.
func cutLiteral(pattern string) (literal, rest string) {
	var b []byte
	for i := 0; i < len(pattern); i++ {
		switch pattern[i] {
		case '*', '?', '[':
			return string(b), pattern[i:]
		case '\\':
			i++
		}
		b = append(b, pattern[i])
	}
	return string(b), ""
}

// indexDoubleStar returns the position of two adjacent stars in a normalized glob, or -1.
func indexDoubleStar(normal string) int {
	for i := 0; i+1 < len(normal); i++ {
		if normal[i] == '\\' {
			i++
		} else if normal[i:i+2] == "**" {
			return i
		}
	}
	return -1
}

func collapseStars(normal string) string {
	for i := indexDoubleStar(normal); i >= 0; i = indexDoubleStar(normal) {
		normal = normal[:i] + normal[i+1:]
	}
	return normal
}

// Match reports whether the segment matches a name.
func (s *Segment) Match(name string) bool {
	isSkipped := s.skipsDots && strings.HasPrefix(name, ".")
	if s.IsDeep {
		return !isSkipped
	}
	if s.literals[name] {
		return true
	}
	for i := range s.wildcards {
		w := &s.wildcards[i]
		switch {
		case isSkipped && w.prefix == "", !strings.HasPrefix(name, w.prefix):
		case w.glob == "" && strings.HasSuffix(name[len(w.prefix):], w.suffix), w.glob != "" && doublestar.MatchUnvalidated(w.glob, name):
			return true
		}
	}
	return false
}

// Name returns the only name that the segment matches, if it has no wildcard.
func (s *Segment) Name() (name string, ok bool) {
	if starts := s.Starts(); !s.IsDeep && len(s.wildcards) == 0 && len(starts) == 1 {
		return starts[0], true
	}
	return "", false
}

// Starts returns the fixed beginning of each alternative.
func (s *Segment) Starts() []string {
	if s.IsDeep {
		return []string{""}
	}
	starts := slices.Collect(maps.Keys(s.literals))
	for _, w := range s.wildcards {
		starts = append(starts, w.prefix)
	}
	return starts
}
