package shard

import (
	"slices"
	"strconv"
	"strings"

	"github.com/sheaf-run/agent/sheaf"
)

// expandSlashBraces expands the segments whose braces contain slashes.
func expandSlashBraces(pattern string, parts []string) ([][]string, error) {
	flat := [][]string{nil}
	for _, part := range parts {
		choices := []string{part}
		if strings.Contains(part, "/") {
			var err error
			if choices, err = expandBraces(pattern, part); err != nil {
				return nil, err
			}
		}
		if len(flat)*len(choices) > maxAlternatives {
			return nil, tooManyPatterns(pattern)
		}
		var next [][]string
		for _, head := range flat {
			for _, c := range choices {
				pieces := []string{c}
				if len(choices) > 1 || strings.Contains(part, "/") {
					pieces, _ = cutSegments(c) // its parts were checked with the whole
				}
				next = append(next, append(slices.Clone(head), pieces...))
			}
		}
		flat = next
	}
	return flat, nil
}

func tooManyPatterns(pattern string) error {
	return sheaf.Invalid.Errorf("the braces of glob %q expand to too many patterns", pattern).WithField("split.glob").
		WithLimit(strconv.Itoa(maxAlternatives)).WithHint("use * or a class instead")
}

// expandBraces returns the alternatives of a well-formed part of a glob.
func expandBraces(pattern, piece string) ([]string, error) {
	open := -1
	for i := 0; i < len(piece) && open < 0; i++ {
		switch piece[i] {
		case '\\':
			i++
		case '[':
			i, _ = classEnd(piece, i)
		case '{':
			open = i
		}
	}
	if open < 0 {
		return []string{piece}, nil
	}
	var inner []string
	depth, from, end := 1, open+1, 0
	for i := open + 1; depth > 0; i++ {
		switch piece[i] {
		case '\\':
			i++
		case '[':
			i, _ = classEnd(piece, i)
		case '{':
			depth++
		case '}':
			depth--
			if depth == 0 {
				inner, end = append(inner, piece[from:i]), i
			}
		case ',':
			if depth == 1 {
				inner, from = append(inner, piece[from:i]), i+1
			}
		}
	}
	tails, err := expandBraces(pattern, piece[end+1:])
	if err != nil {
		return nil, err
	}
	var out []string
	for _, in := range inner {
		heads, err := expandBraces(pattern, in)
		if err != nil {
			return nil, err
		}
		if len(out)+len(heads)*len(tails) > maxAlternatives {
			return nil, tooManyPatterns(pattern)
		}
		for _, h := range heads {
			for _, t := range tails {
				out = append(out, piece[:open]+h+t)
			}
		}
	}
	return out, nil
}
