package jobspec

import (
	"fmt"
	"math/big"
	"strconv"
	"strings"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/zclconf/go-cty/cty"
	"github.com/zclconf/go-cty/cty/ctymarks"
	"github.com/zclconf/go-cty/cty/function"

	"github.com/sheaf-run/agent/sheaf"
)

// The value of a number does not contain its spelling: 1.10 is 1.1, and 08001 is 8001. Arguments that are text, such
// as args, env and names, must preserve it. Therefore the spelling of such a literal accompanies its value through
// evaluation, as a mark, and every conversion of a number to text uses it.

// numeral is the spelling of a number.
type numeral struct {
	written string
	value   *big.Float
	plain   string // the HCL library's text of the value
	rng     hcl.Range

	became   string // the text that replaced the original spelling, if it differs
	computed bool   // written is a computation, such as 2024-03
	secret   bool   // part of a sensitive value, which must not be shown
}

// numeral marks the value of a literal with its spelling, if the value alone would result in a different text.
func (d *decoder) numeral(v cty.Value, written string, rng hcl.Range) cty.Value {
	n := numeralOf(v, written)
	if n == nil {
		return v
	}
	n.rng = rng
	d.numerals = append(d.numerals, n)
	return v.Mark(n)
}

// numeralOf returns the numeral of a number, or nil if its value results in the same text.
func numeralOf(v cty.Value, written string) *numeral {
	n := &numeral{written: written, value: v.AsBigFloat()}
	if n.plain = n.value.Text('f', -1); written == n.plain && written == numberText(n.value) {
		return nil
	}
	return n
}

// text returns the number as text. A number with an exponent is written in digits, as programs expect it.
func (n *numeral) text() string {
	if !n.computed && !strings.ContainsAny(n.written, "eE") {
		return n.written
	}
	n.became = numberText(n.value)
	return n.became
}

// warnNumerals warns about numbers that are not passed on as written: 12e5 may be intended literally.
func (d *decoder) warnNumerals() {
	for _, n := range d.numerals {
		if n.became != "" && !n.secret {
			format := "number %s is passed on as %s"
			if n.computed {
				format = "%s has no quotes, so it is computed and passed on as %s"
			}
			d.warnings = append(d.warnings, d.pointAt(n.rng, &sheaf.Error{Msg: fmt.Sprintf(format, n.written, shorten(n.became)),
				Hint: fmt.Sprintf("write %s in quotes to keep it as it is", n.written)}))
		}
	}
}

// keepNumerals prepares parsed HCL for evaluation: it marks literals with their spelling, and makes expressions that
// convert numbers to text use it.
func (d *decoder) keepNumerals(n hclsyntax.Node, src []byte) {
	_ = hclsyntax.Walk(n, numeralWalker{d, src}) // the walker never returns errors
}

type numeralWalker struct {
	*decoder
	src []byte
}

func (w numeralWalker) written(rng hcl.Range) string {
	return string(w.src[rng.Start.Byte:rng.End.Byte])
}

// Enter implements [hclsyntax.Walker].
func (w numeralWalker) Enter(hclsyntax.Node) hcl.Diagnostics { return nil }

// Exit modifies a node after its children.
func (w numeralWalker) Exit(n hclsyntax.Node) hcl.Diagnostics {
	switch n := n.(type) {
	case *hclsyntax.LiteralValueExpr:
		if isNumber(n.Val) {
			n.Val = w.numeral(n.Val, w.written(n.SrcRange), n.SrcRange)
		}
	case *hclsyntax.UnaryOpExpr:
		if lit, ok := n.Val.(*hclsyntax.LiteralValueExpr); ok && n.Op == hclsyntax.OpNegate && isNumber(lit.Val) {
			v, _ := lit.Val.Unmark()
			lit.Val, n.Op = w.numeral(v.Negate(), w.written(n.SrcRange), n.SrcRange), asItIs
			break
		}
		through(asValue, &n.Val)
	case *hclsyntax.BinaryOpExpr:
		through(asValue, &n.LHS)
		through(asValue, &n.RHS)
		w.unquoted(n)
	case *hclsyntax.TemplateExpr:
		for i := range n.Parts {
			through(asText, &n.Parts[i])
		}
	case *hclsyntax.ObjectConsKeyExpr:
		if _, isName := n.Wrapped.(*hclsyntax.ScopeTraversalExpr); !isName || n.ForceNonLiteral {
			through(asText, &n.Wrapped)
		}
	case *hclsyntax.ForExpr:
		if n.KeyExpr != nil {
			through(asText, &n.KeyExpr)
		}
	case *hclsyntax.IndexExpr:
		through(asText, &n.Key)
	case *hclsyntax.ScopeTraversalExpr:
		w.indexes(n.Traversal)
	case *hclsyntax.RelativeTraversalExpr:
		w.indexes(n.Traversal)
	case *hclsyntax.FunctionCallExpr:
		for i := range n.Args {
			if op := argumentOf(n.Name, i); op != nil {
				through(op, &n.Args[i])
			}
		}
	}
	return nil
}

// indexes converts the keys of a map, as in m[1.10], to the text that the map uses. Lists accept text as well.
func (w numeralWalker) indexes(t hcl.Traversal) {
	for i, step := range t {
		x, ok := step.(hcl.TraverseIndex)
		if !ok || !isNumber(x.Key) {
			continue
		}
		text, ok := strings.CutPrefix(w.written(x.SrcRange), "[")
		text = strings.TrimSpace(strings.TrimSuffix(text, "]"))
		if ok && text != numberText(x.Key.AsBigFloat()) && !strings.ContainsAny(text, "eE") {
			x.Key = cty.StringVal(text)
			t[i] = x
		}
	}
}

func isNumber(v cty.Value) bool { return v.Type() == cty.Number && v.IsKnown() && !v.IsNull() }

// argumentOf returns the conversion of a function's argument i, or nil if the function passes the argument on
// unchanged.
func argumentOf(name string, i int) *hclsyntax.Operation {
	f, known := functions[name]
	switch {
	case !known, name == "max", name == "min":
		return nil
	case name == "format", name == "formatlist":
		return asText
	case name == "contains", name == "index", name == "length", name == "parseint":
		return asValue
	}
	param := f.VarParam()
	if params := f.Params(); i < len(params) {
		param = &params[i]
	}
	switch {
	case param == nil:
	case param.Type == cty.String, param.Type.Equals(cty.List(cty.String)):
		return asText
	case param.Type == cty.Number:
		return asValue
	}
	return nil
}

// The operations that convert expressions during evaluation.
var (
	asText  = operation(writtenText)
	asValue = operation(valueAlone)
	asItIs  = operation(func(v cty.Value) cty.Value { return v })
)

func operation(do func(cty.Value) cty.Value) *hclsyntax.Operation {
	return &hclsyntax.Operation{Type: cty.DynamicPseudoType, Impl: function.New(&function.Spec{
		Params: []function.Parameter{{Name: "value", Type: cty.DynamicPseudoType, AllowNull: true, AllowUnknown: true,
			AllowDynamicType: true, AllowMarked: true}},
		Type: func(args []cty.Value) (cty.Type, error) { return do(args[0]).Type(), nil },
		Impl: func(args []cty.Value, _ cty.Type) (cty.Value, error) { return do(args[0]), nil },
	})}
}

// through wraps an expression in an operation. It applies the operation to a literal at once.
func through(op *hclsyntax.Operation, e *hclsyntax.Expression) {
	switch x := (*e).(type) {
	case *hclsyntax.LiteralValueExpr:
		if v, err := op.Impl.Call([]cty.Value{x.Val}); err == nil {
			x.Val = v
		}
		return
	case *hclsyntax.TemplateExpr:
		if op == asText {
			return // already text
		}
	}
	rng := (*e).Range()
	*e = &hclsyntax.UnaryOpExpr{Op: op, Val: *e, SrcRange: rng, SymbolRange: rng}
}

// behind returns the original expression without an operation around it.
func behind(e hclsyntax.Expression) hclsyntax.Expression {
	if x, ok := e.(*hclsyntax.UnaryOpExpr); ok && (x.Op == asText || x.Op == asValue) {
		return x.Val
	}
	return e
}

// numerals holds the numerals of a value and of the values around it, by their text according to the library. The
// items of a set have the marks of the set.
type numerals struct {
	own    map[string]*numeral
	around *numerals
}

// of separates the numerals from the other marks of a value.
func (s *numerals) of(v cty.Value) (cty.Value, *numerals, cty.ValueMarks) {
	v, marks := v.Unmark()
	own := map[string]*numeral{}
	for m := range marks {
		n, ok := m.(*numeral)
		if !ok {
			continue
		}
		delete(marks, m)
		if other := own[n.plain]; other == nil || n.rng.Start.Byte < other.rng.Start.Byte {
			own[n.plain] = n
		}
	}
	if len(own) == 0 {
		return v, s, marks
	}
	return v, &numerals{own, s}, marks
}

// find returns the numeral of a number, or of the library's text of a number; nil if there is none.
func (s *numerals) find(v cty.Value) *numeral {
	if s == nil {
		return nil
	}
	plain := ""
	if v.Type() == cty.String {
		plain = v.AsString()
	} else {
		plain = v.AsBigFloat().Text('f', -1)
	}
	for ; s != nil; s = s.around {
		if n := s.own[plain]; n != nil {
			return n
		}
	}
	return nil
}

// writtenText returns v with its numerals as text.
func writtenText(v cty.Value) cty.Value {
	return replaceNumerals(v, nil, func(n *numeral, _ cty.Value) cty.Value { return cty.StringVal(n.text()) })
}

// replaceNumerals replaces each number in v that has a numeral with the result of with. around has the numerals of the
// values around v.
func replaceNumerals(v cty.Value, around *numerals, with func(*numeral, cty.Value) cty.Value) cty.Value {
	if around == nil && !v.ContainsMarked() {
		return v
	}
	v, here, others := around.of(v)
	switch t := v.Type(); {
	case v.IsNull() || !v.IsKnown():
	case t == cty.Number || t == cty.String:
		if n := here.find(v); n != nil {
			v = with(n, v)
		}
	case t.IsListType() || t.IsTupleType() || t.IsSetType():
		items := v.AsValueSlice()
		for i := range items {
			items[i] = replaceNumerals(items[i], here, with)
		}
		v = cty.TupleVal(items)
	case t.IsMapType() || t.IsObjectType():
		items := v.AsValueMap()
		for key := range items {
			items[key] = replaceNumerals(items[key], here, with)
		}
		v = cty.ObjectVal(items)
	}
	return v.WithMarks(others)
}

// valueAlone returns v without its numerals and spellings, for computation and comparison.
func valueAlone(v cty.Value) cty.Value {
	v, _ = v.WrangleMarksDeep(func(mark any, _ cty.Path) (ctymarks.WrangleAction, error) {
		if _, ok := mark.(*numeral); ok {
			return ctymarks.WrangleDrop, nil
		}
		return ctymarks.WrangleKeep, nil
	})
	if v.Type() != cty.String || v.IsNull() || !v.IsKnown() {
		return v
	}
	text, marks := v.Unmark()
	return cty.StringVal(respell(text.AsString(), false)).WithMarks(marks)
}

// numberText returns a number as text: an integer with all its digits, other numbers with as many as are necessary to
// identify them.
func numberText(f *big.Float) string {
	if f.IsInt() {
		return f.Text('f', 0)
	}
	x, _ := f.Float64()
	return strconv.FormatFloat(x, 'f', -1, 64)
}
