package jobspec

import (
	"fmt"
	"strings"

	"github.com/hashicorp/hcl/v2/hclsyntax"

	"github.com/sheaf-run/agent/sheaf"
)

// Sources, globs and other strings outside the tasks may refer to the values of a start, and to nothing else.

// startReferences returns the references that a start fills in at a path.
func (d *decoder) startReferences(path string) []string {
	names := sheaf.ScheduleReferences()
	if strings.HasPrefix(path, "parameters[") {
		return names // a default
	}
	return append(d.parameters[:len(d.parameters):len(d.parameters)], names...)
}

// refersToStart reports whether an expression has a reference that is known only at a start or later.
func refersToStart(e hclsyntax.Expression) bool {
	for _, t := range e.Variables() {
		if runtimeRoots[t.RootName()] {
			return true
		}
	}
	return false
}

// startTemplateArg is like stringArg, but the string may refer to values of a start. It has the form of [sheaf.CutStartReference].
func (b *block) startTemplateArg(name string, dst *string) {
	if a := b.body.Attributes[name]; a != nil && refersToStart(a.Expr) {
		if s, ok := b.decodeStartTemplate(b.field(name), b.expr(name)); ok {
			*dst = s
		}
		return
	}
	b.stringArg(name, dst)
	*dst = sheaf.EscapeStart(*dst)
}

func (d *decoder) decodeStartTemplate(path string, e hclsyntax.Expression) (string, bool) {
	t := templateBuilder{startOnly: true}
	if !d.template(path, e, &t) {
		return "", false
	}
	t.flush()
	return t.out.String(), true
}

// startTemplateMapArg is like stringMapArg, but the strings of a literal map may refer to values of a start.
func (b *block) startTemplateMapArg(name string, dst *map[string]string) {
	a := b.body.Attributes[name]
	if a != nil && refersToStart(a.Expr) {
		if object, ok := unwrapOperation(a.Expr).(*hclsyntax.ObjectConsExpr); ok {
			b.startTemplateObject(name, object, dst)
			return
		}
	}
	b.stringMapArg(name, dst)
	for key, s := range *dst {
		(*dst)[key] = sheaf.EscapeStart(s)
	}
}

func (b *block) startTemplateObject(name string, object *hclsyntax.ObjectConsExpr, dst *map[string]string) {
	b.expr(name)
	*dst = map[string]string{}
	for _, x := range object.Items {
		key, ok := b.literalKey(b.field(name), x.KeyExpr)
		if !ok {
			continue
		}
		path := b.field(name) + "." + key
		b.positions[path] = x.ValueExpr.Range()
		if s, ok := b.decodeStartTemplate(path, x.ValueExpr); ok {
			(*dst)[key] = s
		}
	}
}

// startTemplateArg writes a string that may refer to values of a start.
func (w *writer) startTemplateArg(name, value string) {
	if value != "" {
		w.arg(name, w.quoteStartTemplate(value))
	}
}

// quoteStartTemplate returns a string outside the tasks as HCL.
func (w *writer) quoteStartTemplate(s string) string {
	if !w.templated {
		return quote(s)
	}
	return quoteStartTemplate(s)
}

// quoteStartTemplate returns a string in the form of [sheaf.CutStartReference] as HCL.
func quoteStartTemplate(s string) string {
	var b strings.Builder
	b.WriteByte('"')
	for {
		text, name, rest := sheaf.CutStartReference(s)
		b.WriteString(escape(text))
		if name == "" {
			break
		}
		fmt.Fprintf(&b, "${%s}", hclReference(name))
		s = rest
	}
	b.WriteByte('"')
	return b.String()
}
