package cmdline

import (
	"github.com/sheaf-run/agent/command/run/items"
	"github.com/sheaf-run/agent/internal/modifier"
)

// ColumnTitles returns the user's names for the columns of the job's rows. It omits those that only the task needs, such as {out}.
func (c *Command) ColumnTitles() map[string]string {
	titles := map[string]string{}
	for i, p := range c.columns {
		switch {
		case p.modifier != modifier.None || c.list.Kind == items.Pieces:
		case p.source == fromColumn && c.hasTable():
			titles[columnName(i)] = c.list.Columns[p.column]
		case p.source == fromParameter:
			titles[columnName(i)] = c.list.Parameters()[p.column]
		case p.source == fromColumn || p.source == fromRow:
			titles[columnName(i)] = "item"
		}
	}
	return titles
}
