package rows

import (
	"bytes"
	"fmt"
	"slices"
	"sort"
	"unicode"
	"unicode/utf8"
)

// Numbering gives rows the numbers that they have in their file, where blank rows between them count too. The zero value numbers
// them consecutively.
type Numbering struct{ gaps []gap }

// gap is a run of blank rows.
type gap struct {
	next    int // index of the row after it
	skipped int // blank rows before that row, including those of earlier gaps
}

// Skip records count blank rows before the row with this index. Indexes must not decrease.
func (n *Numbering) Skip(index, count int) {
	last := len(n.gaps) - 1
	switch {
	case last < 0:
		n.gaps = append(n.gaps, gap{next: index, skipped: count})
	case n.gaps[last].next == index:
		n.gaps[last].skipped += count
	default:
		n.gaps = append(n.gaps, gap{next: index, skipped: n.gaps[last].skipped + count})
	}
}

// HasGaps reports whether any blank row was skipped.
func (n *Numbering) HasGaps() bool { return len(n.gaps) > 0 }

// Number returns the number, from 1, of the row with this index.
func (n *Numbering) Number(index int) int {
	before := sort.Search(len(n.gaps), func(i int) bool { return n.gaps[i].next > index })
	if before == 0 {
		return index + 1
	}
	return index + 1 + n.gaps[before-1].skipped
}

// isBlank reports whether a row has no value. Values that end with NUL bytes come from a program, and all count.
// So do spaces in a string of JSON.
func (r *reader) isBlank(row [][]byte) bool {
	switch {
	case r.options.Null:
		return false
	case r.objects:
		return !slices.ContainsFunc(row, func(v []byte) bool { return len(v) > 0 })
	}
	return isBlankRow(row)
}

func isBlankRow(row [][]byte) bool {
	return !slices.ContainsFunc(row, func(v []byte) bool { return len(bytes.TrimSpace(v)) > 0 })
}

// endBlankRows accounts for the blank rows before a row. Those at the end of a table never count.
func (r *reader) endBlankRows() {
	if r.blank > 0 {
		r.numbers.Skip(r.out.Count, r.blank)
		r.blank = 0
	}
}

// spacing records how the values of a column begin. Empty values do not count.
type spacing struct{ withSpace, withoutSpace bool }

func (r *reader) noteSpaces(row [][]byte) {
	if r.objects || r.options.Null { // their spaces are deliberate
		return
	}
	if r.spaces == nil {
		r.spaces = make([]spacing, len(row))
	}
	for i, v := range row {
		switch {
		case len(v) == 0:
		case v[0] == ' ':
			r.spaces[i].withSpace = true
		default:
			r.spaces[i].withoutSpace = true
		}
	}
}

// warnLeadingSpaces names the first column whose values all begin with a space, as in a table that was typed with ", ".
func (r *reader) warnLeadingSpaces() {
	column := slices.Index(r.spaces, spacing{withSpace: true})
	if column >= 0 {
		r.warn(fmt.Sprintf("every value of column %q begins with a space, and tasks get it too\n"+
			"if it is not part of the values, remove it from the file", r.out.Columns[column]))
	}
}

// warnTrailingSpace names the first line with a value that ends with a space, which an editor does not show.
func (r *reader) warnTrailingSpace(line int64, row [][]byte) {
	if r.hasInvisible || r.objects || r.options.Null || !slices.ContainsFunc(row, endsWithSpace) { // the latter two are deliberate
		return
	}
	r.hasInvisible = true
	r.warn(fmt.Sprintf("line %d has a value that ends with a space, and its task gets that too\n"+
		"if it is not part of the value, remove it from the file", line))
}

func endsWithSpace(value []byte) bool {
	last, _ := utf8.DecodeLastRune(value)
	return unicode.IsSpace(last) && last != '\n' && last != '\r'
}
