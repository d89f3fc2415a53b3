package dialect

import (
	"bytes"
	"cmp"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/lazy"
)

const (
	// maxTitleRecords is how many records may precede the names of the columns. Exports of banks have about ten.
	maxTitleRecords = 20
	// evenRecords is how many records below the names must be as wide as those, if the text has so many.
	evenRecords = 20
)

var columnName = lazy.Regexp(`^[\pL_#][^@:]{0,39}$`)

// IsNames reports whether a line has only what may be the names of columns. Above records without numbers, that is the only sign.
func IsNames(line string) bool {
	return !slices.ContainsFunc(SplitCells(line), func(cell string) bool {
		return !columnName.MatchString(strings.Trim(cell, "\ufeff\" \r\n"))
	})
}

// Title is the text above the names of a table's columns. The zero value means that there is none.
type Title struct {
	Records int    // with the blank ones
	Text    string // of the first record
}

// FindTitle returns the title in the beginning of a table. That is a first record that does not fit the table, above one that names its
// columns. In doubt there is none. The title does not show the table's separator, so it tries each.
func FindTitle(text []byte, settings Settings) (found Title) {
	text = bytes.TrimPrefix(text, []byte(ByteOrderMark))
	if HasSeparatorLine(text) {
		return Title{}
	}
	for _, separator := range []byte(cmp.Or(settings.Separator, separators)) {
		d := Dialect{Separator: separator, Quotes: cmp.Or(settings.Quotes, sheaf.QuotesDouble), LineEnd: LineEnd(text)}
		records := d.leadingRecords(text, maxTitleRecords+1+evenRecords)
		if len(records) < 2 || records[0].filled == 0 {
			continue
		}
		if first, last := records[0], records[len(records)-1]; first.width > 1 && first.width == last.width && !first.isNarrow(last) {
			return Title{} // it fits the table
		}
		if count := countTitleRecords(records, separator); count > 0 && found.Records == 0 {
			found = Title{Records: count, Text: records[0].text}
		}
	}
	return found
}

// countTitleRecords returns the number of records above the names of the columns, or 0.
func countTitleRecords(records []record, separator byte) int {
	for i := 1; i <= maxTitleRecords && i+1 < len(records); i++ {
		names, body := records[i], records[i+1:min(i+1+evenRecords, len(records))]
		isUneven := slices.ContainsFunc(body, func(r record) bool { return r.width != names.width && r.filled > 0 })
		isApart := records[i-1].filled == 0
		mayBeHeader := func(r record) bool { // or a record of the same table
			return !r.isNarrow(names) && (r.width == names.width || !isApart && IsNames(r.text))
		}
		if names.filled < 2 || isUneven || slices.ContainsFunc(records[:i], mayBeHeader) {
			continue
		}
		if IsHeader(names.text, body[0].text) || isApart && records[0].width != names.width {
			return i
		}
		// Without numbers, a header above records with more values looks the same, as do columns of sentences, lists or commands.
		isHeading := records[0].filled == 1 && strings.Contains(records[0].text, " ")
		if (isApart || isHeading) && IsNames(names.text) && separator != '|' && !names.isProse() {
			return i
		}
	}
	return 0
}

// record describes one record of a table.
type record struct {
	text          string
	width, filled int // its values, and those that are not blank
	beginsBlank   bool
}

func (r record) isProse() bool { return strings.Contains(r.text, ", ") }

// isNarrow reports whether the record has too few values to name the columns of another. A spreadsheet pads it with empty values.
func (r record) isNarrow(other record) bool {
	if r.filled == 0 || r.isProse() && r.width != other.width {
		return true
	}
	return !r.beginsBlank && 2*r.filled <= other.filled
}

// leadingRecords returns the first whole records of a text.
func (d Dialect) leadingRecords(text []byte, limit int) (records []record) {
	s := NewScanner(d)
	s.Keep = len(text)
	for offset := 0; len(records) < limit; {
		n, ended := s.Scan(text[offset:])
		if !ended {
			break
		}
		values, _ := s.Values(nil) // Keep suffices
		r := record{text: strings.TrimSpace(string(text[offset : offset+n])), width: len(values)}
		for i, value := range values {
			if len(bytes.TrimSpace(value)) > 0 {
				r.filled++
			} else if i == 0 {
				r.beginsBlank = true
			}
		}
		records, offset = append(records, r), offset+n
	}
	return records
}
