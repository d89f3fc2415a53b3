package sheaf

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode"
)

// NamedValues are the values of a row or combination with the names of their columns, in order. In JSON, they are an
// object of strings.
type NamedValues []NamedValue

// NamedValue is one of them.
type NamedValue struct{ Name, Value string }

// NameValues returns the values in a partition's key; nil if the split has neither rows nor a sweep. It leaves out the columns in
// which the rows of a group differ.
func (s *Split) NameValues(key string) NamedValues {
	columns := s.Columns()
	if columns == nil {
		return nil
	}
	values := RowValues(key)
	if len(values) != len(columns) {
		return nil
	}
	named := make(NamedValues, 0, len(columns))
	for i, name := range columns {
		if !IsMixed(values[i]) {
			named = append(named, NamedValue{name, values[i]})
		}
	}
	return named
}

// Identify returns those values of a row of the split that name its partition.
func (s *Split) Identify(row NamedValues) NamedValues {
	columns := s.NamedBy
	if columns == nil {
		columns = s.GroupColumns()
	}
	if columns == nil {
		return row[:min(1, len(row))]
	}
	return slices.DeleteFunc(slices.Clone(row), func(v NamedValue) bool { return !slices.Contains(columns, v.Name) })
}

// Name returns the values without the names of their columns.
func (v NamedValues) Name() string {
	var values []string
	for _, x := range v {
		values = append(values, x.Value)
	}
	return strings.TrimSpace(strings.Join(values, " "))
}

// String returns them for display, as in `lr=0.1 name="a b"`.
func (v NamedValues) String() string {
	var b strings.Builder
	for i, x := range v {
		if i > 0 {
			b.WriteByte(' ')
		}
		b.WriteString(x.Name + "=")
		if x.Value == "" ||
			strings.ContainsFunc(x.Value, func(r rune) bool { return r == '"' || unicode.IsSpace(r) || !unicode.IsPrint(r) }) {
			b.WriteString(strconv.Quote(x.Value))
		} else {
			b.WriteString(x.Value)
		}
	}
	return b.String()
}

// MarshalJSON implements json.Marshaler.
func (v NamedValues) MarshalJSON() ([]byte, error) {
	b := []byte{'{'}
	for i, x := range v {
		if i > 0 {
			b = append(b, ',')
		}
		for k, s := range []string{x.Name, x.Value} {
			q, err := json.Marshal(s)
			if err != nil {
				return nil, fmt.Errorf("encode a value of a row: %w", err)
			}
			b = append(b, q...)
			if k == 0 {
				b = append(b, ':')
			}
		}
	}
	return append(b, '}'), nil
}

// UnmarshalJSON implements json.Unmarshaler. It keeps the order of the names.
func (v *NamedValues) UnmarshalJSON(data []byte) error {
	d := json.NewDecoder(bytes.NewReader(data))
	if t, err := d.Token(); err != nil || t != json.Delim('{') {
		if err == nil && t == nil {
			return nil // null
		}
		return fmt.Errorf("the values of a row are not a JSON object: %.40s", data)
	}
	*v = nil
	for d.More() {
		var x NamedValue
		for _, dst := range []*string{&x.Name, &x.Value} {
			t, err := d.Token()
			s, ok := t.(string)
			if err != nil || !ok {
				return fmt.Errorf("the values of a row are not strings: %.40s", data)
			}
			*dst = s
		}
		*v = append(*v, x)
	}
	return nil
}
