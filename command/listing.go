package command

import (
	"bufio"
	"encoding/json"
	"errors"
	"strings"
	"unicode/utf8"
)

// listingBlock is how many rows are aligned and printed together.
const listingBlock = 1000

// listing prints a list item by item, because it may not fit into memory. It supports the same formats as env.shaped
// and env.table; only templates need the whole list.
type listing struct {
	env     *env
	out     *bufio.Writer
	heading []string
	n       int
	rows    [][]string // rows of the current block
	widths  []int      // of the columns; they never shrink
	all     []any      // for templates
}

func (e *env) listing(heading ...string) *listing {
	e.usedFormat = true
	return &listing{env: e, out: bufio.NewWriter(e.out), heading: heading, widths: make([]int, len(heading))}
}

// column gives column i a heading, unless it has one.
func (l *listing) column(i int, heading string) {
	if len(l.widths) == i {
		l.heading, l.widths = append(l.heading, heading), append(l.widths, 0)
	}
}

// add prints an item, only its ID with -q, or a row of the table.
func (l *listing) add(item any, id string, row ...string) error {
	l.n++
	switch {
	case l.env.json:
		b, err := json.MarshalIndent(item, "  ", "  ")
		if err != nil {
			return err
		}
		before := ",\n  "
		if l.n == 1 {
			before = "[\n  "
		}
		_, _ = l.out.WriteString(before)
		_, err = l.out.Write(b)
		return err
	case l.env.template != "":
		l.all = append(l.all, item)
		return nil
	case l.env.quiet:
		_, err := l.out.WriteString(id + "\n")
		return err
	}
	if l.rows = append(l.rows, row); len(l.rows) >= listingBlock {
		return l.flush()
	}
	return nil
}

// end prints the rest. An empty table prints the hint instead, if there is one.
func (l *listing) end(hint string) error {
	var err error
	switch {
	case l.env.template != "" && !l.env.json:
		if l.all == nil {
			l.all = []any{}
		}
		_, err = l.env.shaped(l.all)
	case l.env.json && l.n == 0:
		_, err = l.out.WriteString("[]\n")
	case l.env.json:
		_, err = l.out.WriteString("\n]\n")
	case l.env.quiet:
	case l.n == 0 && hint != "":
		l.env.hint("%s", hint)
	default:
		err = l.flush()
	}
	return errors.Join(err, l.out.Flush())
}

// flush prints the rows of the block, the first time with the heading.
func (l *listing) flush() error {
	if l.heading != nil {
		l.rows, l.heading = append([][]string{l.heading}, l.rows...), nil
	}
	for _, row := range l.rows {
		for i, cell := range row {
			row[i] = printable(cell)
			l.widths[i] = max(l.widths[i], utf8.RuneCountInString(row[i]))
		}
	}
	for _, row := range l.rows {
		for i, cell := range row {
			_, _ = l.out.WriteString(cell)
			if i < len(row)-1 {
				_, _ = l.out.WriteString(strings.Repeat(" ", l.widths[i]-utf8.RuneCountInString(cell)+2))
			}
		}
		_ = l.out.WriteByte('\n')
	}
	l.rows = l.rows[:0]
	return l.out.Flush()
}
