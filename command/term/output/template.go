package output

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"math"
	"reflect"
	"strconv"
	"strings"
	"text/template"

	"github.com/sheaf-run/agent/command/term/exit"
)

// printTemplate prints the JSON form of v through the template of -t.
func printTemplate(w io.Writer, text string, v any) error {
	t, err := template.New("t").Option("missingkey=error").Funcs(comparisons).Parse(text)
	if err != nil {
		return exit.Usagef("-t: %v", err)
	}
	b, err := json.Marshal(v)
	if err != nil {
		return err
	}
	var decoded any
	if err := json.Unmarshal(b, &decoded); err != nil {
		return err
	}
	addOmitted(decoded, reflect.ValueOf(v), text)
	if err := t.Execute(w, convertNumbers(decoded)); err != nil {
		return exit.Usagef("-t: %v", err)
	}
	_, err = fmt.Fprintln(w)
	return err
}

// addOmitted adds to decoded, the JSON form of v, the empty fields that JSON omits and that the template mentions. A misspelled
// field is still an error.
func addOmitted(decoded any, v reflect.Value, template string) {
	for v.Kind() == reflect.Pointer || v.Kind() == reflect.Interface {
		v = v.Elem()
	}
	list, isList := decoded.([]any)
	if isList && v.Kind() == reflect.Slice && v.Len() == len(list) {
		for i := range list {
			addOmitted(list[i], v.Index(i), template)
		}
	}
	object, ok := decoded.(map[string]any)
	if !ok || v.Kind() != reflect.Struct {
		return
	}
	for field, value := range v.Fields() {
		name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
		if name == "" { // embedded, or inlined by MarshalJSON
			addOmitted(object, value, template)
		} else if child, ok := object[name]; ok {
			addOmitted(child, value, template)
		} else if strings.Contains(template, "."+name) {
			object[name] = emptyJSON(field.Type)
		}
	}
}

// emptyJSON returns the decoded JSON form of a type's zero value. Lists and maps are empty instead of null.
func emptyJSON(t reflect.Type) (decoded any) {
	switch t.Kind() {
	case reflect.Slice:
		return []any{}
	case reflect.Map:
		return map[string]any{}
	}
	if b, err := json.Marshal(reflect.Zero(t).Interface()); err == nil {
		_ = json.Unmarshal(b, &decoded) // Marshal returns valid JSON
	}
	return decoded
}

// jsonNumber is a number in a template. JSON has one type for integers and fractions, so it prints as either.
type jsonNumber float64

// Format implements fmt.Formatter.
func (n jsonNumber) Format(f fmt.State, verb rune) {
	_, hasPrecision := f.Precision()
	switch x := float64(n); {
	case (verb == 'v' || verb == 's') && !hasPrecision:
		fmt.Fprintf(f, fmt.FormatString(f, 's'), strconv.FormatFloat(x, 'f', -1, 64))
	case (verb == 'd' || verb == 'x' || verb == 'o') && x == math.Trunc(x):
		fmt.Fprintf(f, fmt.FormatString(f, verb), int64(x))
	default:
		fmt.Fprintf(f, fmt.FormatString(f, verb), x)
	}
}

// convertNumbers replaces the numbers in decoded JSON by jsonNumbers, in place.
func convertNumbers(v any) any {
	switch v := v.(type) {
	case float64:
		return jsonNumber(v)
	case []any:
		for i := range v {
			v[i] = convertNumbers(v[i])
		}
	case map[string]any:
		for key := range v {
			v[key] = convertNumbers(v[key])
		}
	}
	return v
}

// comparisons replace those of text/template, which cannot compare an integer with a float.
var comparisons = template.FuncMap{
	"eq": equalsAny,
	"ne": func(a, b any) (bool, error) {
		equal, err := equalsAny(a, b)
		return !equal, err
	},
	"lt": comparison(func(c int) bool { return c < 0 }),
	"le": comparison(func(c int) bool { return c <= 0 }),
	"gt": comparison(func(c int) bool { return c > 0 }),
	"ge": comparison(func(c int) bool { return c >= 0 }),
}

func equalsAny(a, first any, more ...any) (bool, error) {
	for _, b := range append([]any{first}, more...) {
		equal, err := equals(a, b)
		if equal || err != nil {
			return equal, err
		}
	}
	return false, nil
}

func equals(a, b any) (bool, error) {
	_, aIsBool := a.(bool)
	_, bIsBool := b.(bool)
	if a == nil || b == nil || (aIsBool && bIsBool) {
		return a == b, nil
	}
	c, err := compareValues(a, b)
	return err == nil && c == 0, err
}

func comparison(test func(int) bool) func(a, b any) (bool, error) {
	return func(a, b any) (bool, error) {
		c, err := compareValues(a, b)
		return test(c), err
	}
}

// compareValues compares two numbers or two strings.
func compareValues(a, b any) (int, error) {
	x, y := reflect.ValueOf(a), reflect.ValueOf(b)
	float := reflect.TypeFor[float64]()
	isNumber := func(v reflect.Value) bool { return v.IsValid() && v.CanConvert(float) }
	switch {
	case x.Kind() == reflect.String && y.Kind() == reflect.String:
		return cmp.Compare(x.String(), y.String()), nil
	case isNumber(x) && isNumber(y):
		return cmp.Compare(x.Convert(float).Float(), y.Convert(float).Float()), nil
	}
	return 0, fmt.Errorf("cannot compare %#v with %#v", a, b)
}
