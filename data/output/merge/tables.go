package merge

import (
	"slices"
	"strings"

	"github.com/sheaf-run/agent/data/dialect"
	"github.com/sheaf-run/agent/data/output"
	"github.com/sheaf-run/agent/internal/textfile"
	"github.com/sheaf-run/agent/sheaf"
)

// isTable reports whether a part is text whose last line must end, in an output that states no header.
func (r rule) isTable(f *sheaf.File) bool {
	return r.checksTables && output.HasRows(f.Path) && !output.IsBinary(f.Header)
}

// Top is the beginning of a table whose manifest does not show its first row, because it is compressed or begins with comments.
type Top struct {
	text         string // the comments, the first row, and the row below it
	isCompressed bool
}

// NewTop returns the top of a table, given its first bytes after decompression. It reports whether more bytes would add nothing.
func NewTop(prefix []byte, isCompressed bool) (top Top, isWhole bool) {
	if output.IsBinary(string(prefix)) {
		return Top{}, true
	}
	text := textfile.Decode(prefix)
	lines := strings.SplitAfter(string(text), string(dialect.LineEnd(text)))
	end := min(countComments(lines)+2, len(lines))
	return Top{text: strings.Join(lines[:end], ""), isCompressed: isCompressed}, end < len(lines)
}

// HidesFirstRow reports whether a table with this first line has its first row further down.
func HidesFirstRow(header string) bool {
	return dialect.MayPrecedeNames(textfile.Decode([]byte(header)))
}

// countComments returns the number of lines above the first row. Blank lines and Excel's "sep=;" count as comments.
func countComments(lines []string) int {
	if i := slices.IndexFunc(lines, func(line string) bool { return !dialect.MayPrecedeNames([]byte(line)) }); i >= 0 {
		return i
	}
	return len(lines)
}

// firstRow is a line of a part that may name the columns.
type firstRow struct {
	comments     []string // the lines above it
	line         string   // without its line end
	hasRows      bool     // more lines follow
	isCompressed bool
}

// headerSearch finds a header that each part of a table repeats.
type headerSearch struct {
	hasFirst bool
	unmarked repetition // of the line below the comments
	marked   repetition // of a line that only looks like a comment, as "#chrom,start" does
}

// add adds a part. first is the first part of the file.
func (s *headerSearch) add(r rule, first, part *item) {
	if !s.hasFirst {
		s.hasFirst = true
		s.add(r, first, first)
	}
	switch f := &part.file; {
	case part.top.text != "":
		s.addTop(f.Path, part.top)
	case f.Size > 0 && r.isTable(f) && output.MayHaveHeader(f.Path):
		line := strings.TrimRight(string(textfile.Decode([]byte(f.Header))), "\r\n")
		row := firstRow{line: line, hasRows: f.Size > int64(len(f.Header))}
		s.unmarked.add(row)
		s.marked.add(row)
	}
}

func (s *headerSearch) addTop(path string, top Top) {
	lines := strings.SplitAfter(top.text, string(dialect.LineEnd([]byte(top.text))))
	if lines[len(lines)-1] == "" {
		lines = lines[:len(lines)-1]
	}
	rowAt := func(i int) firstRow {
		return firstRow{comments: lines[:i], line: strings.TrimRight(lines[i], "\r\n"), hasRows: i+1 < len(lines),
			isCompressed: top.isCompressed}
	}
	if i := countComments(lines); i < len(lines) {
		s.unmarked.add(rowAt(i))
		s.marked.add(rowAt(len(dialect.ReadHead(path, []byte(top.text)).Preamble)))
	} else {
		s.marked.add(rowAt(len(lines) - 1))
	}
}

func (s *headerSearch) check(outputName, path string) error {
	if err := s.marked.check(outputName, path); err != nil {
		return err
	}
	return s.unmarked.check(outputName, path)
}

// repetition compares one line of all parts that have it.
type repetition struct {
	first          firstRow
	parts          int
	differs        bool
	reordered      string // a line with the names of the first in another order
	commentsDiffer bool
	hasRows        bool
	isCompressed   bool
}

func (r *repetition) add(row firstRow) {
	r.parts++
	if r.parts == 1 {
		r.first = row
	}
	switch {
	case r.differs || row.line == "":
		r.differs = true
	case row.line == r.first.line:
	case haveSameNames(row.line, r.first.line):
		r.reordered = row.line
	default:
		r.differs = true
	}
	r.commentsDiffer = r.commentsDiffer || !slices.Equal(row.comments, r.first.comments)
	r.hasRows = r.hasRows || row.hasRows
	r.isCompressed = r.isCompressed || row.isCompressed
}

func (r *repetition) check(outputName, path string) error {
	if r.parts < 2 || r.differs || !r.hasRows {
		return nil
	}
	found := quoteHeader(r.first.line)
	var repairs []string
	if r.isCompressed {
		repairs = append(repairs, "uncompressed")
	}
	if r.reordered != "" {
		found += ", or with the same names as in " + quoteHeader(r.reordered)
		repairs = append(repairs, "with one order of columns")
	}
	lines := len(r.first.comments) + 1
	if r.commentsDiffer {
		lines, repairs = 1, append(repairs, "without comments")
	}
	repair := ""
	if len(repairs) > 0 {
		repair = "write the parts " + strings.Join(repairs, " and ") + ", and "
	}
	return sheaf.Conflict.Errorf("merge output %q: each part of %q begins with %s", outputName, output.Clip(path), found).
		WithField("output."+outputName).
		WithHintf("%sset header = %d in the output to keep that line once, or header = 0 to keep it in each part", repair, lines)
}

// haveSameNames reports whether two lines name the same columns, in any order.
func haveSameNames(a, b string) bool {
	names := sortedNames(a)
	return names != nil && slices.Equal(names, sortedNames(b))
}

// sortedNames returns the cells of a line, or nil if they cannot name columns: "0,1" and "1,0" are two rows.
func sortedNames(line string) []string {
	cells := dialect.SplitCells(line)
	for i, cell := range cells {
		cells[i] = strings.Trim(cell, `" `)
		if cells[i] != "" && !dialect.IsNames(cells[i]) {
			return nil
		}
	}
	slices.Sort(cells)
	if count := len(cells); len(slices.Compact(cells)) < count {
		return nil
	}
	return cells
}
