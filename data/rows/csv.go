package rows

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/sheaf-run/agent/data/dialect"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/lazy"
)

// readCSV reads a table with separators. The whole text decides its dialect, so it is held in memory. Each block is released
// when its rows are packed.
func (r *reader) readCSV(name string, o Options) error {
	t := &csvReader{reader: r, noHeader: o.NoHeader}
	blocks, err := t.readAll()
	if err != nil {
		return err
	}
	var commentLines int
	blocks[0], commentLines = cutComments(name, blocks[0])
	if rest, lines := cutTitle(blocks[0], o); lines > 0 {
		title, _, _ := bytes.Cut(blocks[0], []byte{dialect.LineEnd(blocks[0])})
		r.warn(fmt.Sprintf("line %d has the names of the columns, so the title above it is skipped: %.60q", commentLines+lines+1,
			bytes.TrimSpace(title)))
		blocks[0], commentLines = rest, commentLines+lines
	}
	detect := func(settings dialect.Settings) dialect.Result {
		readers := make([]io.Reader, len(blocks))
		for i, b := range blocks {
			readers[i] = bytes.NewReader(b)
		}
		detected, _ := dialect.Detect(name, io.MultiReader(readers...), settings) // reading from memory cannot fail
		return detected
	}
	detected := detect(o.Settings)
	if o.NoHeader && detected.Separator == '|' && o.Separator == "" &&
		detected.Preamble == 0 && !bytes.ContainsAny(blocks[0], `,"`) {
		detected = detect(dialect.Settings{Separator: ",", Quotes: o.Quotes}) // a list of commands or patterns looks the same
		r.warn(`each line is read as one value` + "\n" + `if "|" is the separator, set separator = "|" (-separator '|')`)
	}
	for _, d := range detected.Ambiguities {
		if d.Values {
			r.warn(d.Text)
		}
	}
	t.scanner = dialect.NewScanner(detected.Dialect)
	t.scanner.Keep = maxLine
	if detected.Preamble > 0 {
		commentLines++
	}
	t.scanner.Line += int64(commentLines)
	t.scanner.RecordLine = t.scanner.Line
	blocks[0] = blocks[0][detected.Preamble:]
	for i, b := range blocks {
		for blocks[i] = nil; len(b) > 0; {
			n, ended := t.scanner.Scan(b)
			b = b[n:]
			if ended {
				if err := t.record(); err != nil {
					return err
				}
			}
		}
	}
	if t.scanner.Close() {
		return t.record()
	}
	return nil
}

// cutComments removes the comments above the names of a table's columns, and returns how many lines that were. The line "sep=;" stays.
func cutComments(name string, text []byte) (rest []byte, lines int) {
	preamble := dialect.ReadHead(name, text).Preamble
	for len(preamble) > 0 && !strings.HasPrefix(preamble[len(preamble)-1], "#") {
		preamble = preamble[:len(preamble)-1]
	}
	if len(preamble) == 0 {
		return text, 0
	}
	rest = text[len(strings.Join(preamble, "")):]
	if dialect.HasSeparatorLine(text) {
		return append([]byte(preamble[0]), rest...), len(preamble) - 1
	}
	return rest, len(preamble)
}

// maxTitleLines is how many lines may precede a header that has the required names.
const maxTitleLines = 100

// cutTitle removes the lines above the first one that has all required names, and returns how many that were.
func cutTitle(text []byte, o Options) (rest []byte, lines int) {
	if o.NoHeader || o.HasHeader || len(o.Required) == 0 || dialect.HasSeparatorLine(text) {
		return text, 0
	}
	end := []byte{dialect.LineEnd(text)}
	for rest = text; lines <= maxTitleLines && len(rest) > 0; lines++ {
		line, next, _ := bytes.Cut(rest, end)
		cells := dialect.SplitCells(string(line))
		if o.Separator != "" {
			cells = strings.Split(string(line), o.Separator)
		}
		isMissing := func(name string) bool {
			return !slices.ContainsFunc(cells, func(cell string) bool { return strings.EqualFold(strings.Trim(cell, "\" \r"), name) })
		}
		if !slices.ContainsFunc(o.Required, isMissing) {
			if isBlank := len(bytes.Trim(text[:len(text)-len(rest)], " \t\r\n,;")) == 0; isBlank {
				break
			}
			return rest, lines
		}
		rest = next
	}
	return text, 0
}

// dropSpaces removes the spaces after the separators of a row. They hide the quotes of a value from the scanner.
func dropSpaces(row [][]byte) {
	for i := 1; i < len(row); i++ {
		v := bytes.TrimLeft(row[i], " ")
		if len(v) < len(row[i]) && len(v) >= 2 && v[0] == '"' && v[len(v)-1] == '"' {
			v = bytes.ReplaceAll(v[1:len(v)-1], []byte(`""`), []byte(`"`))
		}
		row[i] = v
	}
}

type csvReader struct {
	*reader
	scanner       *dialect.Scanner
	noHeader      bool
	isSpaced      bool     // each separator of the header has a space after it
	names         []string // as the header has them, until the first row
	unnamed       int      // columns at the end without a name: spreadsheets keep columns that once had a value
	wideSeparator []byte   // a multi-byte separator, which placeholder replaces in the input
	row           [][]byte
}

// placeholder replaces a separator of several bytes. UTF-8 text never has it.
var placeholder = []byte{0xff}

// wideSeparator matches the line "sep=§".
var wideSeparator = lazy.Regexp(`^sep=([^\x00-\x7f\x{FFFD}])[\r\n]`)

// readAll returns the text in at least one block.
func (t *csvReader) readAll() (blocks [][]byte, err error) {
	for {
		b, err := t.in.Peek(blockSize)
		if err != nil && !errors.Is(err, io.EOF) {
			return nil, t.readError(err)
		}
		for n := len(b) - 1; err == nil && n > len(b)-1-utf8.UTFMax; n-- { // keeps each character in one block
			if utf8.RuneStart(b[n]) {
				b = b[:n]
				break
			}
		}
		if blocks == nil {
			if m := wideSeparator.FindSubmatch(b); m != nil {
				t.wideSeparator = bytes.Clone(m[1])
			}
		}
		switch {
		case t.wideSeparator == nil:
			blocks = append(blocks, bytes.Clone(b))
		case !utf8.Valid(b):
			return nil, t.invalid(0, "is not UTF-8 text", notUTF8)
		default:
			blocks = append(blocks, bytes.ReplaceAll(b, t.wideSeparator, placeholder))
		}
		_, _ = t.in.Discard(len(b))
		if err != nil { // they are buffered
			return blocks, nil
		}
	}
}

// record handles the record that was just scanned.
func (t *csvReader) record() error {
	s, line := t.scanner, t.scanner.RecordLine
	row, ok := s.Values(t.row[:0])
	t.row = row
	if t.out.Columns != nil && len(row) > 0 && s.Malformed.Count == 0 {
		if isComment, err := t.isComment(line, row[0]); isComment {
			return err
		}
	}
	if s.Malformed.Count > 0 {
		return t.invalid(line, fmt.Sprintf("the quoted value that begins in line %d does not end properly", s.Malformed.Line),
			`write a quote in it as in "5"" disk"; or if quotes are text in this file, set quotes = "none" (-quotes none)`)
	}
	if !ok {
		return t.longRow(line)
	}
	if len(row) == 0 || len(row) == 1 && len(t.out.Columns) > 1 && len(bytes.TrimSpace(row[0])) == 0 { // a blank line
		return nil
	}
	for i := 0; t.wideSeparator != nil && i < len(row); i++ {
		row[i] = bytes.ReplaceAll(row[i], placeholder, t.wideSeparator)
	}
	if t.out.Columns == nil && !t.noHeader {
		t.isSpaced = len(row) > 1 && !slices.ContainsFunc(row[1:], func(name []byte) bool { return !bytes.HasPrefix(name, []byte(" ")) })
	}
	if t.isSpaced {
		dropSpaces(row)
	}
	if t.out.Columns == nil && !t.noHeader {
		if isBlankRow(row) {
			return nil
		}
		var names []string
		for i, name := range row {
			t.unnamed++
			if len(bytes.TrimSpace(name)) > 0 {
				if i >= maxColumns {
					return t.longRow(line)
				}
				names, t.unnamed = append(append(names, make([]string, t.unnamed-1)...), string(name)), 0
			}
		}
		t.names = slices.Clone(names)
		return t.header(line, names)
	}
	if t.out.Columns == nil {
		if len(row) > maxColumns {
			return t.longRow(line)
		}
		t.out.Columns = numberedColumns(len(row))
	}
	if t.hasRowNames(row) {
		t.warn("the first line has one name too few, so the first column is read as row names, as R writes them")
		if err := t.header(line, slices.Insert(t.names, 0, "")); err != nil {
			return err
		}
	}
	t.names = nil
	n := len(t.out.Columns)
	if len(row) != n && isBlankRow(row) { // spreadsheets do not always fill an empty row
		row = make([][]byte, n)
	}
	if len(row) < n || len(row) > n+t.unnamed {
		return t.invalid(line, fmt.Sprintf("the table has %d columns, and this row has %d", n, len(row)), t.raggedHint(len(row)))
	}
	for i := n; i < len(row); i++ {
		if len(row[i]) > 0 {
			hint := "name it in the first line, or delete it"
			if t.out.Count == 0 {
				hint = "the first line must name all columns: delete any title above the names"
			}
			return t.invalid(line, fmt.Sprintf("column %d has a value and no name", i+1), hint)
		}
	}
	return t.add(line, row[:n])
}

// hasRowNames reports whether the first row has one more value than the header, as from write.table of R. With other
// separators than blanks, that is more likely an unquoted separator in a value.
func (t *csvReader) hasRowNames(row [][]byte) bool {
	blank := t.scanner.Separator == '\t' || t.scanner.Separator == ' '
	return blank && len(t.names) > 1 && t.unnamed == 0 && len(row) == len(t.names)+1 && len(row[len(row)-1]) > 0
}

// raggedHint returns the remedy for a row with the wrong number of values.
func (t *csvReader) raggedHint(values int) string {
	switch first := t.out.Count+t.blank == 0 && !t.noHeader; {
	case first && values > len(t.out.Columns) && len(t.options.Required) > 0 && len(t.out.Columns) == 1:
		return fmt.Sprintf("no line names all of the columns %.40q: correct their spelling, and delete any title above them; "+
			"or set separator (-separator)", t.options.Required)
	case first && len(t.out.Columns) == 1:
		return fmt.Sprintf("the first line must name the columns, and it is %.60q: "+
			"delete any title above them; or set separator (-separator)",
			t.out.Columns[0])
	case first && values == len(t.out.Columns)+1:
		return "name every column in the first line, also that of row names; or quote values with separators; or set separator (-separator)"
	case first && values > len(t.out.Columns):
		return "the first line must name all columns: delete any title above the names; or quote values with separators"
	case t.scanner.Quotes == sheaf.QuotesNone:
		return fmt.Sprintf(`give each row the same number of %q; or if values are quoted, set quotes = "double" (-quotes double)`,
			t.separator())
	}
	return fmt.Sprintf("write a value with %q in quotes, and keep the separator of an empty one; or set separator (-separator)",
		t.separator())
}

func (t *csvReader) separator() string {
	if t.wideSeparator != nil {
		return string(t.wideSeparator)
	}
	return string(rune(t.scanner.Separator))
}

var number = lazy.Regexp(`^[-+]?[.,]?[0-9][0-9.,]*([eE][-+]?[0-9]+)?$`)

// header sets the names of the columns. pandas and R leave the first one unnamed, and a join repeats names: such a column is
// named by its number.
func (r *reader) header(line int64, names []string) error {
	if len(names) == 0 {
		return r.invalid(line, "names no columns", "write their names into the first line, or use -no-header")
	}
	first := make(map[string]int, len(names))
	for i := range names {
		names[i] = strings.TrimSpace(names[i])
		if !utf8.ValidString(names[i]) {
			return r.invalid(line, fmt.Sprintf("the name of column %d is not UTF-8 text", i+1), notUTF8)
		}
		if strings.IndexByte(names[i], 0) >= 0 {
			return r.invalid(line, fmt.Sprintf("the name of column %d has a NUL byte", i+1), notUTF8)
		}
		if _, exists := first[names[i]]; !exists {
			first[names[i]] = i
		}
	}
	if !slices.ContainsFunc(names, func(name string) bool { return !number.MatchString(name) }) {
		r.warn(fmt.Sprintf("line %d has only numbers, and is read as the names of the columns\nif it is a row, use -no-header", line))
	}
	warned := false
	for i, name := range names {
		if name != "" && first[name] == i {
			continue
		}
		names[i] = strconv.Itoa(i + 1)
		for _, exists := first[names[i]]; exists; _, exists = first[names[i]] {
			names[i] = "_" + names[i]
		}
		if name != "" && !warned {
			r.warn(fmt.Sprintf("columns %d and %d are both called %q, so the second is called %q", first[name]+1, i+1, name, names[i]))
			warned = true
		}
	}
	r.out.Columns = names
	return nil
}
