package jobspec

import (
	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/zclconf/go-cty/cty"
	"github.com/zclconf/go-cty/cty/function"

	"github.com/sheaf-run/agent/sheaf/lazy"
)

var (
	isoDate = lazy.Regexp(`^[0-9]{4}-(0[1-9]|1[0-2])-(0[1-9]|[12][0-9]|3[01])$`)
	// joinedDigits matches dates, ranges and IDs, such as 2024-03, 1-20 and 04/03/2024. It does not match a fraction such as 1/3.
	joinedDigits = lazy.Regexp(`^[0-9.]+((-[0-9.]+)+|(/[0-9]+){2,})$|^(0[0-9]+|[0-9]{4})/[0-9]{2}$|^[0-9]{2}/[0-9]{4}$`)
)

// fixUnquotedString handles text without quotes that HCL reads as arithmetic. A date stays text. Other digits with hyphens or
// slashes are computed, and are an error if the result is used as text.
func (w numberLiteralWalker) fixUnquotedString(e *hclsyntax.BinaryOpExpr) {
	if e.SrcRange.End.Byte-e.SrcRange.Start.Byte > maxJoinedDigits || e.SrcRange.End.Byte > len(w.src) || e.SrcRange.Empty() {
		return
	}
	source, op := w.source(e.SrcRange), e.Op
	switch {
	case isoDate.MatchString(source):
		e.Op = binaryOperation(cty.String, func([]cty.Value) (cty.Value, error) { return cty.StringVal(source), nil })
	case joinedDigits.MatchString(source):
		n := &numberLiteral{source: source, rng: e.SrcRange, computed: true}
		w.numberLiterals = append(w.numberLiterals, n)
		e.Op = binaryOperation(cty.Number, func(args []cty.Value) (cty.Value, error) {
			v, err := op.Impl.Call(args)
			if err != nil {
				return v, err
			}
			n.value = v.AsBigFloat()
			n.canonical = n.value.Text('f', -1)
			return v.Mark(n), nil
		})
	}
}

// maxJoinedDigits is longer than any date or ID. It keeps the cost of a long sum linear.
const maxJoinedDigits = 64

func binaryOperation(result cty.Type, fn func([]cty.Value) (cty.Value, error)) *hclsyntax.Operation {
	return &hclsyntax.Operation{Type: result, Impl: function.New(&function.Spec{
		Params: []function.Parameter{{Name: "a", Type: cty.Number}, {Name: "b", Type: cty.Number}},
		Type:   function.StaticReturnType(result),
		Impl:   func(args []cty.Value, _ cty.Type) (cty.Value, error) { return fn(args) },
	})}
}
