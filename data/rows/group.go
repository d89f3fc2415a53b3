package rows

import (
	"fmt"
	"slices"

	"github.com/sheaf-run/agent/sheaf"
)

// maxShownValue limits the bytes of a value that a mixed one quotes.
const maxShownValue = 40

// grouper merges the rows that agree in some columns.
type grouper struct {
	columns []string
	by      []int
	strict  bool // an empty cell in these columns is an error

	index  map[string]uint32
	rows   []string // the key of each group's merged row, in the order of their first rows
	firsts []int    // the numbers of those rows
}

func newGrouper(job *sheaf.Job) *grouper {
	columns := job.Split.Columns()
	return &grouper{columns: columns, by: positions(columns, job.Split.GroupColumns()), strict: job.HasSamples(),
		index: map[string]uint32{}}
}

// positions returns the index of each name among some columns, or -1.
func positions(columns, names []string) (found []int) {
	for _, name := range names {
		found = append(found, slices.Index(columns, name))
	}
	return found
}

// project returns the key of some values of a row.
func project(row []string, columns []int) string {
	values := make([]string, 0, 4)
	for _, c := range columns {
		values = append(values, row[c])
	}
	return sheaf.RowKey(values)
}

// add merges a row into its group, and returns the index of that. Rows are numbered from 1.
func (g *grouper) add(number int, row []string) (uint32, error) {
	for _, c := range g.by {
		if sheaf.IsMixed(row[c]) {
			return 0, mixedError(g.columns[c], row[c])
		}
		if row[c] == "" && g.strict {
			return 0, sheaf.Invalid.Errorf("row %d (%s) has an empty cell in column %q of group_by", number, describe(g.columns, row),
				g.columns[c]).WithField("split.group_by").WithHint("fill it in: a spreadsheet saves merged cells as empty ones")
		}
	}
	key := project(row, g.by)
	group, exists := g.index[key]
	if !exists {
		group = uint32(len(g.rows))
		g.index[key], g.rows, g.firsts = group, append(g.rows, sheaf.RowKey(row)), append(g.firsts, number)
	} else if merged := sheaf.RowValues(g.rows[group]); merge(merged, g.firsts[group], row, number) {
		g.rows[group] = sheaf.RowKey(merged)
	}
	return group, nil
}

// merge marks the columns of a group's row in which another row differs, and reports whether there is a new one. first is the number of
// the group's first row. Both numbers are 0 if they are unknown.
func merge(merged []string, first int, row []string, number int) (hasChanged bool) {
	quote := func(value string, number int) string {
		if number == 0 {
			return fmt.Sprintf("%q", sheaf.Shorten(value, maxShownValue))
		}
		return fmt.Sprintf("%q in row %d", sheaf.Shorten(value, maxShownValue), number)
	}
	for c, value := range row {
		switch {
		case value == merged[c] || sheaf.IsMixed(merged[c]):
			continue
		case sheaf.IsMixed(value):
			merged[c] = value
		default:
			merged[c] = sheaf.Mixed + quote(merged[c], first) + " and " + quote(value, number)
		}
		hasChanged = true
	}
	return hasChanged
}

// MergeBatch returns the row that later stages have for a group of a first job. Each datum of its shard has a row, or no key.
func MergeBatch(batch []sheaf.Datum) []string {
	merged := sheaf.RowValues(batch[0].Key)
	for _, d := range batch[1:] {
		if d.Key != "" {
			merge(merged, 0, sheaf.RowValues(d.Key), 0)
		}
	}
	return merged
}

// checkSingle returns an error if one of some columns has several values in a row.
func checkSingle(columns []string, single []int, row []string) error {
	for _, c := range single {
		if sheaf.IsMixed(row[c]) {
			return mixedError(columns[c], row[c])
		}
	}
	return nil
}

func mixedError(column, value string) error {
	return sheaf.Invalid.Errorf("column %q has several values in one group: %s", column, value[len(sheaf.Mixed):]).
		WithField("split.group_by").WithHintf("give the rows of a group one value, or add %q to group_by", column)
}

// maxShownRow limits the bytes of a row in a message.
const maxShownRow = 120

// describe returns a row for a message.
func describe(columns, row []string) string {
	var values sheaf.NamedValues
	for c, value := range row {
		if !sheaf.IsMixed(value) {
			values = append(values, sheaf.NamedValue{Name: columns[c], Value: value})
		}
	}
	return sheaf.Shorten(values.String(), maxShownRow)
}
