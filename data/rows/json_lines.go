package rows

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode/utf8"
)

// readJSONLines reads a JSON object from each line. The first one names the columns. Numbers keep their spelling.
func (r *reader) readJSONLines(end byte) error {
	const sameNames = "give each row the same names; null is an empty value"
	r.keepEmpty = true
	var keys []string // of the first row
	var row [][]byte
	column := map[string]int{}
	return r.eachLine(end, func(line int64, text []byte) error {
		if len(bytes.TrimSpace(text)) == 0 {
			return nil
		}
		if !utf8.Valid(text) {
			return r.invalid(line, "this line is not UTF-8 text", "save the file as UTF-8")
		}
		if escape := LoneSurrogate(text); escape != "" {
			return r.invalid(line, "the lone surrogate "+escape+" is not UTF-8 text", "write the character that it stands for")
		}
		names, values, err := parseObject(text)
		if errors.Is(err, errTooWide) {
			return r.longRow(line)
		}
		if err != nil {
			return r.invalid(line, err.Error(), `write an object on each line, as in {"name": "a", "size": 3}`)
		}
		if r.out.Columns == nil {
			keys, row = names, make([][]byte, len(names))
			for i, name := range names {
				column[name] = i
			}
			if err := r.header(line, slices.Clone(names)); err != nil {
				return err
			}
		}
		clear(row)
		for i, name := range names {
			index, ok := column[name]
			if !ok {
				return r.invalid(line, fmt.Sprintf("the first row has no %q", name), sameNames)
			}
			if row[index] != nil {
				return r.invalid(line, fmt.Sprintf("%q is given twice", name), "remove one of them")
			}
			row[index] = append([]byte{}, values[i]...)
		}
		if index := slices.IndexFunc(row, func(v []byte) bool { return v == nil }); index >= 0 {
			return r.invalid(line, fmt.Sprintf("this row has no %q", keys[index]), sameNames)
		}
		return r.add(line, row)
	})
}

// errTooWide aborts reading an object with more values than fit into a row.
var errTooWide = errors.New("the object has too many values")

// parseObject returns the names and values of a JSON object, in order. Values that are not strings are text as written, and
// null is empty.
func parseObject(text []byte) (names, values []string, err error) {
	d := json.NewDecoder(bytes.NewReader(text))
	if t, err := d.Token(); err != nil || t != json.Delim('{') {
		return nil, nil, errors.New("this is not a JSON object")
	}
	for d.More() {
		key, err := d.Token()
		if err != nil {
			return nil, nil, fmt.Errorf("this is not valid JSON: %w", err)
		}
		name := strings.TrimSpace(key.(string)) // keys are strings
		if len(names) == maxColumns {
			return nil, nil, errTooWide
		}
		var raw json.RawMessage
		if err := d.Decode(&raw); err != nil {
			return nil, nil, fmt.Errorf("this is not valid JSON: %w", err)
		}
		value := string(raw)
		switch raw[0] {
		case '"':
			if err := json.Unmarshal(raw, &value); err != nil {
				return nil, nil, fmt.Errorf("this is not valid JSON: %w", err)
			}
		case 'n':
			value = ""
		case '{', '[':
			var b bytes.Buffer
			if err := json.Compact(&b, raw); err != nil {
				return nil, nil, fmt.Errorf("this is not valid JSON: %w", err)
			}
			value = b.String()
		}
		names, values = append(names, name), append(values, value)
	}
	if _, err := d.Token(); err != nil {
		return nil, nil, errors.New("this object does not end")
	}
	if _, err := d.Token(); !errors.Is(err, io.EOF) {
		return nil, nil, errors.New("there is more than one value in this line")
	}
	return names, values, nil
}
