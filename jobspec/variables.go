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
	name         string
	typ          cty.Type
	defaultValue cty.Value // NilVal if a value is required
	sensitive    bool
	rng          hcl.Range
	value        cty.Value
}

// markUnknown sets the variable to an unknown value. It has no value because of an error that was already reported, so
// "has no value" would be misleading.
func (v *variable) markUnknown() {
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
		if !b.checkLabels(x, 1) {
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
	d.assignVariables(vars, opts)

	values := map[string]cty.Value{}
	for name, v := range vars {
		if v.value == cty.NilVal {
			d.report(v.rng, sheaf.Invalid.Errorf("variable %s has no value", quoted(name)).WithField("variable."+name).
				WithHintf("give it with -var %s=…, in a -var-file, as %s%s, or as default", name, envPrefix, name))
			v.value = cty.DynamicVal
		}
		if v.sensitive {
			for n := range cty.ValueMarksOfTypeDeep[*numberLiteral](v.value) {
				n.sensitive = true
			}
			v.value = v.value.Mark(sensitiveMark{})
		}
		if v.mayBeCode() {
			v.value = v.value.Mark(codeMark(name))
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
	v := &variable{name: b.label, typ: cty.DynamicPseudoType, defaultValue: cty.NilVal, rng: b.header}
	if !hclsyntax.ValidIdentifier(v.name) {
		b.report(b.positions[b.field("name")], sheaf.Invalid.Errorf("%s cannot be a variable's name", quoted(v.name)).
			WithField(b.field("name")).
			WithHint("begin with a letter and continue with letters, digits, - and _"))
	}
	b.ctx = &hcl.EvalContext{Functions: functions}
	if e := b.expr("type"); e != nil {
		t, diags := typeexpr.TypeConstraint(e)
		if diags.HasErrors() {
			b.reportArg("type", fmt.Sprintf("%s is not a type", quoted(b.sourceText(e.Range()))), "",
				"write string, number, bool, list(string), map(string) or any, without quotes")
		} else {
			v.typ = t
		}
	}
	b.boolArg("sensitive", &v.sensitive)
	var description string
	b.stringArg("description", &description)
	if e := b.expr("default"); e != nil {
		if x, ok := b.evalMarked(b.field("default"), e); ok {
			x, err := convert.Convert(x, v.typ)
			if err != nil {
				b.reportArg("default", "default does not fit the type: "+err.Error(), "", "make it a "+typeexpr.TypeString(v.typ))
				x = cty.DynamicVal
			}
			v.defaultValue = x
		} else {
			v.defaultValue = cty.DynamicVal // already reported
		}
	}
	b.reportUnknown()
	v.value = v.defaultValue
	return v
}

// assignVariables sets variables from the environment, then files, then flags.
func (d *decoder) assignVariables(vars map[string]*variable, opts Options) {
	for _, e := range opts.Env {
		name, raw, _ := strings.Cut(e, "=")
		if v := vars[strings.TrimPrefix(name, envPrefix)]; v != nil && strings.HasPrefix(name, envPrefix) {
			d.setVariable(v, name, raw)
		}
	}
	for _, f := range opts.VarFiles {
		body, diags := d.parse(f.Name, f.Data)
		d.reportHCL("", diags)
		if body == nil || diags.HasErrors() {
			for _, v := range vars {
				v.markUnknown() // the unreadable file may set it
			}
			continue
		}
		for _, x := range body.Blocks {
			d.report(x.TypeRange, sheaf.Invalid.Errorf("block %s is not allowed in a file of variables", quoted(x.Type)).
				WithHint("write NAME = VALUE, one a line"))
		}
		for _, a := range attributesInOrder(body.Attributes) {
			v := vars[a.Name]
			if v == nil {
				d.report(a.NameRange, d.undeclaredError(a.Name, vars))
				continue
			}
			value, diags := a.Expr.Value(nil)
			if diags.HasErrors() {
				d.reportHCL("variable."+a.Name, diags)
				v.markUnknown()
				continue
			}
			delete(d.givenVariables, v.name)
			d.convertVariable(v, value, a.Expr.Range())
		}
	}
	for _, name := range slices.Sorted(maps.Keys(opts.Vars)) {
		if v := vars[name]; v != nil {
			d.setVariable(v, "-var "+name, opts.Vars[name])
		} else {
			d.report(hcl.Range{Filename: "-var " + name}, d.undeclaredError(name, vars))
		}
	}
}

// undeclaredError returns the error for setting a variable that the jobspec does not declare. If its name looks misspelled,
// the variable that was probably meant is not reported as missing.
func (d *decoder) undeclaredError(name string, vars map[string]*variable) *sheaf.Error {
	p := sheaf.Invalid.Errorf("the jobspec declares no variable %s", quoted(name)).WithField("variable." + name)
	known := slices.Collect(maps.Keys(vars))
	if intended := vars[Nearest(name, known)]; intended != nil {
		intended.markUnknown()
	}
	if len(vars) == 0 {
		p.Hint = fmt.Sprintf(`declare it: variable "%s" { … }`, escapeControl(name))
	} else {
		p.Hint = didYouMean(name, known)
	}
	return p
}

// setVariable sets a variable from the text of a flag or of the environment. A string variable gets the text itself; other
// types are parsed as HCL expressions.
func (d *decoder) setVariable(v *variable, origin, raw string) {
	d.givenVariables[v.name] = true
	if v.typ == cty.String || v.typ == cty.DynamicPseudoType {
		v.value = cty.StringVal(encodeNonNFC(raw))
		return
	}
	if v.sensitive {
		d.sensitivePaths["variable."+v.name] = true
	}
	if ds := checkComplexity(origin, []byte(raw)); len(ds) > 0 { // only here is the text HCL: a string may be 3e81234
		d.diags, v.value = append(d.diags, ds...), cty.DynamicVal
		return
	}
	rng := hcl.Range{Filename: origin}
	src, _ := encodeSource(origin, []byte(raw))
	e, diags := hclsyntax.ParseExpression(src, origin, hcl.InitialPos)
	if !diags.HasErrors() {
		d.preserveNumberLiterals(e, src)
		value, more := e.Value(nil)
		diags = more
		if !diags.HasErrors() {
			d.convertVariable(v, value, rng)
			return
		}
	}
	d.report(rng, sheaf.Invalid.Errorf("%s is not a value of type %s", quoted(raw), typeexpr.TypeString(v.typ)).
		WithField("variable."+v.name).WithHint(`write it in HCL syntax, as in '["a", "b"]'`))
	v.value = cty.DynamicVal
}

// convertVariable converts value to the variable's type.
func (d *decoder) convertVariable(v *variable, value cty.Value, rng hcl.Range) {
	x, err := convert.Convert(value, v.typ)
	if err != nil {
		d.report(rng, sheaf.Invalid.Errorf("variable %s: %s", quoted(v.name), err).WithField("variable."+v.name).
			WithHint("give it a "+typeexpr.TypeString(v.typ)))
		x = cty.DynamicVal
	}
	v.value = x
}

// declaredNames lists the names declared under var or local, for a message.
func (d *decoder) declaredNames(root string) string {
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

// mayBeCode reports whether the value comes from outside the jobspec, and has characters that end a word or begin code in a shell.
func (v *variable) mayBeCode() (found bool) {
	value, _ := v.value.UnmarkDeep()
	if v.defaultValue != cty.NilVal {
		if stated, _ := v.defaultValue.UnmarkDeep(); stated.RawEquals(value) {
			return false
		}
	}
	isCode := func(x cty.Value) bool {
		return x.Type() == cty.String && x.IsKnown() && !x.IsNull() && strings.ContainsAny(x.AsString(), "'\"\\\n;&|<>()#$`")
	}
	for path, x := range cty.DeepValues(value) {
		if len(path) > 0 {
			key, isKey := path[len(path)-1].(cty.IndexStep)
			name, isName := path[len(path)-1].(cty.GetAttrStep)
			found = found || isKey && isCode(key.Key) || isName && isCode(cty.StringVal(name.Name))
		}
		found = found || isCode(x)
	}
	return found
}

// rejectSensitive reports the first value of a sensitive variable in a job that a cluster will store.
func (d *decoder) rejectSensitive() {
	for _, path := range slices.Sorted(maps.Keys(d.sensitivePaths)) {
		if top, _, _ := strings.Cut(path, "."); d.isStored && top != "variable" && top != "local" && top != "locals" {
			rng, _ := d.locate(path)
			d.diags = append(d.diags, d.diagnosticAt(rng,
				sheaf.Invalid.New(path+" has a sensitive value, and every reader of jobs would see it").
					WithField(path).
					WithHint(`store it with agent secret put NAME, and add secret "NAME" { env = "VARIABLE" } to the task`)))
			return
		}
	}
}
