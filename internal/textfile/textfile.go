// Package textfile decodes the text files that users save. PowerShell writes UTF-16, and Windows editors add a byte order mark. Text
// without a mark is taken to be UTF-8, and passes unchanged. Files that Sheaf cuts or appends to do not go through this package.
package textfile

import (
	"bytes"
	"io"
	"slices"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// NewReader returns the text as UTF-8 without a byte order mark. Invalid text stays invalid, so that its parser reports the position.
func NewReader(in io.Reader) io.Reader { return transform.NewReader(in, newDecoder()) }

// Decode is like [NewReader] for a whole file.
func Decode(data []byte) []byte {
	text, _, _ := transform.Bytes(newDecoder(), data) // the decoder has no errors
	return text
}

// decoder turns the U+FFFD that the library writes for an invalid unit of UTF-16 into invalid bytes.
type decoder struct {
	transform.Transformer
	firstByte []byte
}

func newDecoder() *decoder { return &decoder{Transformer: unicode.BOMOverride(transform.Nop)} }

// Transform implements [transform.Transformer].
func (d *decoder) Transform(dst, src []byte, atEOF bool) (written, read int, err error) {
	if d.firstByte == nil && len(src) > 0 {
		d.firstByte = []byte{src[0]}
	}
	written, read, err = d.Transformer.Transform(dst, src, atEOF)
	if isUTF16 := written > 0 && d.firstByte[0] >= 0xfe; !isUTF16 {
		return written, read, err
	}
	genuine := 0
	for unit := range slices.Chunk(src[:read], 2) {
		if d.firstByte[0] == 0xff && string(unit) == "\xfd\xff" || d.firstByte[0] == 0xfe && string(unit) == "\xff\xfd" {
			genuine++
		}
	}
	if replacement := []byte("\ufffd"); bytes.Count(dst[:written], replacement) > genuine {
		copy(dst, bytes.ReplaceAll(dst[:written], replacement, []byte("\xff\xff\xff")))
	}
	return written, read, err
}
