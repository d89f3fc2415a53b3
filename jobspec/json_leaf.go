package jobspec

import (
	"encoding/json"
	"errors"
	"math/big"
	"reflect"
	"strings"

	"github.com/sheaf-run/agent/sheaf"
)

// leaf decodes a value without keys, or with its own JSON form.
func (r *jsonReader) leaf(s *jsonScanner, path string, v reflect.Value) {
	raw := s.value()
	err := json.Unmarshal(raw, v.Addr().Interface())
	if err == nil && v.Kind() == reflect.Interface && (raw[0] == '-' || raw[0] >= '0' && raw[0] <= '9') {
		if n, _, err := big.ParseFloat(string(raw), 10, 512, big.ToNearestEven); err == nil {
			if _, ok := exactFloat(n); !ok {
				r.report(path, inexactNumberError(path, string(raw)))
			}
		}
		return
	}
	if err == nil && raw[0] != 'n' {
		return
	}
	name := path[strings.LastIndexByte(path, '.')+1:]
	var p *sheaf.Error
	switch {
	case v.Kind() == reflect.Int && raw[0] != '"' && raw[0] != '{' && raw[0] != '[' && v.Type() == reflect.TypeFor[int]():
		f, _, _ := big.ParseFloat(string(raw), 10, 200, big.ToNearestEven)
		_, p = toInt(name, path, escapeControl(string(raw)), f)
		if p == nil {
			p = sheaf.Invalid.Errorf("%s is %s", name, raw).WithLimit(intRangeFor(path).String()).
				WithHint("write it without a fraction or exponent")
		}
	case v.Type() == reflect.TypeFor[int]():
		_, p = toInt(name, path, escapeControl(shorten(string(raw))), nil)
	case v.Type() == reflect.TypeFor[sheaf.Duration]() && raw[0] == '"':
		var str string
		_ = json.Unmarshal(raw, &str)
		_, p = parseDuration(name, str)
	case v.Type() == reflect.TypeFor[sheaf.Size]() && raw[0] == '"':
		var str string
		_ = json.Unmarshal(raw, &str)
		_, p = parseSize(name, path, str, 0)
	case errors.As(err, &p):
		c := *p
		c.Msg = name + ": " + c.Msg
		if v.Type() == reflect.TypeFor[sheaf.Threshold]() {
			c.Limit = thresholdRange
		}
		p = &c
	}
	if p == nil {
		p = sheaf.Invalid.Errorf("%s is %s", name, escapeControl(shorten(string(raw)))).WithHint("write a " + jsonKind(v.Type()))
	}
	r.report(path, p)
}

// shorten limits a value in a message.
func shorten(s string) string {
	const limit = 40
	return sheaf.Shorten(s, limit)
}

// jsonKind describes the expected JSON value for a Go type.
func jsonKind(t reflect.Type) string {
	switch t.Kind() {
	case reflect.Int, reflect.Int64, reflect.Float64:
		return "number"
	case reflect.Bool:
		return "bool: true or false"
	case reflect.Slice:
		return "list: […]"
	case reflect.Map, reflect.Struct:
		return "map: {…}"
	}
	return "string"
}
