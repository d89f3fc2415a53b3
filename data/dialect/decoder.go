package dialect

import (
	"bytes"
	"io"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"

	"golang.org/x/text/transform"
)

// NewDecoder converts UTF-16 or UTF-32 to UTF-8. An invalid unit becomes an invalid byte, which is reported with its line
// and column. The decoders of x/text would replace it with U+FFFD.
func NewDecoder(in io.Reader, e Encoding) io.Reader {
	return transform.NewReader(in, decoder{Encoding: e})
}

type decoder struct {
	transform.NopResetter
	Encoding
}

// Transform implements transform.Transformer.
func (d decoder) Transform(dst, src []byte, atEOF bool) (written, read int, err error) {
	for read < len(src) {
		rest, r, size := src[read:], rune(-1), min(d.Width, len(src)-read)
		if len(rest) < utf8.UTFMax && !atEOF {
			return written, read, transform.ErrShortSrc
		}
		if len(dst)-written < utf8.UTFMax {
			return written, read, transform.ErrShortDst
		}
		if size == d.Width {
			r = d.Unit(rest)
		}
		if d.Width == 2 && utf16.IsSurrogate(r) && len(rest) >= 4 {
			if pair := utf16.DecodeRune(r, d.Unit(rest[2:])); pair != unicode.ReplacementChar {
				r, size = pair, 4
			}
		}
		read += size
		if utf8.ValidRune(r) {
			written += utf8.EncodeRune(dst[written:], r)
		} else {
			dst[written] = 0xff
			written++
		}
	}
	return written, read, nil
}

// ToUTF8 decodes a small text file as a list is decoded: PowerShell writes UTF-16, and Windows editors add a byte order mark.
func ToUTF8(data []byte) []byte {
	if encoding := DetectEncoding(data); encoding.Width > 1 {
		data, _, _ = transform.Bytes(decoder{Encoding: encoding}, data) // invalid units become invalid bytes
	}
	return bytes.TrimPrefix(data, []byte(ByteOrderMark))
}
