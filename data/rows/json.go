package rows

import (
	"bytes"
	"strconv"
	"unicode"
	"unicode/utf16"

	"github.com/sheaf-run/agent/internal/jsontext"
)

// AppendJSON appends a row of UTF-8 values as a JSON array. It escapes only what JSON requires.
func AppendJSON[T string | []byte](b []byte, row []T) []byte {
	b = append(b, '[')
	for n, v := range row {
		if n > 0 {
			b = append(b, ',')
		}
		b = append(jsontext.Append(append(b, '"'), v), '"')
	}
	return append(b, ']')
}

// LoneSurrogate returns the first escape in JSON text that is half of a surrogate pair, or "". Package json would replace
// it with U+FFFD.
func LoneSurrogate(text []byte) string {
	const size = len(`\ud800`)
	for {
		i := bytes.IndexByte(text, '\\')
		if i < 0 || i+1 == len(text) {
			return ""
		}
		text = text[i:]
		switch r := escapedRune(text); {
		case !utf16.IsSurrogate(r):
			text = text[2:]
		case utf16.DecodeRune(r, escapedRune(text[size:])) == unicode.ReplacementChar:
			return string(text[:size])
		default:
			text = text[2*size:]
		}
	}
}

// escapedRune returns the value of the \uXXXX escape that text begins with, or 0.
func escapedRune(text []byte) rune {
	if len(text) < 6 || text[0] != '\\' || text[1] != 'u' {
		return 0
	}
	n, err := strconv.ParseUint(string(text[2:6]), 16, 16)
	if err != nil {
		return 0
	}
	return rune(n)
}
