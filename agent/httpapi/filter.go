package httpapi

import (
	"cmp"
	"encoding"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/zclconf/go-cty/cty"
	ctyjson "github.com/zclconf/go-cty/cty/json"

	"github.com/sheaf-run/agent/sheaf"
)

// Filter is an HCL expression over the fields of a listed item, such as
//
//	status == "failed" && priority > 50
//
// The fields are those of the item's JSON form. Functions and loops are not available.
type Filter struct {
	expr hclsyntax.Expression
	src  string
	// fields has the fields that the filter names, each with the parts of it that the filter names; nil means the whole.
	fields map[string][]string
}

// ParseFilter parses an expression; "" matches everything.
func ParseFilter(src string) (*Filter, error) {
	if src == "" {
		return nil, nil
	}
	if err := checkFilterSize(src); err != nil {
		return nil, err
	}
	expr, diags := hclsyntax.ParseExpression([]byte(src), "filter", hcl.InitialPos)
	if diags.HasErrors() {
		return nil, sheaf.Invalid.New("malformed filter: " + diags[0].Summary + ": " + diags[0].Detail).WithField("filter").
			WithHint(`write an expression such as status == "failed"`)
	}
	f := &Filter{expr: expr, src: src, fields: map[string][]string{}}
	for _, v := range expr.Variables() {
		parts, seen := f.fields[v.RootName()]
		if part, ok := attributeName(v[min(1, len(v)-1)]); ok && (!seen || parts != nil) {
			f.fields[v.RootName()] = append(parts, part)
		} else {
			f.fields[v.RootName()] = nil
		}
	}
	if err := boundCost(expr); err != nil { // last, because it changes the tree
		return nil, err
	}
	return f, nil
}

// attributeName returns the name in .NAME or ["NAME"].
func attributeName(step hcl.Traverser) (name string, ok bool) {
	if index, ok := step.(hcl.TraverseIndex); ok && index.Key.Type() == cty.String {
		return index.Key.AsString(), true
	}
	attribute, ok := step.(hcl.TraverseAttr)
	return attribute.Name, ok
}

// Match evaluates the filter for an item.
func (f *Filter) Match(value any) (bool, error) {
	if f == nil {
		return true, nil
	}
	variables, err := f.variables(value)
	if err != nil {
		return false, fmt.Errorf("read item: %w", err)
	}
	got, diags := f.expr.Value(&hcl.EvalContext{Variables: variables})
	if diags.HasErrors() {
		return false, sheaf.Invalid.Errorf("filter %q: %s", f.src, diags[0].Detail).WithField("filter").WithHint(fieldsHint(value))
	}
	if got.IsNull() || !got.IsKnown() || got.Type() != cty.Bool {
		return false, sheaf.Invalid.Errorf("filter %q is neither true nor false", f.src).WithField("filter").
			WithHint(`write a comparison such as status == "failed"`)
	}
	return got.True(), nil
}

// variables returns the item's fields that the filter names, as in its JSON form. Fields that JSON omits because they
// are empty are present here with their empty values.
func (f *Filter) variables(value any) (map[string]cty.Value, error) {
	item := reflect.ValueOf(value)
	if item.Kind() != reflect.Struct {
		return nil, nil
	}
	variables := make(map[string]cty.Value, len(f.fields))
	for _, x := range jsonFields(item.Type()) {
		parts, used := f.fields[x.name]
		if !used {
			continue
		}
		v, err := item.FieldByIndexErr(x.index)
		if err != nil {
			continue // the field is in an embedded struct that is nil
		}
		if variables[x.name], err = toCty(v, parts); err != nil {
			return nil, err
		}
	}
	return variables, nil
}

// jsonField is a field of a type's JSON form.
type jsonField struct {
	name  string
	index []int
}

var jsonFieldCache sync.Map // reflect.Type to []field

func jsonFields(t reflect.Type) []jsonField {
	if known, ok := jsonFieldCache.Load(t); ok {
		return known.([]jsonField)
	}
	var list []jsonField
	for _, x := range reflect.VisibleFields(t) {
		name, _, _ := strings.Cut(x.Tag.Get("json"), ",")
		if x.IsExported() && name != "" && name != "-" {
			list = append(list, jsonField{name, x.Index})
		}
	}
	jsonFieldCache.Store(t, list)
	return list
}

func ctyObject(v reflect.Value, only []string) (cty.Value, error) {
	parts := map[string]cty.Value{}
	for _, x := range jsonFields(v.Type()) {
		part, err := v.FieldByIndexErr(x.index)
		if err != nil || only != nil && !slices.Contains(only, x.name) {
			continue
		}
		if parts[x.name], err = toCty(part, nil); err != nil {
			return cty.NilVal, err
		}
	}
	return cty.ObjectVal(parts), nil
}

// ctyParams converts the parameters of a run. Those that the filter names and the run does not have are null: a list has runs of many jobs.
func ctyParams(params *sheaf.Params, named []string) cty.Value {
	values := map[string]cty.Value{}
	for _, name := range named {
		values[name] = cty.NullVal(cty.String)
	}
	if params != nil {
		for name, value := range *params {
			values[name] = cty.StringVal(value)
		}
	}
	return cty.ObjectVal(values)
}

// toCty converts simple values directly and all others through their JSON form. If only is not nil, an object may omit its other
// attributes.
func toCty(v reflect.Value, only []string) (cty.Value, error) {
	switch value := v.Interface().(type) {
	case *sheaf.Params:
		return ctyParams(value, only), nil
	case json.Marshaler, encoding.TextMarshaler: // these types define their own JSON form
	default:
		switch v.Kind() {
		case reflect.String:
			return cty.StringVal(v.String()), nil
		case reflect.Bool:
			return cty.BoolVal(v.Bool()), nil
		case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
			return cty.NumberIntVal(v.Int()), nil
		case reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
			return cty.NumberUIntVal(v.Uint()), nil
		case reflect.Struct:
			return ctyObject(v, only)
		}
	}
	data, err := json.Marshal(v.Interface())
	if err != nil {
		return cty.NilVal, err
	}
	kind, err := ctyjson.ImpliedType(data)
	if err != nil {
		return cty.NilVal, err
	}
	return ctyjson.Unmarshal(data, kind)
}

// fieldsHint names the fields of an item.
func fieldsHint(item any) string {
	var names []string
	if t := reflect.TypeOf(item); t != nil && t.Kind() == reflect.Struct {
		for _, x := range jsonFields(t) {
			names = append(names, x.name)
		}
	}
	return "the fields are " + cmp.Or(strings.Join(names, ", "), "those of the list's items")
}
