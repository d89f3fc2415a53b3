package jobspec

import (
	"fmt"
	"slices"
	"strings"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/zclconf/go-cty/cty"

	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/workdir"
)

// Run-time references are found in the syntax tree before evaluation. The result of an evaluation is always plain
// text, so a value that happens to contain "${partition.index}" does not change.

// runtimeRoots has the first part of each run-time reference.
var runtimeRoots = map[string]bool{"partition": true, "job": true, "execution": true, "attempt": true, "node": true, "item": true,
	"row": true, "param": true, "schedule": true}

// regionReference is how a jobspec writes [sheaf.RegionReference].
const regionReference = "job.region"

// templateBuilder builds a string for [sheaf.Expand]: it keeps references and escapes the text around them. It collects the
// text up to the next reference, because "$" and "{" in adjacent parts have a meaning together.
type templateBuilder struct {
	out     strings.Builder
	pending strings.Builder

	startOnly bool // a string that a start fills in, and that has no other references
}

func (t *templateBuilder) flush() {
	if t.startOnly {
		t.out.WriteString(sheaf.EscapeStart(t.pending.String()))
	} else {
		t.out.WriteString(sheaf.EscapeTemplate(t.pending.String()))
	}
	t.pending.Reset()
}

// decodeTemplate reads e as a string with run-time references.
func (d *decoder) decodeTemplate(path string, e hclsyntax.Expression) (string, bool) {
	var t templateBuilder
	if !d.template(path, e, &t) {
		return "", false
	}
	t.flush()
	return t.out.String(), true
}

func (d *decoder) template(path string, e hclsyntax.Expression, t *templateBuilder) bool {
	switch e := e.(type) {
	case *hclsyntax.ParenthesesExpr:
		return d.template(path, e.Expression, t)
	case *hclsyntax.ConditionalExpr:
		if branch := d.selectedBranch(path, e); branch != nil {
			return d.template(path, branch, t)
		}
		return false
	case *hclsyntax.TemplateWrapExpr:
		return d.interpolation(path, e.Wrapped, t)
	case *hclsyntax.TemplateExpr:
		ok := true
		for _, part := range e.Parts {
			ok = d.interpolation(path, part, t) && ok
		}
		return ok
	case *hclsyntax.ScopeTraversalExpr:
		if runtimeRoots[e.Traversal.RootName()] {
			d.report(e.Range(), sheaf.Invalid.Errorf("run-time reference %s is outside a string", d.sourceText(e.Range())).WithField(path).
				WithHintf(`write "${%s}"`, d.sourceText(e.Range())))
			return false
		}
	}
	v, ok := d.evalString(path, e)
	if !ok {
		return false
	}
	s, ok := asString(v)
	if !ok {
		d.report(e.Range(), sheaf.Invalid.Errorf("%s cannot be used in a string", describeType(v)).WithField(path).
			WithHint("write a string in quotes; join makes one of a list"))
		return false
	}
	t.pending.WriteString(s)
	return true
}

// interpolation reads the content of ${…}, or a piece of text between two of them.
func (d *decoder) interpolation(path string, e hclsyntax.Expression, t *templateBuilder) bool {
	e = unwrapOperation(e)
	ref, ok := e.(*hclsyntax.ScopeTraversalExpr)
	if ok && isShellVariable(ref.Traversal) {
		msg, hint := d.unknownName(d.sourceText(e.Range()))
		d.report(e.Range(), sheaf.Invalid.New(msg).WithField(path).WithHint(hint))
		return false
	}
	if !ok || !runtimeRoots[ref.Traversal.RootName()] {
		return d.template(path, e, t)
	}
	name, dotted := dottedName(ref.Traversal)
	if name == regionReference && !strings.HasPrefix(path, "parameters[") && !isNodeCondition(path) {
		name = sheaf.RegionReference
	}
	known := append([]string{"node.attr.…", regionReference}, sheaf.References...)
	ok = sheaf.IsReference(name) || name == workdir.Reference || name == workdir.SlotReference
	if row, isRow := rowReference(ref.Traversal); isRow {
		name, dotted, ok = row, true, true
	} else if strings.HasPrefix(name, "item.") {
		known, ok = sheaf.ItemReferences, slices.Contains(sheaf.ItemReferences, name) ||
			strings.Count(name, ".") > 1 && strings.HasSuffix(name, ".path")
	}
	if start := sheaf.IsStartReference(name); start || t.startOnly {
		known = d.startReferences(path)
		ok = start && slices.Contains(known, name) || name == sheaf.RegionReference
	}
	if isNodeCondition(path) {
		known, ok = append([]string{"node.attr.…", "node.driver.…"}, sheaf.NodeProperties...), sheaf.IsNodeProperty(name)
	}
	if t.startOnly && !sheaf.IsStartReference(name) {
		msg, hint := d.unknownName(d.sourceText(e.Range()))
		d.report(e.Range(), sheaf.Invalid.New(msg).WithField(path).WithHint(hint))
		return false
	}
	if !dotted || !ok {
		text, hint := d.sourceText(e.Range()), didYouMean(name, known)
		if !strings.Contains(text, ".") {
			hint += fmt.Sprintf("; for a shell's own write $${%s}", escapeControl(text))
		}
		d.report(e.Range(), sheaf.Invalid.Errorf("unknown run-time reference ${%s}", text).WithField(path).WithHint(hint))
		return false
	}
	if strings.HasSuffix(t.pending.String(), "$") {
		d.report(e.Range(), sheaf.Invalid.Errorf("there is a $ directly before ${%s}", name).WithField(path).
			WithHint("put something between them, or write $${ for a plain ${"))
		return false
	}
	t.flush()
	t.out.WriteString("${" + name + "}")
	return true
}

// isShellVariable reports whether a traversal selects no name of var or local, as in ${var} and ${var[0]}. Only a shell can read that.
func isShellVariable(t hcl.Traversal) bool {
	if root := t.RootName(); root != "var" && root != "local" {
		return false
	}
	index, isIndex := t[len(t)-1].(hcl.TraverseIndex)
	return len(t) == 1 || len(t) == 2 && isIndex && index.Key.Type() == cty.Number
}

// isNodeCondition reports whether the value at path may refer to properties of a node, and to nothing else.
func isNodeCondition(path string) bool {
	return strings.HasPrefix(path, "constraints[") || strings.HasPrefix(path, "affinities[")
}

// selectedBranch returns the side of a conditional that its condition selects; nil if the condition is invalid.
func (d *decoder) selectedBranch(path string, e *hclsyntax.ConditionalExpr) hclsyntax.Expression {
	v, ok := d.eval(path, e.Condition)
	if !ok {
		return nil
	}
	if v.IsNull() || v.Type() != cty.Bool {
		d.report(e.Condition.Range(), sheaf.Invalid.Errorf("the condition is %s, neither true nor false", formatValue(v)).WithField(path).
			WithHint("compare with == or another operator"))
		return nil
	}
	if v.True() {
		return e.TrueResult
	}
	return e.FalseResult
}

// dottedName returns a traversal as a dotted name. ok is false if it contains anything else, such as an index.
func dottedName(t hcl.Traversal) (string, bool) {
	name := t.RootName()
	for _, step := range t[1:] {
		attr, ok := step.(hcl.TraverseAttr)
		if !ok {
			return name, false
		}
		name += "." + attr.Name
	}
	return name, true
}

// templateMapArg reads a map of strings that may contain run-time references.
func (b *block) templateMapArg(name string, dst *map[string]string) {
	e := b.expr(name)
	if e == nil {
		return
	}
	v, ok := b.configValue(b.field(name), e)
	if !ok || v == nil {
		return
	}
	m, ok := v.(map[string]any)
	if !ok {
		b.reportArg(name, name+" is not a map", "", name+` = { KEY = "value" }`)
		return
	}
	*dst = map[string]string{}
	for key, x := range m {
		s, ok := scalarString(x)
		if !ok {
			path := b.field(name) + "." + key
			rng, _ := b.locate(path)
			b.report(rng, sheaf.Invalid.Errorf("%s of %s is not a string", quoted(key), name).WithField(path).
				WithHint(`write a string in quotes`))
			continue
		}
		(*dst)[key] = s
	}
}
