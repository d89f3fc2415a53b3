package dialect_test

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"math/rand/v2"
	"slices"
	"strings"
	"unicode/utf16"

	"github.com/klauspost/compress/zstd"

	"github.com/sheaf-run/agent/sheaf"
)

// style is how a program writes tables. It shares no code with the package.
type style struct {
	separator, quotes, lineEnd       string
	quoteAll, padded, noFinalNewline bool
	encoding, compression            string
}

func pick[T any](r *rand.Rand, list ...T) T { return list[r.IntN(len(list))] }

func randomStyle(r *rand.Rand) style {
	s := style{
		separator: pick(r, ",", ",", ";", "\t", "\t", "|"), lineEnd: pick(r, "\n", "\n", "\r\n", "\r"),
		quotes:   pick(r, sheaf.QuotesDouble, sheaf.QuotesDouble, sheaf.QuotesBackslash, sheaf.QuotesEscape),
		quoteAll: r.IntN(4) == 0, noFinalNewline: r.IntN(5) == 0,
		encoding:    pick(r, "UTF-8", "UTF-8", "UTF-8", "UTF-8", "UTF-8 BOM", "UTF-16LE BOM", "UTF-16BE BOM"),
		compression: pick(r, "", "", "", "", "gzip", "bgzip", "zstd"),
	}
	if s.separator == "\t" && r.IntN(2) == 0 {
		s.quotes, s.quoteAll = sheaf.QuotesNone, false
	}
	s.noFinalNewline = s.noFinalNewline && s.quotes != sheaf.QuotesEscape // an escaped newline would look like the last line end
	s.padded = s.separator != "\t" && s.quoteAll && r.IntN(2) == 0
	return s
}

var hardValues = []string{
	"", "a", "007", "1,50", "a, b", "x;y", "p|q", "t\tu", " lead", "trail ", "é😀", "\u0a0a\u0d0d", `5" disk`, `"Hello`, `bye"`, `"x"`, `"`,
	`say "hi"`, `{"a":1,"b":"c,"}`, "two\nlines", "cr\rcr", "crlf\r\n", "\n", "\"\n\"", "a\",\nb", `C:\dir\`, `\\host`, `\"`, `\N`,
}

// randomTable returns names and rows that a style can write.
func randomTable(r *rand.Rand, s style) [][]string {
	columns, values := 1+r.IntN(4), []string{"plain"}
	for range 1 + r.IntN(6) {
		if v := pick(r, hardValues...); s.quotes != sheaf.QuotesNone || !strings.ContainsAny(v, "\t\r\n") && (v != "" || columns > 1) {
			values = append(values, v)
		}
	}
	table := [][]string{[]string{"id", "name", "size", "note"}[:columns]}
	if r.IntN(4) == 0 && s.quotes != sheaf.QuotesNone && s.quotes != sheaf.QuotesEscape {
		table[0][r.IntN(columns)] = pick(r, "Temp\n(C)", "price, net", `in "cm"`, "a;b")
	}
	for range 4 + r.IntN(20) {
		row := make([]string, columns)
		for i := range row {
			row[i] = pick(r, values...)
		}
		table = append(table, row)
	}
	table[len(table)-1][0] = "last" // empty rows at the end do not count
	if s.quotes == sheaf.QuotesBackslash || s.quotes == sheaf.QuotesEscape {
		table[1+r.IntN(len(table)-2)][0] = `a "b` // without an escaped quote, the text is also a table as in RFC 4180
	}
	return table
}

// record returns a row with its line end.
func (s style) record(row []string) string {
	var cells []string
	for _, v := range row {
		quoted := s.quoteAll || strings.ContainsAny(v, s.separator+"\"\r\n") || v == "" && len(row) == 1
		switch {
		case s.quotes == sheaf.QuotesNone:
		case s.quotes == sheaf.QuotesEscape && !s.quoteAll && v != "":
			v = strings.NewReplacer(`\`, `\\`, `"`, `\"`, s.separator, `\`+s.separator, "\n", "\\\n", "\r", "\\\r").Replace(v)
		case quoted && s.quotes == sheaf.QuotesDouble:
			v = `"` + strings.ReplaceAll(v, `"`, `""`) + `"`
		case quoted:
			v = `"` + strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace(v) + `"`
		}
		cells = append(cells, v)
	}
	if s.padded {
		return strings.Join(cells, s.separator+" ") + s.lineEnd
	}
	return strings.Join(cells, s.separator) + s.lineEnd
}

// text returns a table in the style's encoding.
func (s style) text(table [][]string) []byte {
	var b strings.Builder
	if strings.HasSuffix(s.encoding, "BOM") {
		b.WriteString("\uFEFF")
	}
	for _, row := range table {
		b.WriteString(s.record(row))
	}
	text := b.String()
	if s.noFinalNewline {
		text = strings.TrimSuffix(text, s.lineEnd)
	}
	var out []byte
	switch strings.TrimSuffix(s.encoding, " BOM") {
	case "UTF-16LE":
		out, _ = binary.Append(nil, binary.LittleEndian, utf16.Encode([]rune(text)))
	case "UTF-16BE":
		out, _ = binary.Append(nil, binary.BigEndian, utf16.Encode([]rune(text)))
	default:
		out = []byte(text)
	}
	return out
}

func (s style) name() string {
	name := "t.csv"
	if s.separator == "\t" {
		name = "t.tsv"
	}
	return name + map[string]string{"gzip": ".gz", "bgzip": ".gz", "zstd": ".zst"}[s.compression]
}

var (
	zstdWriter, _ = zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1))
	gzipWriter, _ = gzip.NewWriterLevel(nil, gzip.NoCompression)
)

// compress returns a text in members of a few records. Writing to memory does not fail.
func (s style) compress(text []byte) []byte {
	if s.compression == "" {
		return text
	}
	parts := slices.Collect(slices.Chunk(text, 97))
	if s.compression == "bgzip" {
		parts = append(parts, nil)
	}
	var out bytes.Buffer
	for _, part := range parts {
		if s.compression == "zstd" {
			out.Write(zstdWriter.EncodeAll(part, nil))
			continue
		}
		if gzipWriter.Reset(&out); s.compression == "bgzip" {
			gzipWriter.Extra = []byte("BC\x02\x00\x00\x00")
		}
		_, _ = gzipWriter.Write(part)
		_ = gzipWriter.Close()
	}
	return out.Bytes()
}
