package rows

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/sheaf-run/agent/data/decompress"
	"github.com/sheaf-run/agent/data/dialect"
	"github.com/sheaf-run/agent/data/shard"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// MaxTable is the largest table in bytes, after decompression and as JSON. Servers accept as much in a submission.
	MaxTable = 256 << 20
	// maxLine is the longest line of a file in bytes. Besides a row it holds column names, which must fit into a job.
	maxLine = 2 << 20
	// maxColumns is the largest number of columns that fit into the key of a row.
	maxColumns = sheaf.MaxRowKey + 1
	// blockSize is the size of read buffers and of the blocks of packed rows, in bytes.
	blockSize = 256 << 10
)

// Options control how a table is read.
type Options struct {
	dialect.Settings      // if one is set, a file of any name is a table with separators
	NoHeader         bool // the first row has values; the columns are called 1, 2 and so on
	HasHeader        bool // a file of any name has names in its first row
	Null             bool // values end with NUL bytes, not with lines
	AllowEmpty       bool // there need be no row

	// NullFlag is the caller's flag for Null, which errors suggest. It is empty if there is none.
	NullFlag string

	// Names are columns that the caller would use. A file of any name whose header has one of them is a table.
	Names []string
	// Required are those of them that only the table can have. The header is the first line that has them all.
	Required []string

	// Comments says what a row is that begins with #, below the header.
	Comments Comments
}

// Comments is how rows that begin with # are read.
type Comments int

// The ways.
const (
	KeepComments Comments = iota
	DropComments
	RejectComments
)

// Table is a table as it was read from a file.
type Table struct {
	Rows     *sheaf.Rows
	Numbers  Numbering
	Warnings []string

	omitted map[int]int64 // for each column that some object of JSON Lines omits, the line of the first such object
}

// CheckUsed returns an error if a row omits a column that the caller uses.
func (t *Table) CheckUsed(used func(column int) bool) error {
	for _, column := range slices.Sorted(maps.Keys(t.omitted)) {
		if used(column) {
			problem := fmt.Sprintf("this row has no %q", t.Rows.Columns[column])
			return invalid(t.Rows.File, t.omitted[column], problem, "give each row the names that the command uses; null is an empty value")
		}
	}
	return nil
}

// Read reads a table in the format that its name implies: CSV, tab-separated values (.tsv, .tab), or an object on each line (.jsonl,
// .ndjson). Any other file has one value on each line. It may be compressed by gzip or zstd. All values are text, and the
// result has them in Packed. Blank rows are left out. Errors and warnings name the file and the line.
func Read(ctx context.Context, name string, in io.Reader, o Options) (*Table, error) {
	r := &reader{name: name, options: o, out: &sheaf.Rows{File: name}}
	err := r.read(ctx, in, o)
	if errors.Is(err, ErrTooLong) {
		return nil, r.tooLarge("")
	}
	if err != nil {
		return nil, err
	}
	if r.out.Count == 0 && !o.AllowEmpty {
		return nil, r.invalid(0, "has no rows", "add at least one")
	}
	r.flush()
	r.warnLeadingSpaces()
	shared := sheaf.SharedVariables(r.out.Columns)
	if len(shared) > 0 {
		v := slices.Min(slices.Collect(maps.Keys(shared)))
		r.warn(fmt.Sprintf("columns %q and %q share the variable %s, so tasks do not get it\nuse {%s} or ${row[%q]} instead",
			shared[v][0], shared[v][1], v, shared[v][0], shared[v][0]))
	}
	return &Table{Rows: r.out, Numbers: r.numbers, Warnings: r.warnings, omitted: r.omitted}, nil
}

type reader struct {
	name     string
	options  Options
	in       *bufio.Reader
	out      *sheaf.Rows
	numbers  Numbering
	omitted  map[int]int64 // see Table
	warnings []string
	objects  bool      // the file has JSON Lines
	spaces   []spacing // of each column
	blank    int       // blank rows since the last other row
	block    []byte    // rows that are not in out.Packed yet
	size     int       // of out.Packed

	hasInvisible bool // a warning has named a trailing space
}

func (r *reader) read(ctx context.Context, in io.Reader, o Options) error {
	text, err := OpenText(ctx, in, o.Null)
	if err != nil {
		return r.readError(err)
	}
	defer text.Close()
	r.in = text.Reader
	prefix, _ := r.in.Peek(blockSize) // OpenText has reported its errors
	name := decompress.TrimAnySuffix(r.name)
	kind := strings.ToLower(filepath.Ext(name))
	if kind == ".xlsx" || kind == ".xls" || kind == ".ods" {
		return r.invalid(0, "is a spreadsheet", "save it as CSV")
	}
	if problem := dialect.BinaryFormat(prefix); problem != "" {
		return r.invalid(0, "is "+problem, "save it as CSV, plain or compressed once by gzip, zstd, xz or bzip2")
	}
	separated, objects := o.Settings != dialect.Settings{}, kind == ".jsonl" || kind == ".ndjson"
	if separated && (o.Null || objects) {
		return r.invalid(0, "has neither separators nor quotes to set", "leave out separator and quotes")
	}
	if o.Null {
		return r.readList(0)
	}
	hasHeader := false
	if !separated && !objects && !o.NoHeader {
		hasHeader, objects = findNames(prefix, o.Names)
		objects = objects && !dialect.IsTable(name)
	}
	switch {
	case separated || hasHeader || o.HasHeader && !objects || dialect.IsTable(name):
		return r.readCSV(name, o)
	case kind == ".json" && !objects:
		return r.invalid(0, "is not a table", "write an object on each line, and name the file .jsonl: `jq -c '.[]'` does that")
	}
	if !objects {
		return r.readList(text.LineEnd)
	}
	if dialect.BeginsWithNUL(prefix) {
		return r.invalid(0, "is "+dialect.WideText, "save it as UTF-8")
	}
	if o.NoHeader {
		r.warn("-no-header has no effect on JSON Lines")
	}
	return r.readJSONLines(text.LineEnd)
}

// findNames reports whether a text has one of the names, as a column of its header or as a key of one of its first JSON objects.
func findNames(prefix []byte, names []string) (inHeader, inObject bool) {
	if bytes.HasPrefix(bytes.TrimSpace(prefix), []byte("{")) {
		return false, hasKey(prefix, names)
	}
	first, _, _ := bytes.Cut(prefix, []byte{dialect.LineEnd(prefix)})
	cells := slices.Concat(dialect.SplitCells(string(first)), dialect.SplitCells(dialect.ReadHead("", prefix).Names))
	return slices.ContainsFunc(cells, func(cell string) bool {
		cell = strings.Trim(cell, "\" \r")
		return cell != "" && slices.ContainsFunc(names, func(name string) bool { return strings.EqualFold(name, cell) })
	}), false
}

// hasKey reports whether one of the JSON objects that a text begins with has one of the names.
func hasKey(text []byte, names []string) bool {
	objects := json.NewDecoder(bytes.NewReader(text))
	for {
		var object map[string]json.RawMessage
		if objects.Decode(&object) != nil {
			return false
		}
		if slices.ContainsFunc(names, func(name string) bool { return object[name] != nil }) {
			return true
		}
	}
}

func (r *reader) readError(err error) error { return fmt.Errorf("read %s: %w", r.name, err) }

func (r *reader) warn(text string) { r.warnings = append(r.warnings, r.name+": "+text) }

// invalid returns an error for a line, or for the whole file if line is 0.
func (r *reader) invalid(line int64, problem, hint string) *sheaf.Error {
	return invalid(r.name, line, problem, hint)
}

func invalid(file string, line int64, problem, hint string) *sheaf.Error {
	position := file
	if line > 0 {
		position += ":" + strconv.FormatInt(line, 10) + ":"
	}
	return sheaf.Invalid.New(position + " " + problem).WithField("split.rows").WithHint(hint)
}

func (r *reader) tooLarge(detail string) error {
	e := r.invalid(0, "is too large"+detail, "divide it among several runs, or put long values into files")
	e.Class, e.Limit = sheaf.TooLarge, fmt.Sprintf("%d MiB", MaxTable>>20)
	return e
}

func (r *reader) longRow(line int64) error {
	e := r.invalid(line, "the row is too long",
		"put long values into files, and their names into the table; for requests, see docs/run-reference.md#large-rows")
	e.Class, e.Limit = sheaf.TooLarge, fmt.Sprintf("%d bytes", sheaf.MaxRowKey)
	return e
}

const notUTF8 = `save it as UTF-8; Excel calls that "CSV UTF-8"`

// add appends a row.
func (r *reader) add(line int64, row [][]byte) error {
	size := 0
	for i, v := range row {
		size += len(v)
		if bytes.IndexByte(v, 0) >= 0 {
			return r.invalid(line, fmt.Sprintf("column %q has a NUL byte, which no program takes as an argument", r.out.Columns[i]),
				r.nulHint())
		}
		if !utf8.Valid(v) {
			return r.notText(line, i, v)
		}
	}
	if r.isBlank(row) {
		r.blank++
		return nil
	}
	if len(row)+len(`\x00`)*size > sheaf.MaxRowKey && keyLength(row) > sheaf.MaxRowKey {
		return r.longRow(line)
	}
	if r.numbers.Number(r.out.Count)+r.blank > sheaf.MaxPartitions {
		e := r.invalid(0, "has more rows than a run may have partitions", "divide them among several runs")
		e.Class, e.Limit = sheaf.TooLarge, fmt.Sprintf("%d rows", sheaf.MaxPartitions)
		return e
	}
	r.endBlankRows()
	r.noteSpaces(row)
	r.warnTrailingSpace(line, row)
	return r.pack(row)
}

// isComment reports whether a row with this first value is left out, or is an error.
func (r *reader) isComment(line int64, first []byte) (bool, error) {
	if r.options.Comments == KeepComments || !bytes.HasPrefix(first, []byte("#")) {
		return false, nil
	}
	if r.options.Comments == DropComments {
		return true, nil
	}
	return true, r.invalid(line, fmt.Sprintf("%.40q begins with #, so this row may be a comment or a sample", first),
		"set comments = true in the split to drop such rows, or comments = false to keep them")
}

// notText returns the error about a value that is not UTF-8. Values that end with NUL bytes are names of files, not cells of a sheet.
func (r *reader) notText(line int64, column int, value []byte) error {
	if r.options.Null {
		return r.invalid(line, fmt.Sprintf("%.300q is not UTF-8 text", value),
			"rename the file, or select the files with a glob, which passes on any name")
	}
	return r.invalid(line, fmt.Sprintf("column %q is not UTF-8 text", r.out.Columns[column]), notUTF8)
}

func (r *reader) nulHint() string {
	if r.options.NullFlag == "" || r.objects {
		return "remove it, or save the file as UTF-8"
	}
	return "if NUL bytes end the values, as with find -print0, add " + r.options.NullFlag + "; otherwise save the file as UTF-8"
}

// keyLength returns the length of a row's key.
func keyLength(row [][]byte) int {
	n := len(row) - 1
	for _, v := range row {
		n += len(sheaf.RowKey([]string{string(v)}))
	}
	return n
}

func (r *reader) pack(row [][]byte) error {
	if len(r.block) > 0 {
		r.block = append(r.block, ',')
	}
	r.block = AppendJSON(r.block, row)
	r.out.Count++
	if r.size+len(r.block) > MaxTable {
		return r.tooLarge(" with 3 bytes added for each value")
	}
	if len(r.block) >= blockSize {
		r.flush()
	}
	return nil
}

func (r *reader) flush() {
	if len(r.block) > 0 {
		r.out.Packed = append(r.out.Packed, bytes.Clone(r.block))
		r.size, r.block = r.size+len(r.block), r.block[:0]
	}
}

// numberedColumns names n columns by their numbers.
func numberedColumns(n int) []string {
	names := make([]string, n)
	for i := range names {
		names[i] = strconv.Itoa(i + 1)
	}
	return names
}

// readList reads one value per line, or up to each NUL byte if end is 0.
func (r *reader) readList(end byte) error {
	r.out.Columns = numberedColumns(1)
	row, warned := make([][]byte, 1), end == 0
	return r.eachLine(end, func(line int64, text []byte) error {
		if !warned && bytes.ContainsAny(text, "\r\n") {
			r.warn(fmt.Sprintf("line %d has a carriage return or newline, which is read as text\n"+
				"if it ends a value, save the file with one kind of line end", line))
			warned = true
		}
		row[0] = text
		if isComment, err := r.isComment(line, text); isComment {
			return err
		}
		return r.add(line, row)
	})
}

// eachLine passes on the text before each end byte, and after the last one if there is any.
func (r *reader) eachLine(end byte, yield func(line int64, text []byte) error) error {
	var long []byte // a line that is longer than the buffer
	for line := int64(1); ; line++ {
		text, err := r.in.ReadSlice(end)
		for long = long[:0]; errors.Is(err, bufio.ErrBufferFull); text, err = r.in.ReadSlice(end) {
			long = append(long, text...)
			if len(long) > maxLine {
				return r.longRow(line)
			}
		}
		if len(long) > 0 {
			long = append(long, text...)
			text = long
		}
		last := errors.Is(err, io.EOF)
		if err == nil {
			text = text[:len(text)-1]
		} else if !last {
			return r.readError(err)
		}
		if end == '\n' {
			text = bytes.TrimRight(text, "\r")
		}
		if last && len(text) == 0 {
			return nil
		}
		if err := yield(line, text); err != nil || last {
			return err
		}
	}
}

// CheckJob is CheckUsed for the columns that a job refers to.
func (t *Table) CheckJob(job *sheaf.Job) error {
	var used []string
	if job.HasSamples() {
		used = job.UsedColumns()
	}
	return t.CheckUsed(func(column int) bool {
		name := t.Rows.Columns[column]
		return slices.Contains(used, name) || sheaf.RefersTo(&job.Task, sheaf.RowReference(name)) ||
			sheaf.RefersTo(&job.Task, sheaf.FirstReference(name))
	})
}

// Select returns the positions of columns. A name in the spelling of a variable also finds the one column with that variable.
func (t *Table) Select(names []string) (positions []int, err error) {
	if t.Rows.Count == 0 {
		return nil, nil
	}
	columns := t.Rows.Columns
	shared := sheaf.SharedVariables(columns)
	for _, name := range names {
		i := slices.Index(columns, name)
		if i < 0 && shared[sheaf.RowVariable(name)] == nil {
			i = slices.IndexFunc(columns, func(column string) bool { return sheaf.VariableName(column) == name })
		}
		if i < 0 {
			hint := cmp.Or(shard.ListHint(columns), fmt.Sprintf("its columns are %.40q", columns))
			return nil, invalid(t.Rows.File, 0, fmt.Sprintf("has no column %q", name), hint)
		}
		positions = append(positions, i)
	}
	return positions, t.CheckUsed(func(column int) bool { return slices.Contains(positions, column) })
}
