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

// numberLiteral is the spelling of a number.
type numberLiteral struct {
	source    string
	value     *big.Float
	canonical string // the value as the HCL library formats it
	rng       hcl.Range

	replacement string // the text that replaced the original spelling, if it differs
	computed    bool   // source is a computation, such as 2024-03
	sensitive   bool   // part of a sensitive value, which must not be shown
}

// markNumberLiteral marks the value of a literal with its spelling, if the value alone would result in a different text.
func (d *decoder) markNumberLiteral(v cty.Value, source string, rng hcl.Range) cty.Value {
	n := newNumberLiteral(v, source)
	if n == nil {
		return v
	}
	n.rng = rng
	d.numberLiterals = append(d.numberLiterals, n)
	return v.Mark(n)
}

// newNumberLiteral returns the literal of a number, or nil if its value results in the same text.
func newNumberLiteral(v cty.Value, source string) *numberLiteral {
	n := &numberLiteral{source: source, value: v.AsBigFloat()}
	n.canonical = n.value.Text('f', -1)
	if source == n.canonical && source == formatNumber(n.value) {
		return nil
	}
	return n
}

// render returns the number as a string, and records if that differs from the source. A number with an exponent is written in digits, as
// programs expect it.
func (n *numberLiteral) render() string {
	if !n.computed && !strings.ContainsAny(n.source, "eE") {
		return n.source
	}
	n.replacement = formatNumber(n.value)
	return n.replacement
}

// reportChangedNumbers reports numbers that are not passed on as written: 12e5 may be intended literally, and 2024-03 surely is.
func (d *decoder) reportChangedNumbers() {
	for _, n := range d.numberLiterals {
		hint := fmt.Sprintf("write %s in quotes to keep it as it is", n.source)
		switch {
		case n.replacement == "" || n.sensitive:
		case n.computed:
			d.report(n.rng, sheaf.Invalid.Errorf("%s has no quotes, so it would be computed and passed on as %s", n.source,
				shorten(n.replacement)).WithHint(hint+", or with spaces to compute it"))
		default:
			d.warnings = append(d.warnings, d.diagnosticAt(n.rng,
				&sheaf.Error{Msg: fmt.Sprintf("number %s is passed on as %s", n.source, shorten(n.replacement)), Hint: hint}))
		}
	}
}

// preserveNumberLiterals prepares parsed HCL for evaluation: it marks literals with their spelling, and makes expressions that
// convert numbers to text use it.
func (d *decoder) preserveNumberLiterals(n hclsyntax.Node, src []byte) {
	_ = hclsyntax.Walk(n, numberLiteralWalker{d, src}) // the walker never returns errors
}

type numberLiteralWalker struct {
	*decoder
	src []byte
}

func (w numberLiteralWalker) source(rng hcl.Range) string {
	return string(w.src[rng.Start.Byte:rng.End.Byte])
}

// Enter implements [hclsyntax.Walker].
func (w numberLiteralWalker) Enter(hclsyntax.Node) hcl.Diagnostics { return nil }

// Exit modifies a node after its children.
func (w numberLiteralWalker) Exit(n hclsyntax.Node) hcl.Diagnostics {
	switch n := n.(type) {
	case *hclsyntax.LiteralValueExpr:
		if isNumber(n.Val) {
			n.Val = w.markNumberLiteral(n.Val, w.source(n.SrcRange), n.SrcRange)
		}
	case *hclsyntax.UnaryOpExpr:
		if lit, ok := n.Val.(*hclsyntax.LiteralValueExpr); ok && n.Op == hclsyntax.OpNegate && isNumber(lit.Val) {
			v, _ := lit.Val.Unmark()
			lit.Val, n.Op = w.markNumberLiteral(v.Negate(), w.source(n.SrcRange), n.SrcRange), opIdentity
			break
		}
		wrapInOperation(opStripLiterals, &n.Val)
	case *hclsyntax.BinaryOpExpr:
		wrapInOperation(opStripLiterals, &n.LHS)
		wrapInOperation(opStripLiterals, &n.RHS)
		w.fixUnquotedString(n)
	case *hclsyntax.TemplateExpr:
		for i := range n.Parts {
			wrapInOperation(opToString, &n.Parts[i])
		}
	case *hclsyntax.ObjectConsKeyExpr:
		if _, isName := n.Wrapped.(*hclsyntax.ScopeTraversalExpr); !isName || n.ForceNonLiteral {
			wrapInOperation(opToString, &n.Wrapped)
		}
	case *hclsyntax.ForExpr:
		if n.KeyExpr != nil {
			wrapInOperation(opToString, &n.KeyExpr)
		}
	case *hclsyntax.IndexExpr:
		wrapInOperation(opToString, &n.Key)
	case *hclsyntax.ScopeTraversalExpr:
		w.stringifyIndexes(n.Traversal)
	case *hclsyntax.RelativeTraversalExpr:
		w.stringifyIndexes(n.Traversal)
	case *hclsyntax.FunctionCallExpr:
		for i := range n.Args {
			if op := argumentConversion(n.Name, i); op != nil {
				wrapInOperation(op, &n.Args[i])
			}
		}
	}
	return nil
}

// stringifyIndexes converts the keys of a map, as in m[1.10], to the text that the map uses. Lists accept text as well.
func (w numberLiteralWalker) stringifyIndexes(t hcl.Traversal) {
	for i, step := range t {
		x, ok := step.(hcl.TraverseIndex)
		if !ok || !isNumber(x.Key) {
			continue
		}
		str, ok := strings.CutPrefix(w.source(x.SrcRange), "[")
		str = strings.TrimSpace(strings.TrimSuffix(str, "]"))
		if ok && str != formatNumber(x.Key.AsBigFloat()) && !strings.ContainsAny(str, "eE") {
			x.Key = cty.StringVal(str)
			t[i] = x
		}
	}
}

func isNumber(v cty.Value) bool { return v.Type() == cty.Number && v.IsKnown() && !v.IsNull() }

// argumentConversion returns the conversion of a function's argument i, or nil if the function passes the argument on
// unchanged.
func argumentConversion(name string, i int) *hclsyntax.Operation {
	f, known := functions[name]
	switch {
	case !known, name == "max", name == "min":
		return nil
	case name == "format", name == "formatlist":
		return opToString
	case name == "contains", name == "index", name == "length", name == "parseint":
		return opStripLiterals
	}
	param := f.VarParam()
	if params := f.Params(); i < len(params) {
		param = &params[i]
	}
	switch {
	case param == nil:
	case param.Type == cty.String, param.Type.Equals(cty.List(cty.String)):
		return opToString
	case param.Type == cty.Number:
		return opStripLiterals
	}
	return nil
}

// The operations that convert expressions during evaluation.
var (
	opToString      = unaryOperation(literalsToStrings)
	opStripLiterals = unaryOperation(stripLiterals)
	opIdentity      = unaryOperation(func(v cty.Value) cty.Value { return v })
)

func unaryOperation(fn func(cty.Value) cty.Value) *hclsyntax.Operation {
	return &hclsyntax.Operation{Type: cty.DynamicPseudoType, Impl: function.New(&function.Spec{
		Params: []function.Parameter{{Name: "value", Type: cty.DynamicPseudoType, AllowNull: true, AllowUnknown: true,
			AllowDynamicType: true, AllowMarked: true}},
		Type: func(args []cty.Value) (cty.Type, error) { return fn(args[0]).Type(), nil },
		Impl: func(args []cty.Value, _ cty.Type) (cty.Value, error) { return fn(args[0]), nil },
	})}
}

// wrapInOperation wraps an expression in an operation. It applies the operation to a literal immediately.
func wrapInOperation(op *hclsyntax.Operation, e *hclsyntax.Expression) {
	switch x := (*e).(type) {
	case *hclsyntax.LiteralValueExpr:
		if v, err := op.Impl.Call([]cty.Value{x.Val}); err == nil {
			x.Val = v
		}
		return
	case *hclsyntax.TemplateExpr:
		if op == opToString {
			return // already text
		}
	}
	rng := (*e).Range()
	*e = &hclsyntax.UnaryOpExpr{Op: op, Val: *e, SrcRange: rng, SymbolRange: rng}
}

// unwrapOperation returns the original expression without an operation around it.
func unwrapOperation(e hclsyntax.Expression) hclsyntax.Expression {
	if x, ok := e.(*hclsyntax.UnaryOpExpr); ok && (x.Op == opToString || x.Op == opStripLiterals) {
		return x.Val
	}
	return e
}

// literalScope holds the number literals of a value and of its enclosing values, by their canonical form. The items of a set have
// the marks of the set.
type literalScope struct {
	literals map[string]*numberLiteral
	parent   *literalScope
}

// enter separates the literals from the other marks of a value.
func (s *literalScope) enter(v cty.Value) (cty.Value, *literalScope, cty.ValueMarks) {
	v, marks := v.Unmark()
	own := map[string]*numberLiteral{}
	for m := range marks {
		n, ok := m.(*numberLiteral)
		if !ok {
			continue
		}
		delete(marks, m)
		if other := own[n.canonical]; other == nil || n.rng.Start.Byte < other.rng.Start.Byte {
			own[n.canonical] = n
		}
	}
	if len(own) == 0 {
		return v, s, marks
	}
	return v, &literalScope{own, s}, marks
}

// find returns the literal of a number, or of the library's text of a number; nil if there is none.
func (s *literalScope) find(v cty.Value) *numberLiteral {
	if s == nil {
		return nil
	}
	canonical := ""
	if v.Type() == cty.String {
		canonical = v.AsString()
	} else {
		canonical = v.AsBigFloat().Text('f', -1)
	}
	for ; s != nil; s = s.parent {
		if n := s.literals[canonical]; n != nil {
			return n
		}
	}
	return nil
}

// literalsToStrings returns v with its number literals as strings.
func literalsToStrings(v cty.Value) cty.Value {
	return replaceLiterals(v, nil, func(n *numberLiteral, _ cty.Value) cty.Value { return cty.StringVal(n.render()) })
}

// replaceLiterals replaces each number in v that has a literal with the result of replace. parent has the literals of the enclosing values.
func replaceLiterals(v cty.Value, parent *literalScope, replace func(*numberLiteral, cty.Value) cty.Value) cty.Value {
	if parent == nil && !v.ContainsMarked() {
		return v
	}
	v, scope, others := parent.enter(v)
	switch t := v.Type(); {
	case v.IsNull() || !v.IsKnown():
	case t == cty.Number || t == cty.String:
		if n := scope.find(v); n != nil {
			v = replace(n, v)
		}
	case t.IsListType() || t.IsTupleType() || t.IsSetType():
		items := v.AsValueSlice()
		for i := range items {
			items[i] = replaceLiterals(items[i], scope, replace)
		}
		v = cty.TupleVal(items)
	case t.IsMapType() || t.IsObjectType():
		items := v.AsValueMap()
		for key := range items {
			items[key] = replaceLiterals(items[key], scope, replace)
		}
		v = cty.ObjectVal(items)
	}
	return v.WithMarks(others)
}

// stripLiterals returns v without its literal marks and encoded bytes, for computation and comparison.
func stripLiterals(v cty.Value) cty.Value {
	v, _ = v.WrangleMarksDeep(func(mark any, _ cty.Path) (ctymarks.WrangleAction, error) {
		if _, ok := mark.(*numberLiteral); ok {
			return ctymarks.WrangleDrop, nil
		}
		return ctymarks.WrangleKeep, nil
	})
	if v.Type() != cty.String || v.IsNull() || !v.IsKnown() {
		return v
	}
	str, marks := v.Unmark()
	return cty.StringVal(stripEncoding(str.AsString(), false)).WithMarks(marks)
}

// formatNumber returns a number as text: an integer with all its digits, other numbers with as many as are necessary to
// identify them.
func formatNumber(f *big.Float) string {
	if f.IsInt() {
		return f.Text('f', 0)
	}
	x, _ := f.Float64()
	return strconv.FormatFloat(x, 'f', -1, 64)
}
