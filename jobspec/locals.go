package jobspec

import (
	"fmt"
	"maps"
	"strings"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/zclconf/go-cty/cty"

	"github.com/sheaf-run/agent/sheaf"
)

// locals evaluates all locals blocks into ctx, in the order of their dependencies. It evaluates each local once, so
// the size of the source limits the work.
func (d *decoder) locals(body *hclsyntax.Body, ctx *hcl.EvalContext) {
	l := &localSet{decoder: d, ctx: ctx, attrs: map[string]*hclsyntax.Attribute{}, values: map[string]cty.Value{}}
	var order []string
	for _, x := range body.Blocks {
		if x.Type != "locals" {
			continue
		}
		b := d.block(x, "locals")
		if !b.checkLabels(x, 0) {
			continue
		}
		for _, in := range x.Body.Blocks {
			d.report(in.TypeRange, sheaf.Invalid.New("locals takes arguments only, no blocks").WithField("locals."+in.Type).
				WithHint("write NAME = VALUE, one a line"))
		}
		for _, a := range attributesInOrder(x.Body.Attributes) {
			if l.attrs[a.Name] != nil {
				d.report(a.NameRange, sheaf.Invalid.Errorf("local %s is defined twice", quoted(a.Name)).WithField("locals."+a.Name).
					WithHint("keep one of them"))
				continue
			}
			l.attrs[a.Name] = a
			order = append(order, a.Name)
		}
	}
	for _, name := range order {
		l.evalLocal(name)
	}
	ctx.Variables["local"] = cty.ObjectVal(l.values)
}

type localSet struct {
	*decoder
	ctx    *hcl.EvalContext
	attrs  map[string]*hclsyntax.Attribute
	values map[string]cty.Value // evaluated
	stack  []string             // being evaluated, outermost first
}

// evalLocal evaluates a local and its dependencies.
func (l *localSet) evalLocal(name string) {
	a := l.attrs[name]
	if _, done := l.values[name]; done || a == nil {
		return
	}
	for i, u := range l.stack {
		if u == name {
			cycle := append(append([]string(nil), l.stack[i:]...), name)
			l.report(a.NameRange, sheaf.Invalid.New("locals refer to each other in a cycle: "+strings.Join(cycle, " → ")).
				WithField("locals."+name).WithHint("give one of them a value of its own"))
			l.values[name] = cty.DynamicVal
			return
		}
	}
	if len(l.stack) >= maxLocalChain {
		l.report(a.NameRange, sheaf.Invalid.New("locals refer to each other in a chain that is too long").WithField("locals."+name).
			WithLimit(fmt.Sprint(maxLocalChain)).WithHint("shorten it"))
		l.values[name] = cty.DynamicVal
		return
	}
	l.stack = append(l.stack, name)
	dependencies := map[string]cty.Value{} // only these: an object of all locals would be created for each
	for _, t := range a.Expr.Variables() {
		if t.RootName() != "local" {
			continue
		}
		step, ok := hcl.TraverseAttr{}, false
		if len(t) > 1 {
			step, ok = t[1].(hcl.TraverseAttr)
		}
		if !ok {
			maps.Copy(dependencies, l.values)
			continue
		}
		l.evalLocal(step.Name)
		if v, ok := l.values[step.Name]; ok {
			dependencies[step.Name] = v
		}
	}
	l.stack = l.stack[:len(l.stack)-1]
	if _, done := l.values[name]; done {
		return // part of a cycle
	}
	l.ctx.Variables["local"] = cty.ObjectVal(dependencies)
	v, diags := a.Expr.Value(l.ctx)
	if diags.HasErrors() {
		l.ctx.Variables["local"] = cty.ObjectVal(l.values) // for the message, which lists them
		l.reportHCL("locals."+name, diags)
		v = cty.DynamicVal
	}
	l.values[name] = v
}

// maxLocalChain is the maximum length of a chain of locals: each could double the previous one.
const maxLocalChain = 64
