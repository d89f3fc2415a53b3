package jobspec

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/zclconf/go-cty/cty"

	"github.com/sheaf-run/agent/data/shard"
	"github.com/sheaf-run/agent/sheaf"
)

// sweep reads the parameters of a sweep, in the order of the source. Their values are strings, and numbers keep their spelling.
func (b *block) sweep(s *sheaf.Split) {
	e := b.expr("sweep")
	if e == nil {
		return
	}
	path := b.field("sweep")
	if object, ok := unwrapOperation(e).(*hclsyntax.ObjectConsExpr); ok {
		for _, x := range object.Items {
			if name, ok := b.literalKey(path, x.KeyExpr); ok {
				b.sweepParameter(s, path, name, x.ValueExpr)
			}
		}
	} else {
		v, ok := b.evalString(path, e)
		switch {
		case !ok:
			return
		case v.IsNull():
			delete(b.positions, path)
			return
		case !v.Type().IsObjectType() && !v.Type().IsMapType():
			b.reportArg("sweep", "sweep is "+describeType(v), "", `write sweep = { NAME = [VALUE, VALUE], OTHER = "1..20" }`)
			return
		}
		for it := v.ElementIterator(); it.Next(); { // by name: an evaluated map has no other order
			name, values := it.Element()
			b.addSweepParameter(s, path, decodeNonNFC(name.AsString()), values)
		}
	}
	if len(s.Sweep) == 0 && !b.hasError(path) {
		b.reportArg("sweep", "sweep has no parameters", "", `write sweep = { NAME = [VALUE, VALUE], OTHER = "1..20" }`)
	}
}

// sweepParameter reads the values of a parameter from their expression.
func (b *block) sweepParameter(s *sheaf.Split, path, name string, e hclsyntax.Expression) {
	field := fmt.Sprintf("%s[%d]", path, len(s.Sweep))
	b.positions[field] = e.Range()
	if v, ok := b.evalString(field, e); ok {
		b.addSweepParameter(s, path, name, v)
	}
}

// addSweepParameter adds a parameter whose values are a list, or a single value.
func (b *block) addSweepParameter(s *sheaf.Split, path, name string, v cty.Value) {
	p := sheaf.Parameter{Name: name, Values: []string{}}
	list := []cty.Value{v}
	if t := v.Type(); !v.IsNull() && (t.IsListType() || t.IsTupleType() || t.IsSetType()) {
		list = v.AsValueSlice()
	}
	for _, x := range list {
		value, ok := asString(x)
		if !ok {
			field := fmt.Sprintf("%s[%d]", path, len(s.Sweep))
			rng, _ := b.locate(field)
			b.report(rng, sheaf.Invalid.Errorf("a value of parameter %s is %s", quoted(name), describeType(x)).WithField(field).
				WithHintf(`write strings or numbers, as in %s = [0.1, 0.01] or %s = "1..20"`, mapKey(name), mapKey(name)))
			value = "" // keeps the parameter, so that references to it cause no further errors
		}
		p.Values = append(p.Values, value)
	}
	s.Sweep = append(s.Sweep, p)
}

func (w *writer) sweep(list []sheaf.Parameter) {
	if len(list) == 0 {
		return
	}
	var b strings.Builder
	b.WriteString("{\n")
	for _, p := range list {
		var values []string
		for _, v := range p.Values {
			values = append(values, quote(v))
		}
		fmt.Fprintf(&b, "%s = [%s]\n", mapKey(p.Name), strings.Join(values, ", "))
	}
	b.WriteString("}")
	w.arg("sweep", b.String())
}

// defaultIsolation returns [sheaf.IsolationRun] for jobs with a worker or a partition per item: they have many short ones.
func defaultIsolation(j *sheaf.Job) string {
	if s := j.Split; j.Task.Worker != nil || s != nil && (s.Each || s.HasRows()) {
		return sheaf.IsolationRun
	}
	return sheaf.IsolationPartition
}

// isItemReference reports whether a reference names a part of a partition's item.
func isItemReference(name string) bool {
	return strings.HasPrefix(name, "item.") || strings.HasPrefix(name, "row.") || sheaf.IsFirstReference(name)
}

// itemReference checks that the partitions of the job have what a reference names.
func (c *checker) itemReference(path, name string) {
	s := c.jobSplit
	if strings.HasPrefix(path, "reduce.") {
		s = nil
	}
	known := (&sheaf.Job{Split: s}).References()[len(sheaf.References):]
	column, isColumn := sheaf.ReferredColumn(name)
	tableUnread := s.HasRows() && len(s.Columns()) == 0 // the table is read later
	if slices.Contains(known, name) || tableUnread && (isColumn || slices.Contains(sheaf.ItemReferences, name)) {
		if s.Repeats(name) && !strings.HasSuffix(path, "]") && (!isGroupValue(s, name) || !strings.HasPrefix(path, "task.env")) {
			hint := `use it in an element of args, as in args = ["${` + hclReference(name) + `}"], which is then repeated for each`
			if isColumn {
				hint += "; ${" + hclReference(sheaf.FirstReference(column)) + "} is the value of the first row"
			}
			c.fail(path, "${"+hclReference(name)+"} has a value for each item of a partition", "", hint)
		}
		return
	}
	reference, columns, hint := hclReference(name), s.Columns(), ""
	switch {
	case isColumn && columns != nil:
		hint = cmp.Or(shard.ListHint(columns), didYouMean(column, columns))
	case isColumn:
		hint = `it needs rows = "FILE" or sweep = { NAME = [VALUE] } in split`
	case len(known) == 0:
		hint = "it needs each = true in split"
	default:
		hint = didYouMean(name, known)
	}
	c.fail(path, "unknown run-time reference ${"+reference+"}", "", hint)
}

// isItemVariable reports whether the job's tasks have a variable with that name for their item.
func (c *checker) isItemVariable(name string) bool {
	return c.jobSplit.HasItem() && name == "SHEAF_ITEM" || slices.ContainsFunc(c.jobSplit.Columns(), func(column string) bool {
		return sheaf.RowVariable(column) == name
	})
}

// hclReference returns a reference as it is written in HCL: a column whose name is not an identifier is in brackets.
func hclReference(name string) string {
	if name == sheaf.RegionReference {
		return regionReference
	}
	column, ok := sheaf.ReferredColumn(name)
	if !ok || hclsyntax.ValidIdentifier(column) {
		return name
	}
	if sheaf.IsFirstReference(name) {
		return "partition.row[" + quote(column) + "]"
	}
	return "row[" + quote(column) + "]"
}

// rowReference returns the reference to a column in a traversal such as row.NAME, row["NAME"] or row[1]. ok is false
// for any other traversal. With "partition." before it, it refers to the first row.
func rowReference(t hcl.Traversal) (name string, ok bool) {
	if len(t) < 2 {
		return "", false
	}
	reference := sheaf.RowReference
	switch prefix, dotted := dottedName(t[:len(t)-1]); {
	case dotted && prefix == "partition.row":
		reference = sheaf.FirstReference
	case !dotted || prefix != "row":
		return "", false
	}
	switch step := t[len(t)-1].(type) {
	case hcl.TraverseAttr:
		return reference(decodeNonNFC(step.Name)), true
	case hcl.TraverseIndex:
		column, ok := asString(literalsToStrings(step.Key))
		return reference(column), ok
	}
	return "", false
}
