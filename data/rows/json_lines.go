package rows

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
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
	d := jsontext.NewDecoder(bytes.NewBuffer(text), jsontext.AllowDuplicateNames(true))
	if t, err := d.ReadToken(); err != nil || t.Kind() != '{' {
		return nil, nil, errors.New("this is not a JSON object")
	}
	for {
		key, err := d.ReadToken()
		if err != nil {
			return nil, nil, objectError(err)
		}
		if key.Kind() == '}' {
			break
		}
		if len(names) == maxColumns {
			return nil, nil, errTooWide
		}
		names = append(names, strings.TrimSpace(key.String()))
		value, err := readCell(d)
		if err != nil {
			return nil, nil, objectError(err)
		}
		values = append(values, value)
	}
	if _, err := d.ReadToken(); !errors.Is(err, io.EOF) {
		return nil, nil, errors.New("there is more than one value in this line")
	}
	return names, values, nil
}

// readCell returns the next value as the text of a cell.
func readCell(d *jsontext.Decoder) (string, error) {
	raw, err := d.ReadValue()
	if err != nil {
		return "", err
	}
	switch raw.Kind() {
	case '"':
		raw, err = jsontext.AppendUnquote(nil, raw)
	case 'n':
		raw = nil
	case '{', '[':
		raw = raw.Clone()
		err = raw.Compact()
	}
	return string(raw), err
}

func objectError(err error) error {
	if errors.Is(err, io.ErrUnexpectedEOF) {
		return errors.New("this object does not end")
	}
	return fmt.Errorf("this is not valid JSON: %w", errors.Unwrap(err))
}
