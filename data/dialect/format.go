package dialect

import (
	"bytes"
	"fmt"
	"regexp"
)

// Parquet is what [BinaryFormat] returns for a Parquet file.
const Parquet = "a Parquet file"

// binaryFormats are the formats that users mistake for tables, by their first bytes. A pattern must not match text: a
// column may be called PAR1 or BZh.
var binaryFormats = []struct {
	magic       string
	rest        *regexp.Regexp
	description string
}{
	{"\x1f\x8b\x08", nil, "compressed by gzip"},
	{"\x28\xb5\x2f\xfd", nil, "compressed by zstd"},
	{"\x50\x2a\x4d\x18", nil, "compressed by zstd"}, // pzstd
	{"BZh", regexp.MustCompile(`^[1-9](1AY&SY|\x17rE8P)`), "compressed by bzip2"},
	{"\xfd7zXZ\x00", nil, "compressed by xz"},
	{"\x04\x22\x4d\x18", nil, "compressed by lz4"},
	{"PK\x03\x04", nil, "a spreadsheet or a zip archive"},
	{"\xd0\xcf\x11\xe0\xa1\xb1", nil, "a spreadsheet"},
	{"PAR1", regexp.MustCompile(`^[\x00-\x08\x0e-\x1e]`), Parquet},
	{"ARROW1\x00\x00", nil, "an Arrow file"},
	{"SQLite format 3\x00", nil, "an SQLite database"},
}

// BinaryFormat describes a file that is not text by its first bytes, as in "compressed by xz". It returns "" for others.
func BinaryFormat(prefix []byte) string {
	for _, f := range binaryFormats {
		if rest, ok := bytes.CutPrefix(prefix, []byte(f.magic)); ok && (f.rest == nil || f.rest.Match(rest)) {
			return f.description
		}
	}
	return ""
}

// Encoding is the layout of a text's code units.
type Encoding struct {
	Width     int // bytes in a unit: 1 for UTF-8 and other supersets of ASCII, 2 for UTF-16, 4 for UTF-32
	BigEndian bool
	Mark      int // bytes of the byte order mark of UTF-16 or UTF-32
}

// unmarkedUnits is how many ASCII characters a text without a byte order mark must begin with to count as UTF-16 or UTF-32.
const unmarkedUnits = 2

// DetectEncoding returns the encoding of a text by its beginning.
func DetectEncoding(prefix []byte) Encoding {
	wide := []Encoding{{Width: 4}, {Width: 4, BigEndian: true}, {Width: 2}, {Width: 2, BigEndian: true}}
	for _, e := range wide {
		if len(prefix) >= e.Width && e.Unit(prefix) == 0xfeff {
			e.Mark = e.Width
			return e
		}
	}
	for _, e := range wide {
		if n := unmarkedUnits * e.Width; len(prefix) >= n && !bytes.ContainsAny(e.ASCII(prefix[:n]), "\x00\x7f") {
			if text := e.ASCII(prefix); bytes.ContainsAny(text, "\r\n") && bytes.IndexByte(text, 0) < 0 {
				return e
			}
		}
	}
	return Encoding{Width: 1}
}

// String returns the name of the encoding, as iconv takes it.
func (e Encoding) String() string {
	name := fmt.Sprint("UTF-", 8*e.Width)
	switch {
	case e.Width == 1 || e.Mark > 0:
		return name
	case e.BigEndian:
		return name + "BE"
	}
	return name + "LE"
}

// Unit returns the code unit that b begins with.
func (e Encoding) Unit(b []byte) rune {
	var unit uint32
	for i := range e.Width {
		if !e.BigEndian {
			i = e.Width - 1 - i
		}
		unit = unit<<8 | uint32(b[i])
	}
	return rune(unit)
}

// ASCII returns one byte for each code unit of a text: its ASCII character, or DEL. Records end at the same units in both.
func (e Encoding) ASCII(text []byte) []byte {
	if e.Width == 1 {
		return text
	}
	out := make([]byte, len(text)/e.Width)
	for i := range out {
		out[i] = byte(min(uint32(e.Unit(text[i*e.Width:])), 0x7f))
	}
	return out
}
