package httpapi

import (
	"fmt"
	"math/big"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/zclconf/go-cty/cty"

	"github.com/sheaf-run/agent/sheaf"
)

// Limits of a filter. With them, evaluating it takes time linear in its length and in the size of the item.
const (
	maxFilterLen = 1024 // people type one-line expressions
	// maxFilterDepth bounds the recursion of HCL's parser.
	maxFilterDepth = 16
	// maxFilterExponent bounds the binary exponent of numbers: adding, comparing or printing one allocates that many bits.
	maxFilterExponent = 1024
)

func tooComplex(reason, limit string) error {
	return sheaf.Invalid.New("the filter is too complex: " + reason).WithField("filter").WithLimit(limit).
		WithHint(`write a simple expression such as status == "failed"`)
}

// checkFilterSize applies the limits that must hold before the parser runs. It uses the parser's own lexer, so brackets
// inside strings do not count.
func checkFilterSize(src string) error {
	if len(src) > maxFilterLen {
		return sheaf.Invalid.New("the filter is too long").WithField("filter").WithLimitf("%d bytes", maxFilterLen)
	}
	tokens, _ := hclsyntax.LexExpression([]byte(src), "filter", hcl.InitialPos) // the parser reports the errors
	depth, prefixes := 0, 0
	for _, t := range tokens {
		switch t.Type {
		case hclsyntax.TokenOParen, hclsyntax.TokenOBrack, hclsyntax.TokenOBrace, hclsyntax.TokenTemplateInterp,
			hclsyntax.TokenTemplateControl:
			depth++
		case hclsyntax.TokenCParen, hclsyntax.TokenCBrack, hclsyntax.TokenCBrace, hclsyntax.TokenTemplateSeqEnd:
			depth = max(depth-1, 0)
		case hclsyntax.TokenBang, hclsyntax.TokenMinus:
			prefixes++
		case hclsyntax.TokenIdent, hclsyntax.TokenNumberLit:
			prefixes = 0
		}
		if depth+prefixes > maxFilterDepth {
			return tooComplex("it is nested too deeply", fmt.Sprintf("%d levels", maxFilterDepth))
		}
	}
	return nil
}

// boundCost rejects loops and huge numbers in a syntax tree. Strings become numbers only during evaluation, so it also
// wraps the operands that may be converted.
func boundCost(expr hclsyntax.Expression) error {
	for _, node := range syntaxNodes(expr) {
		var constants []cty.Value
		switch n := node.(type) {
		case *hclsyntax.ForExpr:
			return tooComplex("it has a loop", "no loops")
		case *hclsyntax.SplatExpr:
			for _, inner := range syntaxNodes(n.Each) {
				if _, computed := inner.(*hclsyntax.IndexExpr); computed { // evaluated for each element
					return tooComplex("it has a computed index after [*]", "no loops")
				}
			}
		case *hclsyntax.LiteralValueExpr:
			if n.Val.Type() == cty.Number {
				constants = []cty.Value{n.Val}
			}
		case *hclsyntax.ScopeTraversalExpr:
			constants = indexKeys(n.Traversal)
		case *hclsyntax.RelativeTraversalExpr:
			constants = indexKeys(n.Traversal)
		case *hclsyntax.IndexExpr:
			n.Key = boundedOperand{n.Key}
		case *hclsyntax.UnaryOpExpr:
			n.Val = boundedOperand{n.Val}
		case *hclsyntax.BinaryOpExpr:
			if n.Op.Type == cty.Number {
				n.LHS, n.RHS = boundedOperand{n.LHS}, boundedOperand{n.RHS}
			}
		}
		for _, v := range constants {
			if outOfRange(v) {
				return tooComplex("a number is out of range", "1e-308 to 1e308")
			}
		}
	}
	return nil
}

// syntaxNodes returns the nodes of a syntax tree, parents first.
func syntaxNodes(expr hclsyntax.Expression) (nodes []hclsyntax.Node) {
	_ = hclsyntax.VisitAll(expr, func(n hclsyntax.Node) hcl.Diagnostics {
		nodes = append(nodes, n)
		return nil
	})
	return nodes
}

func indexKeys(t hcl.Traversal) (keys []cty.Value) {
	for _, step := range t {
		if index, ok := step.(hcl.TraverseIndex); ok {
			keys = append(keys, index.Key)
		}
	}
	return keys
}

// boundedOperand is an expression that fails if its value is a huge or tiny number.
type boundedOperand struct{ hclsyntax.Expression }

func (b boundedOperand) Value(ctx *hcl.EvalContext) (cty.Value, hcl.Diagnostics) {
	v, diags := b.Expression.Value(ctx)
	if outOfRange(v) {
		return cty.DynamicVal, diags.Append(&hcl.Diagnostic{Severity: hcl.DiagError, Detail: "a number is out of range"})
	}
	return v, diags
}

// outOfRange reports whether v is, or converts to, a number beyond maxFilterExponent.
func outOfRange(v cty.Value) bool {
	if !v.IsKnown() || v.IsNull() {
		return false
	}
	var f *big.Float
	switch v.Type() {
	case cty.Number:
		f = v.AsBigFloat()
	case cty.String:
		f, _ = new(big.Float).SetString(v.AsString())
	}
	if f == nil {
		return false
	}
	exponent := f.MantExp(nil)
	return f.IsInf() || max(exponent, -exponent) > maxFilterExponent
}
