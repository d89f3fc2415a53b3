package sheaf

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"iter"
	"slices"
	"unicode/utf8"
)

// packedBlockSize is the size in bytes at which a block of packed rows is full. Blocks are decoded whole.
const packedBlockSize = 64 << 10

// Append adds a row to Packed. Its values may have any bytes but NUL: one that is not UTF-8 becomes {"base64":"…"}.
func (t *Rows) Append(values []string) {
	last := len(t.Packed) - 1
	if last < 0 || len(t.Packed[last]) >= packedBlockSize {
		t.Packed, last = append(t.Packed, make([]byte, 0, packedBlockSize+1<<10)), last+1
	}
	b := t.Packed[last]
	if len(b) > 0 {
		b = append(b, ',')
	}
	b = append(b, '[')
	for i, v := range values {
		if i > 0 {
			b = append(b, ',')
		}
		b = appendPackedValue(b, v)
	}
	t.Packed[last] = append(b, ']')
	t.Count++
}

func appendPackedValue(b []byte, v string) []byte {
	if !utf8.ValidString(v) {
		return append(base64.StdEncoding.AppendEncode(append(b, `{"base64":"`...), []byte(v)), `"}`...)
	}
	b = append(b, '"')
	for i := range len(v) {
		switch c := v[i]; {
		case c < ' ':
			b = fmt.Appendf(b, `\u%04x`, c)
		case c == '"' || c == '\\':
			b = append(b, '\\', c)
		default:
			b = append(b, c)
		}
	}
	return append(b, '"')
}

// packedValue decodes both forms of a value.
type packedValue string

func (v *packedValue) UnmarshalJSON(data []byte) error {
	if data[0] != '{' {
		return json.Unmarshal(data, (*string)(v))
	}
	var object struct{ Base64 []byte }
	err := json.Unmarshal(data, &object)
	*v = packedValue(object.Base64)
	return err
}

// All returns the rows of a table that is about to be submitted, from Values or Packed.
func (t *Rows) All() iter.Seq[[]string] {
	if len(t.Packed) == 0 {
		return slices.Values(t.Values)
	}
	return func(yield func([]string) bool) {
		for _, block := range t.Packed {
			var rows [][]packedValue
			if err := json.Unmarshal(slices.Concat([]byte("["), block, []byte("]")), &rows); err != nil {
				panic("sheaf: packed rows are not JSON: " + err.Error())
			}
			for _, packed := range rows {
				row := make([]string, len(packed))
				for i, v := range packed {
					row[i] = string(v)
				}
				if !yield(row) {
					return
				}
			}
		}
	}
}
