package uptodate

import (
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/bmatcuk/doublestar/v4"

	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/resume/runpath"
	"github.com/sheaf-run/agent/sheaf"
)

// findRedone returns the items that match some globs. Each glob must match one.
func findRedone(globs []string, plan *Plan) (map[int]bool, error) {
	redone := map[int]bool{}
	for _, glob := range globs {
		found := false
		for item := range plan.Items {
			if slices.ContainsFunc(plan.values(item), func(value string) bool { return matchesValue(glob, value, plan.Files) }) {
				redone[item], found = true, true
			}
		}
		if found {
			continue
		}
		err := sheaf.Invalid.Errorf("-redo %q: no item matches", glob)
		if plan.Items == 0 || plan.Single {
			return nil, err.WithHint("to run a command without items again, " + phrase.RemedyRerun)
		}
		return nil, err.WithHintf("write a glob for items as they are listed, such as %s", redoGlob(plan, 0))
	}
	return redone, nil
}

// values returns what the user may name an item by: its path, the file of a piece, or each value of a row.
func (p *Plan) values(item int) []string {
	if p.hasPieces() {
		return append([]string{p.label(p.Name(item))}, p.Paths(item)...)
	}
	return strings.Split(p.Name(item), "\x00")
}

func matchesValue(glob, value string, isPath bool) bool {
	if glob == value {
		return true
	}
	if isPath {
		if filepath.IsAbs(glob) && !filepath.IsAbs(value) {
			value, _ = filepath.Abs(value)
		}
		glob, value = path.Clean(filepath.ToSlash(glob)), path.Clean(filepath.ToSlash(value))
	}
	isMatch, _ := doublestar.Match(glob, value) // an invalid glob matches nothing
	return isMatch
}

// redoGlob returns the word of a shell that names an item. For a row, that is its first value that is a file, or else its first.
func redoGlob(plan *Plan, item int) string {
	values := plan.values(item)
	i := slices.IndexFunc(values, func(value string) bool { return value != "" && !runpath.IsGone(value) })
	return phrase.ShellQuote(runpath.EscapeGlob(values[max(i, 0)]))
}

// redoList collects items for a remedy. It spells out only a single one.
type redoList struct {
	first      string
	hasSeveral bool
}

func (l *redoList) addItem(plan *Plan, item int) {
	if l.first == "" && !plan.Single {
		l.first = redoGlob(plan, item)
	} else {
		l.hasSeveral = true
	}
}

// redo returns the remedy, for the format of a message.
func (l *redoList) redo() string {
	switch {
	case l.first == "":
		return phrase.RemedyNoResume
	case l.hasSeveral:
		return "add -redo GLOB"
	}
	return "add -redo " + strings.ReplaceAll(l.first, "%", "%%")
}
