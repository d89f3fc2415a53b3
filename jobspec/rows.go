package jobspec

import (
	"fmt"
	"slices"
	"strings"

	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/zclconf/go-cty/cty"

	"github.com/sheaf-run/agent/sheaf"
)

// rowsHint shows both forms of rows.
const rowsHint = `write rows = "runs.csv", or rows = [{ NAME = VALUE }, { NAME = VALUE }]`

// rows reads the table of a split: the name of its file, which is read later, or the rows themselves.
func (b *block) rows(s *sheaf.Split) {
	v, ok := b.stringValue("rows")
	if !ok {
		return
	}
	if v.Type() == cty.String {
		file, _ := asString(v)
		if strings.TrimSpace(file) == "" {
			b.reportArg("rows", "rows is empty", "", rowsHint)
			return
		}
		if scheme(file) == "job" {
			b.sheet(s, file)
		} else {
			b.givenPath("rows", &file)
			s.Rows = &sheaf.Rows{File: file}
		}
		return
	}
	if t := v.Type(); !t.IsTupleType() && !t.IsListType() && !t.IsSetType() {
		b.reportArg("rows", "rows is "+describeType(v)+", neither a file nor a list of rows", "", rowsHint)
		return
	}
	table := &sheaf.Rows{Columns: b.columnsInSourceOrder(), Values: [][]string{}}
	s.Rows = table // even if it is invalid, so that references to its columns cause no further errors
	for i, x := range v.AsValueSlice() {
		row, err := decodeRow(table, x)
		if err != "" {
			b.locateItems("rows")
			path := fmt.Sprintf("%s[%d]", b.field("rows"), i)
			rng, _ := b.locate(path)
			b.report(rng, sheaf.Invalid.Errorf("row %d %s", i+1, err).WithField(b.field("rows")).WithHint(rowsHint))
			return
		}
		table.Values = append(table.Values, row)
	}
	if len(table.Values) == 0 {
		b.reportArg("rows", "rows has no rows", "", rowsHint)
	}
}

// comments reads what the rows that begin with # are.
func (b *block) comments(s *sheaf.Split) {
	var drops bool
	if b.boolArg("comments", &drops); b.isSet(b.field("comments")) {
		s.Comments = &drops
	}
}

// columnsInSourceOrder returns the names in the first row in the order of the source, if it is written out there. An
// evaluated object has no order.
func (b *block) columnsInSourceOrder() []string {
	list, ok := unwrapOperation(b.body.Attributes["rows"].Expr).(*hclsyntax.TupleConsExpr)
	if !ok || len(list.Exprs) == 0 {
		return nil
	}
	first, ok := unwrapOperation(list.Exprs[0]).(*hclsyntax.ObjectConsExpr)
	if !ok {
		return nil
	}
	var names []string
	for _, x := range first.Items {
		name, ok := b.literalKey(b.field("rows"), x.KeyExpr)
		if !ok || slices.Contains(names, name) {
			return nil
		}
		names = append(names, name)
	}
	return names
}

// decodeRow returns the values of a row in the order of the table's columns, which the first row names.
func decodeRow(table *sheaf.Rows, v cty.Value) (row []string, invalid string) {
	if str, ok := asString(v); ok { // a list of values has one column
		if table.Columns == nil {
			table.Columns = []string{"1"}
		}
		if len(table.Columns) != 1 || table.Columns[0] != "1" {
			return nil, "is a value, and the others have names"
		}
		return []string{str}, ""
	}
	if v.IsNull() || !v.Type().IsObjectType() && !v.Type().IsMapType() {
		return nil, "is " + describeType(v)
	}
	fields := v.AsValueMap()
	if table.Columns == nil {
		for name := range fields {
			table.Columns = append(table.Columns, decodeNonNFC(name))
		}
		slices.Sort(table.Columns)
	}
	row = make([]string, len(table.Columns))
	found, names := 0, []string(nil)
	for name, x := range fields {
		i := slices.Index(table.Columns, decodeNonNFC(name))
		if i < 0 {
			return nil, "has " + quoted(decodeNonNFC(name)) + ", and the first row has not"
		}
		found++
		if x.IsNull() {
			continue // an empty value
		}
		str, ok := asString(x)
		if !ok {
			return nil, fmt.Sprintf("has %s for %s, not a string or number", describeType(x), quoted(decodeNonNFC(name)))
		}
		row[i] = str
	}
	if found < len(row) {
		for name := range fields {
			names = append(names, decodeNonNFC(name))
		}
		missing := slices.IndexFunc(table.Columns, func(name string) bool { return !slices.Contains(names, name) })
		return nil, "has no " + quoted(table.Columns[missing])
	}
	return row, ""
}

// rows checks the parts of a split's table that are present: a file may not have been read yet, and servers store the values separately.
func (c *checker) rows(s *sheaf.Split) {
	t := s.Rows
	if s.Comments != nil && t == nil && s.Sheet == nil {
		c.fail("split.comments", "comments applies only to a table", "", `add rows = "samples.csv", or leave it out`)
	}
	if t == nil {
		return
	}
	if len(t.Columns) == 0 && (t.File == "" || len(t.Values) > 0) {
		c.fail("split.rows.columns", "the table has no columns", "", "name them")
	}
	for i, row := range t.Values {
		if len(row) != len(t.Columns) {
			c.fail(fmt.Sprintf("split.rows.values[%d]", i), fmt.Sprintf("row %d has %d values, and the table has %d columns",
				i+1, len(row), len(t.Columns)), "", "give each row a value for every column")
			return
		}
	}
}

// rows writes a table by its file, or with its values if it was read from stdin.
func (w *writer) rows(t *sheaf.Rows) {
	switch {
	case t == nil:
		return
	case t.File != "" && t.File != "-":
		w.arg("rows", quote(t.File))
		return
	}
	var b strings.Builder
	b.WriteString("[\n")
	for row := range t.All() {
		b.WriteString("{ ")
		for i, v := range row {
			if i > 0 {
				b.WriteString(", ")
			}
			b.WriteString(mapKey(t.Columns[i]) + " = " + quote(v))
		}
		b.WriteString(" },\n")
	}
	b.WriteString("]")
	w.arg("rows", b.String())
}
