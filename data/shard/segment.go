package shard

import (
	"strings"

	"github.com/bmatcuk/doublestar/v4"
)

// segment matches one name of a path or, if deep, any number of names.
type segment struct {
	deep        bool
	skipsHidden bool // of a deep one
	literals    map[string]struct{}
	wildcards   []wildcard
}

// wildcard is a pattern for one name. prefix and suffix suffice for a pattern whose only special character is a
// single *; others need glob.
type wildcard struct {
	prefix, suffix string
	glob           string
}

func parseSegment(pattern, part string) (segment, error) {
	if part == "**" {
		return segment{deep: true}, nil
	}
	if indexDoubleStar(part) >= 0 {
		return segment{}, globError(pattern, "has a ** that shares its segment", "write ** alone between slashes, as in /**/*.jpg")
	}
	flat, err := expandBraces(pattern, part)
	if err != nil {
		return segment{}, err
	}
	seg := segment{literals: map[string]struct{}{}}
	for _, f := range flat {
		for i := indexDoubleStar(f); i >= 0; i = indexDoubleStar(f) {
			f = f[:i] + f[i+1:] // expansion made two stars adjacent: {a*,b}*
		}
		switch name, star, kind := classifyPattern(f); {
		case kind == patternLiteral && name == "..":
			return segment{}, globError(pattern, `has a ".."`, "set base_path to where the files are, and write the glob from there")
		case kind == patternLiteral:
			seg.literals[name] = struct{}{}
		case kind == patternOneStar:
			seg.wildcards = append(seg.wildcards, wildcard{prefix: name[:star], suffix: name[star:]})
		default:
			seg.wildcards = append(seg.wildcards, wildcard{glob: f})
		}
	}
	return seg, nil
}

// indexDoubleStar returns the position of two adjacent stars, or -1.
func indexDoubleStar(part string) int {
	for i := 0; i < len(part); i++ {
		switch part[i] {
		case '\\':
			i++
		case '[':
			i, _ = classEnd(part, i)
		case '*':
			if i+1 < len(part) && part[i+1] == '*' {
				return i
			}
		}
	}
	return -1
}

const (
	patternLiteral = iota + 1
	patternOneStar
	patternComplex
)

// classifyPattern reports whether a pattern without braces is a plain name or one with a single star, whose position in the
// name it returns.
func classifyPattern(part string) (name string, star, kind int) {
	b, kind := make([]byte, 0, len(part)), patternLiteral
	for i := 0; i < len(part); i++ {
		switch part[i] {
		case '\\':
			i++
			b = append(b, part[i])
		case '[', '?':
			return "", 0, patternComplex
		case '*':
			if kind == patternOneStar {
				return "", 0, patternComplex
			}
			star, kind = len(b), patternOneStar
		default:
			b = append(b, part[i])
		}
	}
	return string(b), star, kind
}

// match reports whether the segment, which must not be deep, matches a name.
func (s *segment) match(name string) bool {
	if _, ok := s.literals[name]; ok {
		return true
	}
	for i := range s.wildcards {
		w := &s.wildcards[i]
		if w.glob != "" {
			if doublestar.MatchUnvalidated(w.glob, name) {
				return true
			}
		} else if len(name) >= len(w.prefix)+len(w.suffix) && strings.HasPrefix(name, w.prefix) && strings.HasSuffix(name, w.suffix) {
			return true
		}
	}
	return false
}
