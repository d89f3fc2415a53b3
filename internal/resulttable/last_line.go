package resulttable

import (
	"bytes"
	"encoding/json"
	"strings"

	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/lazy"
)

// maxLastLineBytes limits the last line of a partition's stdout. It fits in a cell of any spreadsheet.
const maxLastLineBytes = 8 << 10

// LastLine is a writer that keeps the last line that is not blank.
type LastLine struct{ last, line []byte }

func (l *LastLine) Write(b []byte) (int, error) {
	for rest := b; len(rest) > 0; {
		line, after, ended := bytes.Cut(rest, []byte("\n"))
		l.line = append(l.line, line[:min(len(line), maxLastLineBytes-len(l.line))]...)
		if ended {
			l.endLine()
		}
		rest = after
	}
	return len(b), nil
}

func (l *LastLine) endLine() {
	if len(bytes.TrimSpace(l.line)) > 0 {
		l.last = append(l.last[:0], l.line...)
	}
	l.line = l.line[:0]
}

// String ends the current line, and returns the last one.
func (l *LastLine) String() string {
	l.endLine()
	return strings.ToValidUTF8(strings.TrimRight(string(l.last), "\r"), "\uFFFD")
}

// stringOrNonFinite matches JSON strings, and the numbers that Python's json module prints although JSON has none of them.
var stringOrNonFinite = lazy.Regexp(`"(?:[^"\\]|\\.)*"|-?Infinity|NaN`)

// Fields returns the members of a line that is a JSON object, in their order. Strings lose their quotes, null is empty, and other
// values stay as they were printed.
func Fields(line string) (fields sheaf.NamedValues, ok bool) {
	if !strings.HasPrefix(strings.TrimSpace(line), "{") {
		return nil, false
	}
	if !json.Valid([]byte(line)) {
		line = stringOrNonFinite.ReplaceAllStringFunc(line, func(s string) string {
			if s[0] == '"' {
				return s
			}
			return `"` + s + `"`
		})
		if !json.Valid([]byte(line)) {
			return nil, false
		}
	}
	dec := json.NewDecoder(strings.NewReader(line))
	_, _ = dec.Token() // the brace
	for dec.More() {
		token, _ := dec.Token() // the line is valid
		key, _ := token.(string)
		var raw json.RawMessage
		_ = dec.Decode(&raw)
		var value string
		if json.Unmarshal(raw, &value) != nil {
			value = string(raw)
		}
		fields = append(fields, sheaf.NamedValue{Name: key, Value: value})
	}
	return fields, true
}
