package glob

import (
	"iter"
	"slices"
	"strconv"
	"strings"

	"mvdan.cc/sh/v3/expand"
	"mvdan.cc/sh/v3/syntax"

	"github.com/sheaf-run/agent/sheaf"
)

// Alternatives returns the words to which a shell expands {a,b} and {1..9}, in its order.
func Alternatives(text string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		word := &syntax.Word{Parts: []syntax.WordPart{&syntax.Lit{Value: text}}}
		syntax.SplitBraces(word)
		for alternative, err := range expand.BracesSeq(nil, word) {
			if err != nil {
				yield("", err)
				return
			}
			if !yield(alternative.Lit(), nil) {
				return
			}
		}
	}
}

// expandBraces returns the alternatives of a part of the normalized form of a glob.
func expandBraces(text, part string) (all []string, err error) {
	for alternative, err := range Alternatives(part) {
		if err != nil || len(all) == maxAlternatives {
			return nil, tooManyPatterns(text)
		}
		all = append(all, alternative)
	}
	return all, nil
}

// expandSlashBraces expands the segments whose braces contain slashes.
func expandSlashBraces(text string, parts []string) ([][]string, error) {
	flat := [][]string{nil}
	for _, part := range parts {
		choices := []string{part}
		if strings.Contains(part, "/") {
			var err error
			if choices, err = expandBraces(text, part); err != nil {
				return nil, err
			}
		}
		if len(flat)*len(choices) > maxAlternatives {
			return nil, tooManyPatterns(text)
		}
		var next [][]string
		for _, head := range flat {
			for _, choice := range choices {
				next = append(next, slices.Concat(head, cutSegments(choice)))
			}
		}
		flat = next
	}
	return flat, nil
}

func tooManyPatterns(text string) error {
	return sheaf.Invalid.Errorf("the braces of glob %q expand to too many patterns", text).
		WithLimit(strconv.Itoa(maxAlternatives)).WithHint("use * or a class instead")
}
