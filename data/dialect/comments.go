package dialect

import (
	"bytes"
	"strings"
)

// CountValues returns the number of values in a line.
func (d Dialect) CountValues(line string) int {
	s := NewScanner(d)
	s.Keep = len(line)
	s.Scan([]byte(line))
	s.Close()
	values, _ := s.Values(nil) // Keep suffices
	return len(values)
}

// Comments returns the length of the comments that a table begins with, and the number of their lines. A line that begins with # and has
// as many values as the table may be its first record, as in "#chrom,start", and counts only if a comment follows it.
func Comments(name string, text []byte) (length, lines int) {
	end := []byte{LineEnd(text)}
	body := bytes.TrimPrefix(text, []byte(ByteOrderMark))
	offset := len(text) - len(body)
	var leading []string
	for len(body) > 0 {
		line, rest, _ := bytes.Cut(body, end)
		if !bytes.HasPrefix(line, []byte("#")) && len(bytes.TrimSpace(line)) > 0 {
			break
		}
		leading, body = append(leading, string(line)), rest
	}
	if len(leading) == 0 || len(body) == 0 {
		return 0, 0
	}
	table := DetectPrefix(name, body, false).Dialect
	first, _, _ := bytes.Cut(body, end)
	width := table.CountValues(strings.TrimRight(string(first), "\r"))
	for i, line := range leading {
		offset += len(line) + len(end)
		if strings.HasPrefix(line, "#") && table.CountValues(strings.TrimRight(line, "\r")) != width {
			length, lines = offset, i+1
		}
	}
	return length, lines
}
