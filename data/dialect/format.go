package dialect

import (
	"bytes"
	"encoding/binary"
	"fmt"

	"github.com/sheaf-run/agent/data/decompress"
	"github.com/sheaf-run/agent/sheaf/lazy"
)

// Parquet is what [BinaryFormat] returns for a Parquet file.
const Parquet = "a Parquet file"

// binaryFormats are the formats that users mistake for tables, by their first bytes. A pattern must not match text: a
// column may be called PAR1.
var binaryFormats = []struct {
	magic       string
	rest        lazy.Pattern
	description string
}{
	{"PK\x03\x04", nil, "a spreadsheet or a zip archive"},
	{"\xd0\xcf\x11\xe0\xa1\xb1", nil, "a spreadsheet"},
	{"PAR1", lazy.Regexp(`^[\x00-\x08\x0e-\x1e]`), Parquet},
	{"ARROW1\x00\x00", nil, "an Arrow file"},
	{"SQLite format 3\x00", nil, "an SQLite database"},
}

// BinaryFormat describes a file that is not text by its first bytes, as in "compressed by xz". It returns "" for others.
func BinaryFormat(prefix []byte) string {
	if compression := decompress.Format(prefix); compression != "" {
		return "compressed by " + compression
	}
	for _, f := range binaryFormats {
		if rest, ok := bytes.CutPrefix(prefix, []byte(f.magic)); ok && (f.rest == nil || f.rest.Match(rest)) {
			return f.description
		}
	}
	return ""
}

// Encoding is the layout of the code units in a file that is cut or concatenated as it is.
type Encoding struct {
	Width     int // bytes in a unit: 1 for UTF-8 and other supersets of ASCII, 2 for UTF-16
	BigEndian bool
	Mark      int // bytes of the byte order mark of UTF-16
}

// DetectEncoding returns the encoding of a text by its byte order mark.
func DetectEncoding(prefix []byte) Encoding {
	if isBig := bytes.HasPrefix(prefix, []byte("\xfe\xff")); isBig || bytes.HasPrefix(prefix, []byte("\xff\xfe")) {
		return Encoding{Width: 2, BigEndian: isBig, Mark: 2}
	}
	return Encoding{Width: 1}
}

// WideText describes a text for which [BeginsWithNUL] is true.
const WideText = "UTF-32, or UTF-16 without a byte order mark"

// BeginsWithNUL reports whether one of the first two characters is NUL. The byte of a newline ends no line in such a file.
func BeginsWithNUL(prefix []byte) bool {
	e := DetectEncoding(prefix)
	return bytes.IndexByte(e.ASCII(prefix[e.Mark:min(len(prefix), e.Mark+2*e.Width)]), 0) >= 0
}

// String returns the name of the encoding, as iconv takes it.
func (e Encoding) String() string { return fmt.Sprint("UTF-", 8*e.Width) }

// ASCII returns one byte for each code unit of a text: its ASCII character, or DEL. Records end at the same units in both.
func (e Encoding) ASCII(text []byte) []byte {
	if e.Width == 1 {
		return text
	}
	var order binary.ByteOrder = binary.LittleEndian
	if e.BigEndian {
		order = binary.BigEndian
	}
	out := make([]byte, len(text)/2)
	for i := range out {
		out[i] = byte(min(order.Uint16(text[2*i:]), 0x7f))
	}
	return out
}
