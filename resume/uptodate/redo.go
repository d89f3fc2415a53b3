package uptodate

import (
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/bmatcuk/doublestar/v4"

	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/resume/runpath"
	"github.com/sheaf-run/agent/sheaf"
)

// findRedone returns the items that match some globs. Each glob must match one. If it is the name of an item, it stands only for that.
func findRedone(globs []string, plan *Plan, isKnown bool) (map[int]bool, error) {
	if len(globs) > 0 && !isKnown { // the words that a shell makes of a glob are items, and all would run again
		return nil, sheaf.Invalid.New("-redo: no earlier run of this command in this directory is known").
			WithHint("put the glob in quotes; for a first run, leave it out")
	}
	redone := map[int]bool{}
	for _, glob := range globs {
		items := plan.findItems(func(value string) bool { return value == glob })
		if len(items) == 0 {
			items = plan.findItems(func(value string) bool { return matchesValue(glob, value) })
		}
		for _, item := range items {
			redone[item] = true
		}
		if len(items) > 0 {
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

// findItems returns the items that have a matching value.
func (p *Plan) findItems(matches func(value string) bool) (items []int) {
	for item := range p.Items {
		if slices.ContainsFunc(p.values(item), matches) {
			items = append(items, item)
		}
	}
	return items
}

// values returns what the user may name an item by: its path, the file of a piece, or each value of a row.
func (p *Plan) values(item int) []string {
	if p.hasPieces() {
		return append([]string{p.label(p.Name(item))}, p.Paths(item)...)
	}
	return strings.Split(p.Name(item), "\x00")
}

// matchesValue takes both for paths, which may be spelled differently.
func matchesValue(glob, value string) bool {
	if filepath.IsAbs(glob) != filepath.IsAbs(value) {
		if dir, err := os.Getwd(); err == nil && filepath.IsAbs(glob) {
			value = filepath.Join(dir, value)
		} else if rel, err := filepath.Rel(dir, value); err == nil {
			value = rel
		}
	}
	glob, value = path.Clean(filepath.ToSlash(glob)), path.Clean(filepath.ToSlash(value))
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
