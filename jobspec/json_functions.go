package jobspec

import (
	"encoding/json"
	"strings"

	"github.com/zclconf/go-cty/cty"
	"github.com/zclconf/go-cty/cty/function"
	"github.com/zclconf/go-cty/cty/function/stdlib"

	"github.com/sheaf-run/agent/sheaf/lazy"
)

// jsonEncode is the library's jsonencode, but preserves the spelling of numbers: 1.10 stays 1.10. If the spelling is
// not valid in JSON, as for 08001, it uses the value, with a warning.
var jsonEncode = function.New(&function.Spec{
	Params: []function.Parameter{{Name: "val", Type: cty.DynamicPseudoType, AllowNull: true, AllowUnknown: true, AllowDynamicType: true,
		AllowMarked: true}},
	Type: function.StaticReturnType(cty.String),
	Impl: func(args []cty.Value, _ cty.Type) (cty.Value, error) {
		v := replaceLiterals(args[0], nil, func(n *numberLiteral, v cty.Value) cty.Value {
			switch {
			case v.Type() == cty.String:
				return cty.StringVal(n.render())
			case strings.ContainsAny(n.source, "eE"):
			case json.Valid([]byte(n.source)):
				return cty.StringVal(encodingMark + n.source + encodingMark)
			default:
				n.replacement = formatNumber(n.value)
			}
			return v
		})
		text, err := stdlib.JSONEncodeFunc.Call([]cty.Value{v})
		if err != nil || !text.IsKnown() {
			return text, err
		}
		text, marks := text.Unmark()
		return cty.StringVal(markedNumber.ReplaceAllString(text.AsString(), "$1")).WithMarks(marks), nil
	},
})

// markedNumber matches a number that is marked because the library's encoder would change its spelling.
var markedNumber = lazy.Regexp(`"` + encodingMark + `([-0-9.]+)` + encodingMark + `"`)

// jsonDecode is the library's jsondecode, but records the spelling of numbers.
var jsonDecode = function.New(&function.Spec{
	Params: stdlib.JSONDecodeFunc.Params(),
	Type:   func(args []cty.Value) (cty.Type, error) { return stdlib.JSONDecodeFunc.ReturnTypeForValues(args) },
	Impl: func(args []cty.Value, _ cty.Type) (cty.Value, error) {
		if v, err := stdlib.JSONDecodeFunc.Call(args); err != nil {
			return v, err
		}
		var v any
		d := json.NewDecoder(strings.NewReader(args[0].AsString()))
		d.UseNumber()
		if err := d.Decode(&v); err != nil {
			return cty.NilVal, err
		}
		return fromJSON(v), nil
	},
})

func fromJSON(v any) cty.Value {
	switch v := v.(type) {
	case bool:
		return cty.BoolVal(v)
	case string:
		return cty.StringVal(encodeNonNFC(decodeNonNFC(v)))
	case json.Number:
		x, err := cty.ParseNumberVal(v.String())
		if err != nil {
			return cty.DynamicVal
		}
		if n := newNumberLiteral(x, v.String()); n != nil {
			return x.Mark(n)
		}
		return x
	case []any:
		items := make([]cty.Value, len(v))
		for i := range v {
			items[i] = fromJSON(v[i])
		}
		return cty.TupleVal(items)
	case map[string]any:
		items := map[string]cty.Value{}
		for key, x := range v {
			items[key] = fromJSON(x)
		}
		return cty.ObjectVal(items)
	}
	return cty.NullVal(cty.DynamicPseudoType)
}
