package cmdline

import (
	"github.com/sheaf-run/agent/command/run/items"
	"github.com/sheaf-run/agent/jobspec/shellscript"
)

// warnOptions warns about the first argument whose values look like several options, or like none.
func (c *Command) warnOptions() {
	if c.list.Kind != items.Lines && !c.list.IsTable() {
		return
	}
	first, end := shellscript.OptionArguments(c.Typed())
	words, prefix := c.typed[first:end], "put the command in single quotes; "
	if c.script != nil {
		words, prefix = c.script.words(c.script.Bare), ""
	}
	for _, w := range words {
		if len(w) != 1 || w[0].source == literal {
			continue
		}
		warning := shellscript.OptionsWarning(w.String(), func(yield func(string) bool) {
			for item := range c.list.Len() {
				for member, end := c.list.Members(item); member < end; member++ {
					if !yield(c.value(w[0], position{item: item, member: member, shown: true})) {
						return
					}
				}
			}
		})
		if warning != "" {
			c.warnings = append(c.warnings, warning+"\n"+prefix+shellscript.SplitHint(w.String()))
			return
		}
	}
}
