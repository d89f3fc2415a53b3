package jobspec

import (
	"math/big"

	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/zclconf/go-cty/cty"
	"github.com/zclconf/go-cty/cty/convert"
)

// asString returns a string, number or bool as text.
func asString(v cty.Value) (string, bool) {
	if !v.Type().IsPrimitiveType() || v.IsNull() {
		return "", false
	}
	s, err := convert.Convert(v, cty.String)
	if err != nil {
		return "", false
	}
	return decodeNonNFC(s.AsString()), true
}

// asNumber returns a number, or the number in a string; otherwise nil.
func asNumber(v cty.Value) *big.Float {
	if v.IsNull() {
		return nil
	}
	n, err := convert.Convert(v, cty.Number)
	if err != nil || n.IsNull() {
		return nil
	}
	return n.AsBigFloat()
}

// maxPlainDigits is the maximum number of digits of a number that is shown without an exponent.
const maxPlainDigits = 20

// formatValue formats a value for a message.
func formatValue(v cty.Value) string {
	switch {
	case v.IsNull():
		return "null"
	case v.Type() == cty.String:
		return quoted(decodeNonNFC(v.AsString()))
	case v.Type() == cty.Number:
		return abbreviateNumber(v.AsBigFloat())
	case v.Type() == cty.Bool:
		s, _ := asString(v)
		return s
	}
	return describeType(v)
}

func abbreviateNumber(f *big.Float) string {
	if f.MantExp(nil) < 64 {
		if s := f.Text('f', -1); len(s) <= maxPlainDigits {
			return s
		}
	}
	return f.Text('g', 6)
}

// describeType describes the type of v for a message.
func describeType(v cty.Value) string {
	t := v.Type()
	switch {
	case v.IsNull():
		return "null"
	case t.IsMapType() || t.IsObjectType():
		return "a map"
	case t.IsListType() || t.IsTupleType() || t.IsSetType():
		return "a list"
	}
	return formatValue(v)
}

// literalKey returns the key of an object's item, if it can be evaluated.
func (d *decoder) literalKey(path string, e hclsyntax.Expression) (string, bool) {
	v, ok := d.evalString(path, e)
	if !ok {
		return "", false
	}
	return asString(v)
}
