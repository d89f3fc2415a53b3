package dialect

import (
	"bytes"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/sheaf/lazy"
)

var (
	anySeparator = lazy.Regexp(`[,;|\t]`)
	number       = lazy.Regexp(`^[-+]?(\d+\.?\d*|\.\d+)([eE][-+]?\d+)?$`)
	missingValue = lazy.Regexp(`(?i)^(|\.|-|na|n/a|nan|null|none)$`)
	// emptyRow matches a blank line, and a row of empty cells.
	emptyRow = lazy.Regexp(`^[,;|\s]*$`)
)

// Head is the beginning of a table.
type Head struct {
	// Preamble has the lines above the names of the columns, with their line ends: "sep=;", comments and empty rows.
	Preamble []string
	// Names is the line that names the columns, and Record the one below it.
	Names, Record string
}

// MayPrecedeNames reports whether a line of a table may belong to its preamble.
func MayPrecedeNames(line []byte) bool {
	return bytes.HasPrefix(line, []byte("#")) || emptyRow.Match(line) || HasSeparatorLine(line)
}

// ReadHead finds the names of the columns in the beginning of a table, which has no byte order mark. If all lines begin with #, none
// is a comment.
func ReadHead(name string, text []byte) Head {
	end := string(LineEnd(text))
	lines, body := []string(nil), string(text)
	for body != "" {
		line, rest, _ := strings.Cut(body, end)
		if !MayPrecedeNames([]byte(line + end)) {
			break
		}
		lines, body = append(lines, line+end), rest
	}
	if body == "" {
		return Head{}
	}
	count := len(lines)
	names, rest, _ := strings.Cut(body, end)
	record, _, _ := strings.Cut(strings.TrimLeft(rest, "\r\n"), end) // blank lines are no records
	lines = append(lines, names, record)
	if count > 0 && !IsHeader(lines[count], lines[count+1]) {
		count = findMarkedNames(lines[:count+1], DetectPrefix(name, []byte(body), false).Dialect)
	}
	return Head{Preamble: lines[:count], Names: strings.TrimSpace(lines[count]), Record: strings.TrimSpace(lines[count+1])}
}

// findMarkedNames returns the index of the line that names the columns. That is the last one, unless a line above it only looks like a
// comment, as "#chrom,start" does. Such a line has as many values as the table, and so have those below it.
func findMarkedNames(lines []string, table Dialect) int {
	found := len(lines) - 1
	first := lines[found]
	width := len(table.split(first))
	for i := found - 1; i >= 0; i-- {
		if emptyRow.MatchString(lines[i]) {
			continue
		}
		values := table.split(lines[i])
		if lines[i][0] != '#' || len(values) != width {
			break
		}
		if IsHeader(lines[i], first) && !isPadded(values) {
			return i
		}
		if isProse(values) {
			break
		}
		found = i
	}
	return found
}

// isProse reports whether the values of a line that begins with # are a comment that happens to have as many separators as the table.
func isProse(values []string) bool {
	if isPadded(values) {
		return true
	}
	hasWords := slices.ContainsFunc(values, func(v string) bool { return len(strings.Fields(strings.TrimLeft(v, "#"))) > 1 })
	return hasWords && (len(values) == 1 || strings.HasPrefix(values[0], "# "))
}

// isPadded reports whether a spreadsheet has filled a line with empty cells.
func isPadded(values []string) bool { return len(values) > 1 && values[len(values)-1] == "" }

// split returns the values of a line.
func (d Dialect) split(line string) (values []string) {
	line = strings.TrimRight(line, "\r\n")
	s := NewScanner(d)
	s.Keep = len(line)
	s.Scan([]byte(line))
	s.Close()
	found, _ := s.Values(nil) // Keep suffices
	for _, value := range found {
		values = append(values, string(value))
	}
	return values
}

// SplitCells splits a line at every character that may be a separator.
func SplitCells(line string) []string { return anySeparator().Split(line, -1) }

// IsHeader reports whether a record has numbers, and the line before it has names and no numbers in their places.
func IsHeader(line, record string) (named bool) {
	const padding = "\" \r\n"
	names, values := SplitCells(line), SplitCells(record)
	for i := range min(len(names), len(values)) {
		name := strings.Trim(names[i], padding)
		if !number.MatchString(strings.Trim(values[i], padding)) {
			continue
		}
		if number.MatchString(name) {
			return false
		}
		named = named || !missingValue.MatchString(name)
	}
	return named
}
