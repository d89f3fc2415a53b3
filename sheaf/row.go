package sheaf

import (
	"maps"
	"slices"
	"strings"
	"unicode/utf8"
)

// The key of a partition that has a row or a combination holds its values, joined by tabs. Control characters, a
// backslash, and bytes that are not UTF-8 are escaped as \t, \n, \r, \\ or \xNN, so that a key is readable text in one
// line, and any values can be read from it unchanged.

// MaxRowKey is the longest key of a row in bytes. A manifest keeps each key within a chunk.
const MaxRowKey = 24 << 10

// RowKey returns the key of a partition with these values.
func RowKey(values []string) string {
	if len(values) == 1 && !needsEscape(values[0]) {
		return values[0]
	}
	size := len(values)
	for _, v := range values {
		size += len(v)
	}
	return string(AppendRowKey(make([]byte, 0, size), values))
}

// AppendRowKey appends the key of a partition with these values.
func AppendRowKey(b []byte, values []string) []byte {
	for i, v := range values {
		if i > 0 {
			b = append(b, '\t')
		}
		if needsEscape(v) {
			b = appendEscaped(b, v)
		} else {
			b = append(b, v...)
		}
	}
	return b
}

func needsEscape(v string) bool {
	ascii := true
	for i := range len(v) {
		switch c := v[i]; {
		case c < ' ' || c == '\\' || c == 0x7f:
			return true
		case c >= utf8.RuneSelf:
			ascii = false
		}
	}
	return !ascii && !utf8.ValidString(v)
}

const hexDigits = "0123456789abcdef"

func appendEscaped(b []byte, v string) []byte {
	for i := 0; i < len(v); {
		c := v[i]
		if c >= utf8.RuneSelf {
			if r, n := utf8.DecodeRuneInString(v[i:]); r != utf8.RuneError || n > 1 {
				b = append(b, v[i:i+n]...)
				i += n
				continue
			}
		}
		switch {
		case c == '\\':
			b = append(b, `\\`...)
		case c == '\t':
			b = append(b, `\t`...)
		case c == '\n':
			b = append(b, `\n`...)
		case c == '\r':
			b = append(b, `\r`...)
		case c < ' ' || c >= 0x7f:
			b = append(b, '\\', 'x', hexDigits[c>>4], hexDigits[c&15])
		default:
			b = append(b, c)
		}
		i++
	}
	return b
}

// RowValues returns the values in a key that [RowKey] made. It reads an unknown escape as text.
func RowValues(key string) []string {
	values := strings.Split(key, "\t")
	for i, v := range values {
		if strings.IndexByte(v, '\\') >= 0 {
			values[i] = unescape(v)
		}
	}
	return values
}

func unescape(v string) string {
	b := make([]byte, 0, len(v))
	for i := 0; i < len(v); i++ {
		if v[i] != '\\' || i+1 == len(v) {
			b = append(b, v[i])
			continue
		}
		i++
		switch c := v[i]; c {
		case '\\':
			b = append(b, '\\')
		case 't':
			b = append(b, '\t')
		case 'n':
			b = append(b, '\n')
		case 'r':
			b = append(b, '\r')
		case 'x':
			if i+2 < len(v) {
				high, low := strings.IndexByte(hexDigits, v[i+1]), strings.IndexByte(hexDigits, v[i+2])
				if high >= 0 && low >= 0 {
					b = append(b, byte(high<<4|low))
					i += 2
					continue
				}
			}
			fallthrough
		default:
			b = append(b, '\\', c)
		}
	}
	return string(b)
}

// Len returns the number of rows.
func (t *Rows) Len() int {
	if len(t.Values) > 0 {
		return len(t.Values)
	}
	return t.Count
}

// CheckDialect validates the values of Split.Separator and Split.Quotes.
func CheckDialect(separator, quotes string) *Error {
	if separator != "" && (len(separator) > 1 || separator[0] >= utf8.RuneSelf || strings.ContainsAny(separator, "\"\\\r\n\x00")) {
		return Invalid.Errorf("invalid separator %q", separator).WithField("split.separator").
			WithHint(`use one ASCII character, such as ";" or "\t", that is not a quote, a backslash or a line end`)
	}
	if !slices.Contains([]string{"", QuotesDouble, QuotesBackslash, QuotesEscape, QuotesNone}, quotes) {
		return Invalid.Errorf("invalid quotes %q", quotes).WithField("split.quotes").
			WithHint(`use "double", "backslash", "escape" or "none"`)
	}
	return nil
}

// Columns returns the names of the values that each partition has from its row or combination. It is nil for a split
// without rows and sweep, and for no split.
func (s *Split) Columns() []string {
	switch {
	case s == nil:
		return nil
	case s.Rows != nil:
		return s.Rows.Columns
	case s.Sheet != nil:
		return s.Sheet.Columns
	case s.From != nil:
		return s.From.Columns
	case len(s.Sweep) > 0:
		names := make([]string, len(s.Sweep))
		for i, p := range s.Sweep {
			names[i] = p.Name
		}
		return names
	}
	return nil
}

// Batched reports whether a partition may have several rows, combinations or files of [Split.Each].
func (s *Split) Batched() bool {
	if s == nil || s.From != nil { // the rows that a stage groups become one
		return false
	}
	sized := s.BatchSize > 1 || s.MaxBytes > 0
	if s.HasRows() {
		return sized || s.GroupBy != ""
	}
	return s.Each && sized
}

// HasItem reports whether each partition has an item, or a batch of them: one file, or a single value.
func (s *Split) HasItem() bool {
	return s != nil && (s.Each && s.Combine == nil || s.Records != "" && s.BatchSize <= 1 || len(s.Columns()) == 1 ||
		s.From != nil && s.From.HasItem)
}

// TupleInputs returns the inputs that have at most one file in each partition's tuple.
func (s *Split) TupleInputs() []string {
	if s == nil || !s.Each || s.Combine == nil {
		return nil
	}
	counts := map[string]int{}
	s.Combine.count(counts, 1)
	var names []string
	for name, n := range counts {
		if n == 1 {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// count adds how many files each input can have in a tuple. A group has any number.
func (c *Combine) count(counts map[string]int, weight int) {
	if c.Over != nil {
		counts[c.Over.Input] += weight
	}
	if c.Kind == "group" {
		weight++
	}
	for i := range c.Of {
		c.Of[i].count(counts, weight)
	}
}

// RowVariable returns the variable in which a task finds its value of a column.
func RowVariable(column string) string { return "SHEAF_ROW_" + VariableName(column) }

// SharedVariables returns the variables that several columns map to, such as SHEAF_ROW_N for n and N, with those
// columns. Tasks do not get these variables.
func SharedVariables(columns []string) map[string][]string {
	shared := map[string][]string{}
	for _, c := range columns {
		v := RowVariable(c)
		shared[v] = append(shared[v], c)
	}
	maps.DeleteFunc(shared, func(_ string, names []string) bool { return len(names) == 1 })
	return shared
}
