package jobspec

import (
	"fmt"
	"math"
	"math/big"
	"slices"
	"strconv"

	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/zclconf/go-cty/cty"

	"github.com/sheaf-run/agent/sheaf"
)

// config reads a driver's config block. The driver defines the arguments. If its schema is known, numbers are
// converted to strings for arguments of type string.
func (b *block) config(driver string, dst *map[string]any) {
	*dst = map[string]any{}
	schema := b.schemas[driver]
	for _, a := range attributesInOrder(b.body.Attributes) {
		e := b.expr(a.Name)
		path := b.field(a.Name)
		v, ok := b.configValue(path, e)
		if !ok || v == nil {
			continue
		}
		if i := slices.IndexFunc(schema.Attributes, func(s sheaf.ConfigAttribute) bool { return s.Name == a.Name }); i >= 0 {
			v = coerce(schema.Attributes[i].Kind, v)
		}
		(*dst)[a.Name] = b.toFloats(path, v)
	}
	for _, x := range b.body.Blocks {
		b.report(x.TypeRange, sheaf.Invalid.New("config takes arguments only, no blocks").WithField(b.field(x.Type)).
			WithHintf("write %s = …", x.Type))
	}
}

// configValue reads an expression of a config or env as string, []any, map[string]any, [configNumber] or bool; null becomes
// nil. It reads lists and maps item by item, to find the references in their strings.
func (d *decoder) configValue(path string, e hclsyntax.Expression) (any, bool) {
	switch e := e.(type) {
	case *hclsyntax.ParenthesesExpr:
		return d.configValue(path, e.Expression)
	case *hclsyntax.ConditionalExpr:
		if branch := d.selectedBranch(path, e); branch != nil {
			return d.configValue(path, branch)
		}
		return nil, false
	case *hclsyntax.TemplateExpr:
		s, ok := d.decodeTemplate(path, e)
		return s, ok
	case *hclsyntax.TemplateWrapExpr:
		if ref, ok := e.Wrapped.(*hclsyntax.ScopeTraversalExpr); ok && runtimeRoots[ref.Traversal.RootName()] {
			s, ok := d.decodeTemplate(path, e)
			return s, ok
		}
		return d.configValue(path, e.Wrapped)
	case *hclsyntax.ScopeTraversalExpr:
		if runtimeRoots[e.Traversal.RootName()] {
			s, ok := d.decodeTemplate(path, e) // reports the error
			return s, ok
		}
	case *hclsyntax.TupleConsExpr:
		list, ok := []any{}, true
		for i, x := range e.Exprs {
			item := fmt.Sprintf("%s[%d]", path, i)
			d.positions[item] = x.Range()
			v, itemOK := d.configValue(item, x)
			list, ok = append(list, v), ok && itemOK
		}
		return list, ok
	case *hclsyntax.ObjectConsExpr:
		return d.configObject(path, e)
	}
	v, ok := d.evalMarked(path, e)
	if !ok {
		return nil, false
	}
	x, err := toConfigValue(v, nil)
	if err != nil {
		err.Field = path
		d.report(e.Range(), err)
		return nil, false
	}
	return x, true
}

func (d *decoder) configObject(path string, e *hclsyntax.ObjectConsExpr) (any, bool) {
	m, ok := map[string]any{}, true
	for _, x := range e.Items {
		key, itemOK := d.literalKey(path, x.KeyExpr)
		if !itemOK {
			ok = false
			continue
		}
		item := path + "." + key
		if _, duplicate := m[key]; duplicate {
			d.report(x.KeyExpr.Range(), sheaf.Invalid.Errorf("key %s is given twice", quoted(key)).WithField(item).WithHint("give it once"))
			continue
		}
		d.positions[item] = x.ValueExpr.Range()
		v, itemOK := d.configValue(item, x.ValueExpr)
		m[key], ok = v, ok && itemOK
	}
	return m, ok
}

// configNumber is a number in a config or env. The driver's schema decides whether it becomes text.
type configNumber struct {
	value    cty.Value
	literals *literalScope
}

func (n configNumber) render() string {
	if literal := n.literals.find(n.value); literal != nil {
		return literal.render()
	}
	return formatNumber(n.value.AsBigFloat())
}

// toFloats converts the remaining numbers in a config to floats, because its JSON form has only floats.
func (d *decoder) toFloats(path string, v any) any {
	switch v := v.(type) {
	case configNumber:
		f, ok := exactFloat(v.value.AsBigFloat())
		if !ok {
			rng, _ := d.locate(path)
			d.report(rng, inexactNumberError(path, v.render()))
		}
		return f
	case []any:
		for i, x := range v {
			v[i] = d.toFloats(fmt.Sprintf("%s[%d]", path, i), x)
		}
	case map[string]any:
		for key, x := range v {
			v[key] = d.toFloats(path+"."+key, x)
		}
	}
	return v
}

// exactFloat returns n as a float. ok is false if the float would change an integer.
func exactFloat(n *big.Float) (f float64, ok bool) {
	f, _ = n.Float64()
	if !n.IsInt() {
		return f, true
	}
	parsed, _, err := big.ParseFloat(strconv.FormatFloat(f, 'g', -1, 64), 10, n.Prec(), big.ToNearestEven)
	return f, err == nil && parsed.Cmp(n) == 0
}

func inexactNumberError(path, text string) *sheaf.Error {
	return sheaf.Invalid.Errorf("number %s has too many digits to be stored exactly", shorten(text)).WithField(path).
		WithHint("write it in quotes")
}

// toConfigValue converts an evaluated value to the form of a config. It escapes text, because an evaluated value contains no
// references. parent has the number literals of the enclosing value.
func toConfigValue(v cty.Value, parent *literalScope) (any, *sheaf.Error) {
	v, scope, _ := parent.enter(v)
	t := v.Type()
	switch {
	case v.IsNull():
		return nil, nil
	case t == cty.String:
		if n := scope.find(v); n != nil {
			return n.render(), nil
		}
		return sheaf.EscapeTemplate(decodeNonNFC(v.AsString())), nil
	case t == cty.Bool:
		return v.True(), nil
	case t == cty.Number:
		if f, _ := v.AsBigFloat().Float64(); math.IsInf(f, 0) {
			return nil, sheaf.Invalid.Errorf("number %s is out of range", formatValue(v)).WithLimit("1e308").
				WithHint("write a smaller number")
		}
		return configNumber{v, scope}, nil
	case t.IsListType() || t.IsTupleType() || t.IsSetType():
		list := []any{}
		for _, x := range v.AsValueSlice() {
			y, err := toConfigValue(x, scope)
			if err != nil {
				return nil, err
			}
			list = append(list, y)
		}
		return list, nil
	case t.IsMapType() || t.IsObjectType():
		m := map[string]any{}
		for key, x := range v.AsValueMap() {
			y, err := toConfigValue(x, scope)
			if err != nil {
				return nil, err
			}
			m[decodeNonNFC(key)] = y
		}
		return m, nil
	}
	return nil, sheaf.Invalid.New("this kind of value is not allowed here").WithHint("write a string, number, bool, list or map")
}

// scalarString returns a scalar as a string. Strings are already in template form.
func scalarString(v any) (string, bool) {
	switch v := v.(type) {
	case string:
		return v, true
	case bool:
		return strconv.FormatBool(v), true
	case configNumber:
		return v.render(), true
	}
	return "", false
}

// coerce converts scalars to strings if the schema requires strings, so that args = ["-n", 3] works. It leaves other
// mismatches to the rules.
func coerce(kind sheaf.ConfigKind, v any) any {
	switch kind {
	case sheaf.ConfigString:
		if s, ok := scalarString(v); ok {
			return s
		}
	case sheaf.ConfigStrings:
		if list, ok := v.([]any); ok {
			for i, x := range list {
				if s, ok := scalarString(x); ok {
					list[i] = s
				}
			}
		}
	case sheaf.ConfigMap:
		if m, ok := v.(map[string]any); ok {
			for key, x := range m {
				if s, ok := scalarString(x); ok {
					m[key] = s
				}
			}
		}
	}
	return v
}
