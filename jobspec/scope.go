package jobspec

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/ext/typeexpr"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/zclconf/go-cty/cty"
	"github.com/zclconf/go-cty/cty/convert"

	"github.com/sheaf-run/agent/sheaf"
)

// variable is a declared variable.
type variable struct {
	name      string
	typ       cty.Type
	fallback  cty.Value // NilVal if a value is required
	sensitive bool
	rng       hcl.Range
	value     cty.Value
}

// excuse sets the variable to an unknown value. It has no value because of a mistake that was already reported, so
// "has no value" would be misleading.
func (v *variable) excuse() {
	if v.value == cty.NilVal {
		v.value = cty.DynamicVal
	}
}

// scope reads variables and locals, and returns the evaluation context for the rest.
func (d *decoder) scope(body *hclsyntax.Body, opts Options) *hcl.EvalContext {
	vars := map[string]*variable{}
	for _, x := range body.Blocks {
		if x.Type != "variable" {
			continue
		}
		b := d.block(x, "variable")
		if !b.labelled(x, 1) {
			continue
		}
		b.path = "variable." + b.label
		v := b.variable()
		if vars[v.name] != nil {
			b.report(x.DefRange(), sheaf.Invalid.Errorf("variable %s is declared twice", quoted(v.name)).WithField(b.path).
				WithHint("keep one of them"))
			continue
		}
		vars[v.name] = v
	}
	d.assign(vars, opts)

	values := map[string]cty.Value{}
	for name, v := range vars {
		if v.value == cty.NilVal {
			d.report(v.rng, sheaf.Invalid.Errorf("variable %s has no value", quoted(name)).WithField("variable."+name).
				WithHintf("give it with -var %s=…, in a -var-file, as %s%s, or as default", name, envPrefix, name))
			v.value = cty.DynamicVal
		}
		if v.sensitive {
			for n := range cty.ValueMarksOfTypeDeep[*numeral](v.value) {
				n.secret = true
			}
			v.value = v.value.Mark(sensitive{})
		}
		values[name] = v.value
	}
	ctx := &hcl.EvalContext{Functions: functions, Variables: map[string]cty.Value{"var": cty.ObjectVal(values)}}
	d.ctx = ctx
	d.locals(body, ctx)
	return ctx
}

// variable reads a variable block.
func (b *block) variable() *variable {
	v := &variable{name: b.label, typ: cty.DynamicPseudoType, fallback: cty.NilVal, rng: b.header}
	if !hclsyntax.ValidIdentifier(v.name) {
		b.report(b.at[b.field("name")], sheaf.Invalid.Errorf("%s cannot be a variable's name", quoted(v.name)).WithField(b.field("name")).
			WithHint("begin with a letter and go on with letters, digits, - and _"))
	}
	b.ctx = &hcl.EvalContext{Functions: functions}
	if e := b.expr("type"); e != nil {
		t, diags := typeexpr.TypeConstraint(e)
		if diags.HasErrors() {
			b.wrong("type", fmt.Sprintf("%s is not a type", quoted(b.textOf(e.Range()))), "",
				"write string, number, bool, list(string), map(string) or any, without quotes")
		} else {
			v.typ = t
		}
	}
	b.flag("sensitive", &v.sensitive)
	var description string
	b.text("description", &description)
	if e := b.expr("default"); e != nil {
		if x, ok := b.marked(b.field("default"), e); ok {
			x, err := convert.Convert(x, v.typ)
			if err != nil {
				b.wrong("default", "default does not fit the type: "+err.Error(), "", "make it a "+typeexpr.TypeString(v.typ))
				x = cty.DynamicVal
			}
			v.fallback = x
		} else {
			v.fallback = cty.DynamicVal // already reported
		}
	}
	b.end()
	v.value = v.fallback
	return v
}

// assign sets variables from the environment, then files, then flags.
func (d *decoder) assign(vars map[string]*variable, opts Options) {
	for _, e := range opts.Env {
		name, text, _ := strings.Cut(e, "=")
		if v := vars[strings.TrimPrefix(name, envPrefix)]; v != nil && strings.HasPrefix(name, envPrefix) {
			d.set(v, name, text)
		}
	}
	for _, f := range opts.VarFiles {
		body, diags := d.parse(f.Name, f.Data)
		d.adopt("", diags)
		if body == nil || diags.HasErrors() {
			for _, v := range vars {
				v.excuse() // the unreadable file may set it
			}
			continue
		}
		for _, x := range body.Blocks {
			d.report(x.TypeRange, sheaf.Invalid.Errorf("a file of variables holds no block %s", quoted(x.Type)).
				WithHint("write NAME = VALUE, one a line"))
		}
		for _, a := range sorted(body.Attributes) {
			v := vars[a.Name]
			if v == nil {
				d.report(a.NameRange, d.undeclared(a.Name, vars))
				continue
			}
			value, diags := a.Expr.Value(nil)
			if diags.HasErrors() {
				d.adopt("variable."+a.Name, diags)
				v.excuse()
				continue
			}
			d.fit(v, value, a.Expr.Range())
		}
	}
	for _, name := range slices.Sorted(maps.Keys(opts.Vars)) {
		if v := vars[name]; v != nil {
			d.set(v, "-var "+name, opts.Vars[name])
		} else {
			d.report(hcl.Range{Filename: "-var " + name}, d.undeclared(name, vars))
		}
	}
}

// undeclared returns the error for setting a variable that the jobspec does not declare. If its name looks misspelled,
// the variable that was probably meant is not reported as missing.
func (d *decoder) undeclared(name string, vars map[string]*variable) *sheaf.Error {
	p := sheaf.Invalid.Errorf("the jobspec declares no variable %s", quoted(name)).WithField("variable." + name)
	known := slices.Collect(maps.Keys(vars))
	if meant := vars[nearest(name, known)]; meant != nil {
		meant.excuse()
	}
	if len(vars) == 0 {
		p.Hint = fmt.Sprintf(`declare it: variable "%s" { … }`, printable(name))
	} else {
		p.Hint = didYouMean(name, known)
	}
	return p
}

// set sets a variable from the text of a flag or of the environment. A string variable gets the text itself; other
// types are parsed as HCL expressions.
func (d *decoder) set(v *variable, place, text string) {
	if v.typ == cty.String || v.typ == cty.DynamicPseudoType {
		v.value = cty.StringVal(keepSpelling(text))
		return
	}
	if v.sensitive {
		d.secret["variable."+v.name] = true
	}
	if ds := measure(place, []byte(text)); len(ds) > 0 { // only here is the text HCL: a string may be 3e81234
		d.diags, v.value = append(d.diags, ds...), cty.DynamicVal
		return
	}
	rng := hcl.Range{Filename: place}
	src, _ := respellSource(place, []byte(text))
	e, diags := hclsyntax.ParseExpression(src, place, hcl.InitialPos)
	if !diags.HasErrors() {
		d.keepNumerals(e, src)
		value, more := e.Value(nil)
		if diags = more; !diags.HasErrors() {
			d.fit(v, value, rng)
			return
		}
	}
	d.report(rng, sheaf.Invalid.Errorf("%s is not a value of type %s", quoted(text), typeexpr.TypeString(v.typ)).
		WithField("variable."+v.name).WithHint(`write it in HCL syntax, as in '["a", "b"]'`))
	v.value = cty.DynamicVal
}

// fit converts value to the variable's type.
func (d *decoder) fit(v *variable, value cty.Value, rng hcl.Range) {
	x, err := convert.Convert(value, v.typ)
	if err != nil {
		d.report(rng, sheaf.Invalid.Errorf("variable %s: %s", quoted(v.name), err).WithField("variable."+v.name).
			WithHint("give it a "+typeexpr.TypeString(v.typ)))
		x = cty.DynamicVal
	}
	v.value = x
}

// known lists the names declared under var or local, for a message.
func (d *decoder) known(root string) string {
	if d.ctx == nil || root != "var" && root != "local" {
		return ""
	}
	var names []string
	if v, ok := d.ctx.Variables[root]; ok && v.Type().IsObjectType() {
		names = slices.Sorted(maps.Keys(v.Type().AttributeTypes()))
	}
	if len(names) == 0 {
		return "no " + root + " is declared"
	}
	return "declared: " + root + "." + strings.Join(names, ", "+root+".")
}
