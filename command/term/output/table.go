package output

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/charmbracelet/x/ansi"

	"github.com/sheaf-run/agent/internal/phrase"
)

// listBatch is the number of rows that a List aligns and prints together.
const listBatch = 1000

// Columns aligns the cells of a table. Its widths never shrink, so a long table can be printed in batches.
type Columns struct{ widths []int }

// Align returns a line for each row. Color codes have no width.
func (c *Columns) Align(rows [][]string) []string {
	for _, row := range rows {
		for i, cell := range row {
			if i == len(c.widths) {
				c.widths = append(c.widths, 0)
			}
			c.widths[i] = max(c.widths[i], ansi.StringWidth(cell))
		}
	}
	var lines []string
	for _, row := range rows {
		var line strings.Builder
		for i, cell := range row {
			line.WriteString(cell)
			if i < len(row)-1 {
				line.WriteString(strings.Repeat(" ", c.widths[i]-ansi.StringWidth(cell)+2))
			}
		}
		lines = append(lines, line.String())
	}
	return lines
}

// Table prints rows in aligned columns. It escapes the cells in place.
func (ui *UI) Table(rows [][]string) error { return new(Columns).print(ui.Stdout, rows) }

func (c *Columns) print(w io.Writer, rows [][]string) error {
	for _, row := range rows {
		for i, cell := range row {
			row[i] = phrase.Escape(cell)
		}
	}
	_, err := io.WriteString(w, strings.Join(append(c.Align(rows), ""), "\n"))
	return err
}

// List prints a list item by item, because it may not fit into memory. It supports the formats of [UI.ResultTable]; only
// templates need the whole list.
type List struct {
	ui      *UI
	out     *bufio.Writer
	count   int
	columns Columns
	rows    [][]string // of the current batch; the first batch begins with the header
	items   []any      // for a template
}

// NewList starts a list. The caller must call [List.End].
func (ui *UI) NewList(header ...string) *List {
	ui.FormatUsed = true
	return &List{ui: ui, out: bufio.NewWriter(ui.Stdout), rows: [][]string{header}, items: []any{}}
}

// AddColumn adds column i to the header, unless that has the column or is already printed.
func (l *List) AddColumn(i int, name string) {
	if len(l.rows) > l.count && len(l.rows[0]) == i {
		l.rows[0] = append(l.rows[0], name)
	}
}

// Add prints an item, its ID or its row, depending on the format.
func (l *List) Add(item any, id string, row ...string) error {
	l.count++
	switch {
	case l.ui.JSON:
		b, err := json.MarshalIndent(item, "  ", "  ")
		if err != nil {
			return err
		}
		separator := ","
		if l.count == 1 {
			separator = "["
		}
		_, err = fmt.Fprintf(l.out, "%s\n  %s", separator, b)
		return err
	case l.ui.Template != "":
		l.items = append(l.items, item)
		return nil
	case l.ui.Quiet:
		_, err := l.out.WriteString(id + "\n")
		return err
	}
	l.rows = append(l.rows, row)
	if l.count%listBatch == 0 {
		return l.flush()
	}
	return nil
}

// End prints the rest of the list. In place of an empty table it prints emptyHint, if that is set.
func (l *List) End(emptyHint string) error {
	var err error
	switch {
	case l.ui.JSON && l.count == 0:
		_, err = l.out.WriteString("[]\n")
	case l.ui.JSON:
		_, err = l.out.WriteString("\n]\n")
	case l.ui.Structured():
		_, err = l.ui.Encode(l.items)
	case l.count == 0 && emptyHint != "":
		l.ui.Hintf("%s", emptyHint)
	default:
		err = l.flush()
	}
	return errors.Join(err, l.out.Flush())
}

func (l *List) flush() error {
	rows := l.rows
	l.rows = nil
	return l.columns.print(l.ui.Stdout, rows)
}
