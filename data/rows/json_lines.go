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

	"github.com/sheaf-run/agent/sheaf"
)

// readJSONLines reads a JSON object from each line. The columns are all their names, in the order of first use. Numbers keep their
// spelling.
func (r *reader) readJSONLines(end byte) error {
	r.objects, r.omitted = true, map[int]int64{}
	o := &objectReader{reader: r, columns: map[string]int{}}
	if err := r.eachLine(end, o.line); err != nil || o.firstLine == 0 {
		return err
	}
	if o.widened {
		if err := o.fillRows(); err != nil {
			return err
		}
	}
	return r.header(o.firstLine, r.out.Columns)
}

// objectReader turns objects into rows.
type objectReader struct {
	*reader
	columns   map[string]int
	row       [][]byte
	firstLine int64 // of the first object that has names
	widened   bool  // a later object has added a column
}

func (o *objectReader) line(line int64, text []byte) error {
	if len(bytes.TrimSpace(text)) == 0 {
		return nil
	}
	if !utf8.Valid(text) {
		return o.invalid(line, "this line is not UTF-8 text", "save the file as UTF-8")
	}
	if escape := LoneSurrogate(text); escape != "" {
		return o.invalid(line, "the lone surrogate "+escape+" is not UTF-8 text", "write the character that it stands for")
	}
	names, values, err := parseObject(text)
	if errors.Is(err, errTooWide) {
		return o.longRow(line)
	}
	if err != nil {
		return o.invalid(line, err.Error(), `write an object on each line, as in {"name": "a", "size": 3}`)
	}
	if len(names) == 0 {
		o.blank++
		return nil
	}
	if o.firstLine == 0 {
		o.firstLine = line
	}
	clear(o.row)
	for i, name := range names {
		column := o.column(name, line)
		if o.row[column] != nil {
			return o.invalid(line, fmt.Sprintf("%q is given twice", name), "remove one of them")
		}
		o.row[column] = append([]byte{}, values[i]...)
	}
	if len(o.row) > maxColumns {
		return o.longRow(line)
	}
	if len(names) < len(o.row) && !o.isBlank(o.row) {
		o.noteOmitted(line)
	}
	return o.add(line, o.row)
}

// column returns the index of the column with this name, which it adds if it is new.
func (o *objectReader) column(name string, line int64) int {
	column, known := o.columns[name]
	if known {
		return column
	}
	column = len(o.row)
	o.columns[name] = column
	o.out.Columns = append(o.out.Columns, name)
	o.row = append(o.row, nil)
	if o.out.Count > 0 && line > o.firstLine {
		o.omitted[column], o.widened = o.firstLine, true
	}
	return column
}

func (o *objectReader) noteOmitted(line int64) {
	for column, value := range o.row {
		if value == nil && o.omitted[column] == 0 {
			o.omitted[column] = line
		}
	}
}

// fillRows packs all rows again, with an empty value in each column that was added after them.
func (o *objectReader) fillRows() error {
	o.flush()
	blocks := o.out.Packed
	o.out.Packed, o.out.Count, o.size = nil, 0, 0
	for i, block := range blocks {
		var rows [][]string
		if err := json.Unmarshal(slices.Concat([]byte("["), block, []byte("]")), &rows); err != nil {
			return err
		}
		blocks[i] = nil
		for _, values := range rows {
			clear(o.row)
			for column, value := range values {
				o.row[column] = []byte(value)
			}
			if keyLength(o.row) > sheaf.MaxRowKey {
				return o.longRow(0)
			}
			if err := o.pack(o.row); err != nil {
				return err
			}
		}
	}
	return nil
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
