package jobspec

import (
	"bytes"
	"strings"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	"golang.org/x/text/unicode/norm"

	"github.com/sheaf-run/agent/sheaf"
)

// Unicode has several encodings of text that looks the same, and HCL values support only one of them (NFC). File names are bytes,
// so a job must preserve the original encoding. Text that HCL would change is evaluated in NFC, as HCL's functions expect,
// followed by the original bytes in invisible characters.

// encodingMark surrounds the original bytes. It is VARIATION SELECTOR-256, which no script uses.
const encodingMark = "\U000E01EF"

// encodingDigit is the 0 of the sixteen digits that encode the original bytes.
const encodingDigit = '\U000E0100'

// encodeNonNFC returns s in a form that HCL values do not change. [decodeNonNFC] reverses it.
func encodeNonNFC(s string) string {
	if toNFC(s) == s {
		return s
	}
	var b strings.Builder
	for rest := s; rest != ""; {
		n := norm.NFC.NextBoundaryInString(rest, true)
		if n <= 0 {
			n = len(rest)
		}
		b.WriteString(encodeSegment(rest[:n]))
		rest = rest[n:]
	}
	if encoded := b.String(); norm.NFC.String(encoded) == encoded {
		return encoded
	}
	return encodeSegment(s) // more combining characters on a letter than the library supports
}

// encodeSegment returns a segment as HCL's functions see it, followed by the original bytes if they differ.
func encodeSegment(segment string) string {
	normalized := toNFC(segment)
	if normalized == segment {
		return segment
	}
	b := []rune(normalized + encodingMark)
	for _, x := range []byte(segment) {
		b = append(b, encodingDigit+rune(x>>4), encodingDigit+rune(x&15))
	}
	return string(b) + encodingMark
}

// toNFC returns a segment as HCL's functions see it.
func toNFC(segment string) string {
	return norm.NFC.String(strings.ReplaceAll(segment, encodingMark, ""))
}

// decodeNonNFC returns evaluated text with its original bytes. A segment that a function has changed stays changed.
func decodeNonNFC(s string) string { return stripEncoding(s, true) }

// stripEncoding removes the encoded original bytes from s. If restore is set, they replace the text to which they belong.
func stripEncoding(s string, restore bool) string {
	if !strings.Contains(s, encodingMark) {
		return s
	}
	var b []byte
	for {
		before, rest, found := strings.Cut(s, encodingMark)
		b = append(b, before...)
		if !found {
			return string(b)
		}
		end := strings.IndexFunc(rest, func(r rune) bool { return r < encodingDigit || r > encodingDigit+15 })
		if end < 0 {
			end = len(rest)
		}
		digits := []rune(rest[:end])
		original := make([]byte, len(digits)/2)
		for i := range original {
			original[i] = byte((digits[2*i]-encodingDigit)<<4 | digits[2*i+1] - encodingDigit)
		}
		s = strings.TrimPrefix(rest[end:], encodingMark)
		if normalized := toNFC(string(original)); restore && strings.HasSuffix(string(b), normalized) {
			b = append(b[:len(b)-len(normalized)], original...)
		}
	}
}

// encodedSource is a source in which strings keep their original encoding during evaluation.
type encodedSource struct {
	original []byte
	changes  []replacement
}

// replacement records that length bytes at start of the evaluated text replace originalLength bytes of the source.
type replacement struct{ start, length, originalLength int }

// encodeSource prepares a source for evaluation. It does not change labels, because they are names.
func encodeSource(name string, src []byte) ([]byte, encodedSource) {
	r := encodedSource{original: src}
	if text := string(src); encodeNonNFC(text) == text && !strings.Contains(text, `\u`) && !strings.Contains(text, `\U`) {
		return src, r
	}
	tokens, _ := hclsyntax.LexConfig(src, name, hcl.InitialPos)
	var out []byte
	done := 0
	for i, t := range tokens {
		if t.Type != hclsyntax.TokenQuotedLit && t.Type != hclsyntax.TokenStringLit || isLabel(tokens, i) {
			continue
		}
		text, diags := hclsyntax.ParseStringLiteralToken(t)
		encoded := encodeNonNFC(text)
		if encoded == text || diags.HasErrors() {
			continue
		}
		if t.Type == hclsyntax.TokenQuotedLit {
			encoded = escape(encoded)
		} else {
			encoded = strings.NewReplacer("${", "$${", "%{", "%%{").Replace(encoded)
		}
		out = append(out, src[done:t.Range.Start.Byte]...)
		r.changes = append(r.changes, replacement{start: len(out), length: len(encoded), originalLength: len(t.Bytes)})
		out = append(out, encoded...)
		done = t.Range.End.Byte
	}
	return append(out, src[done:]...), r
}

// isLabel reports whether token i is text of a block's label. A label with a $ has several tokens.
func isLabel(tokens hclsyntax.Tokens, i int) bool {
	for i > 0 && tokens[i-1].Type == hclsyntax.TokenQuotedLit {
		i--
	}
	return i > 1 && tokens[i-1].Type == hclsyntax.TokenOQuote &&
		(tokens[i-2].Type == hclsyntax.TokenIdent || tokens[i-2].Type == hclsyntax.TokenCQuote)
}

// offset converts a byte offset of the evaluated text to one of the original text.
func (r encodedSource) offset(offset int) int {
	shift := 0
	for _, c := range r.changes {
		if offset < c.start+c.length {
			if offset > c.start {
				offset = c.start + min(offset-c.start, c.originalLength)
			}
			break
		}
		shift += c.originalLength - c.length
	}
	return offset + shift
}

// warnMixedNormalization warns if a word occurs in two encodings that look the same: file names are bytes, so they refer to
// different files.
func (d *decoder) warnMixedNormalization(src Source) {
	if norm.NFC.IsNormal(src.Data) {
		return
	}
	offset := 0
	for line := range bytes.Lines(src.Data) {
		for _, word := range bytes.FieldsFunc(line, func(r rune) bool { return r < 0x80 && !isLetter(r) }) {
			if !norm.NFC.IsNormal(word) && bytes.Contains(src.Data, norm.NFC.Bytes(word)) {
				offset := offset + bytes.Index(line, word)
				d.warnings = append(d.warnings, diagnosticAt(src.Name, src.Data, offset, offset+len(word), &sheaf.Error{
					Msg:  quoted(string(word)) + " is written in two encodings that look the same",
					Hint: "copy one over the other: they name different files"}))
				return
			}
		}
		offset += len(line)
	}
}

func isLetter(r rune) bool { return r|0x20 >= 'a' && r|0x20 <= 'z' }
