package jobspec

import (
	"fmt"
	"math"
	"math/big"
	"slices"

	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/zclconf/go-cty/cty"
	"github.com/zclconf/go-cty/cty/convert"

	"github.com/sheaf-run/agent/sheaf"
)

// stringArg reads a non-empty string.
func (b *block) stringArg(name string, dst *string) {
	v, ok := b.stringValue(name)
	if !ok {
		return
	}
	s, ok := asString(v)
	switch {
	case !ok:
		b.reportArg(name, fmt.Sprintf("%s is %s, not a string", name, describeType(v)), "", `write a string in quotes: `+name+` = "…"`)
	case s == "":
		b.reportArg(name, name+" is empty", "", "set a value, or leave it out")
	default:
		*dst = s
	}
}

// pathArg reads a path in the task's file tree, and cleans it if possible.
func (b *block) pathArg(name string, dst *string) {
	b.stringArg(name, dst)
	*dst = cleanPath(*dst)
}

// boolArg reads true or false.
func (b *block) boolArg(name string, dst *bool) {
	v, ok := b.value(name)
	if !ok {
		return
	}
	c, err := convert.Convert(v, cty.Bool)
	if err != nil || c.IsNull() {
		b.reportArg(name, fmt.Sprintf("%s is %s, neither true nor false", name, formatValue(v)), "", "write true or false, without quotes")
		return
	}
	*dst = c.True()
}

// intArg reads an integer. If the value is not one, the error names the valid range; the rules check the range itself.
func (b *block) intArg(name string, dst *int) {
	if v, ok := b.value(name); ok {
		b.decodeInt(name, b.field(name), v, dst)
	}
}

func (b *block) decodeInt(name, path string, v cty.Value, dst *int) {
	n, err := toInt(name, path, formatValue(v), asNumber(v))
	if err != nil {
		rng, _ := b.locate(path)
		b.report(rng, err)
		return
	}
	*dst = n
}

// toInt returns f as an int, or an error. f is nil if the value is not a number.
func toInt(name, path, shown string, f *big.Float) (int, *sheaf.Error) {
	s := intRangeFor(path)
	if f == nil || !f.IsInt() {
		return 0, sheaf.Invalid.Errorf("%s is %s, not a whole number", name, shown).WithField(path).WithLimit(s.String()).
			WithHint("write a whole number without quotes")
	}
	n, accuracy := f.Int64()
	if accuracy != big.Exact || n > math.MaxInt32 || n < math.MinInt32 {
		return 0, sheaf.Invalid.Errorf("%s is %s", name, shown).WithField(path).WithLimit(s.String()).
			WithHintf("write a whole number from %s", s)
	}
	return int(n), nil
}

// floatArg reads a number, which may have a fraction.
func (b *block) floatArg(name string, dst *float64) {
	v, ok := b.value(name)
	if !ok {
		return
	}
	f := asNumber(v)
	if f == nil {
		b.reportArg(name, fmt.Sprintf("%s is %s, not a number", name, formatValue(v)), "", "write a number without quotes")
		return
	}
	x, _ := f.Float64()
	if math.IsInf(x, 0) {
		b.reportArg(name, fmt.Sprintf("%s is %s", name, formatValue(v)), "1e308", "write a smaller number")
		return
	}
	*dst = x
}

// thresholdArg reads a count or a percentage.
func (b *block) thresholdArg(name string, dst *sheaf.Threshold) (ok bool) {
	v, ok := b.value(name)
	if !ok {
		return false
	}
	s, isString := asString(v)
	t, err := sheaf.ParseThreshold(s)
	if !isString || err != nil {
		b.reportArg(name, fmt.Sprintf("%s is %s, neither a count nor a share", name, formatValue(v)), thresholdRange, name+` = 10, or "1%"`)
		return false
	}
	*dst = t
	return true
}

// stringListArg reads a list of strings.
func (b *block) stringListArg(name string, dst *[]string) {
	v, ok := b.stringValue(name)
	if !ok {
		return
	}
	list, err := convert.Convert(v, cty.List(cty.String))
	if err != nil || slices.ContainsFunc(list.AsValueSlice(), cty.Value.IsNull) {
		b.reportArg(name, fmt.Sprintf("%s is %s, not a list of strings", name, describeType(v)), "", name+` = ["…", "…"]`)
		return
	}
	b.locateItems(name)
	*dst = []string{}
	for _, s := range list.AsValueSlice() {
		*dst = append(*dst, decodeNonNFC(s.AsString()))
	}
}

// intListArg reads a list of integers.
func (b *block) intListArg(name string, dst *[]int) {
	v, ok := b.value(name)
	if !ok {
		return
	}
	if !v.CanIterateElements() || v.Type().IsMapType() || v.Type().IsObjectType() {
		b.reportArg(name, fmt.Sprintf("%s is %s, not a list of whole numbers", name, describeType(v)), intRangeFor(b.field(name)).String(),
			name+" = [1, 2]")
		return
	}
	b.locateItems(name)
	*dst = []int{}
	for i, x := range v.AsValueSlice() {
		n := 0
		b.decodeInt(name, fmt.Sprintf("%s[%d]", b.field(name), i), x, &n)
		*dst = append(*dst, n)
	}
}

// locateItems records the positions of a list's items, if it is a literal.
func (b *block) locateItems(name string) {
	if list, ok := b.body.Attributes[name].Expr.(*hclsyntax.TupleConsExpr); ok {
		for i, x := range list.Exprs {
			b.positions[fmt.Sprintf("%s[%d]", b.field(name), i)] = x.Range()
		}
	}
}

// stringMapArg reads a map of strings.
func (b *block) stringMapArg(name string, dst *map[string]string) {
	v, ok := b.stringValue(name)
	if !ok {
		return
	}
	if m, ok := asStringMap(v); ok {
		*dst = m
		return
	}
	b.reportArg(name, fmt.Sprintf("%s is %s, not a map of strings", name, describeType(v)), "", name+` = { key = "value" }`)
}

func asStringMap(v cty.Value) (map[string]string, bool) {
	if !v.Type().IsMapType() && !v.Type().IsObjectType() {
		return nil, false
	}
	m := map[string]string{}
	for key, x := range v.AsValueMap() {
		s, ok := asString(x)
		if !ok {
			return nil, false
		}
		m[decodeNonNFC(key)] = s
	}
	return m, true
}

// templateArg reads a string that may contain run-time references.
func (b *block) templateArg(name string, dst *string) {
	if e := b.expr(name); e != nil {
		if s, ok := b.decodeTemplate(b.field(name), e); ok {
			*dst = s
		}
	}
}
