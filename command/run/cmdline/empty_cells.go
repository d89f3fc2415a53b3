package cmdline

import (
	"slices"
	"strings"

	"github.com/sheaf-run/agent/command/run/items"
	"github.com/sheaf-run/agent/internal/modifier"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/lazy"
)

// sedCommand matches a word with slashes that is no path.
var sedCommand = lazy.Regexp(`^[\d,$]*[sy]/|^/.*/[dp]$`)

// emptyCell is a row in which a value is empty that would be a whole component of a path. runs/{dir} would then name all of runs.
type emptyCell struct {
	item              int
	placeholder, path string
	isRejected        bool // a plan has left it out
}

// checkEmptyCells finds them. Only its row fails, unless that shares its task with others.
func (c *Command) checkEmptyCells() error {
	if !c.hasTable() && len(c.list.Parameters()) == 0 || c.list.Kind == items.Staged {
		return nil
	}
	words := c.words(c.typed)
	if c.script != nil {
		words = append(slices.Delete(words, c.script.index, c.script.index+1), c.expandPaths(nil)...)
	}
	words = slices.DeleteFunc(words, func(w word) bool {
		return !w.hasLiteral("/") || !w.hasPlaceholder() || sedCommand.MatchString(w.String())
	})
	for item := 0; item < c.list.Len() && len(words) > 0; item++ {
		for member, end := c.list.Members(item); member < end; member++ {
			if cell, found := c.findEmptyCell(words, position{item: item, member: member}); found {
				c.emptyCells = append(c.emptyCells, cell)
				break
			}
		}
	}
	if len(c.emptyCells) > 0 && c.several() {
		return c.describeEmpty(c.emptyCells[0], "")
	}
	return nil
}

func (c *Command) findEmptyCell(words []word, at position) (cell emptyCell, found bool) {
	for _, w := range words {
		for i, p := range w {
			if p.source != fromColumn && p.source != fromParameter || p.modifier == modifier.Dir || c.value(p, at) != "" {
				continue
			}
			before, after := c.expand(w[:i], at), c.expand(w[i+1:], at)
			isFirst := before == "" || strings.HasSuffix(before, "=")
			followsSlash := strings.HasSuffix(before, "/")
			if followsSlash && after == "" || (isFirst || followsSlash) && strings.HasPrefix(after, "/") {
				return emptyCell{item: at.item, placeholder: p.text, path: w.String()}, true
			}
		}
	}
	return cell, false
}

// reject reports whether an item has an empty cell, and notes that it would have run.
func (c *Command) reject(item int) bool {
	i, found := slices.BinarySearchFunc(c.emptyCells, item, func(cell emptyCell, item int) int { return cell.item - item })
	if found {
		c.emptyCells[i].isRejected = true
	}
	return found
}

// Rejected returns the items that have failed before their tasks started, and the error about them. It follows Plan.
func (c *Command) Rejected() (list []int, err error) {
	var first emptyCell
	for _, cell := range slices.Backward(c.emptyCells) {
		if cell.isRejected {
			list, first = append(list, cell.item), cell
		}
	}
	switch len(list) {
	case 0:
		return nil, nil
	case 1:
		return list, c.describeEmpty(first, "")
	}
	return list, c.describeEmpty(first, " and "+phrase.Comma(len(list)-1)+" more")
}

func (c *Command) describeEmpty(cell emptyCell, others string) error {
	return sheaf.Invalid.Errorf("cannot run %.200q%s: %s is empty, so %.200q would name another directory", c.list.Name(cell.item), others,
		cell.placeholder, cell.path).WithHint("fill in the value, or write . for the directory itself")
}
