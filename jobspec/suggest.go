package jobspec

import (
	"slices"
	"strings"

	"github.com/agext/levenshtein"

	"github.com/sheaf-run/agent/sheaf"
)

// Nearest returns the known name that was probably meant, or "" if none is similar: at most a third of the letters may
// differ.
func Nearest(name string, known []string) string {
	best, bestDistance := "", len(name)/3+1
	if len(name) > 64 {
		return ""
	}
	for _, k := range known {
		if strings.EqualFold(k, name) {
			return k
		}
		if d := levenshtein.Distance(name, k, nil); d < bestDistance || d == bestDistance && best == "" && len(name) > 2 {
			best, bestDistance = k, d
		}
	}
	return best
}

// didYouMean returns a hint with the most similar known name, or with all of them.
func didYouMean(name string, known []string) string {
	known = slices.Clone(known)
	slices.Sort(known)
	if n := Nearest(name, known); n != "" {
		return "did you mean " + quoted(n) + "? Known: " + strings.Join(known, ", ")
	}
	return "known: " + strings.Join(known, ", ")
}

// quoted returns s in quotes for a message. It shortens long text and escapes control characters.
func quoted(s string) string {
	const limit = 80
	return `"` + escapeControl(sheaf.Shorten(s, limit)) + `"`
}
