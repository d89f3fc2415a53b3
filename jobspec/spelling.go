package jobspec

import (
	"bytes"
	"strings"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	"golang.org/x/text/unicode/norm"

	"github.com/sheaf-run/agent/sheaf"
)

// Unicode has several encodings of text that looks the same, and HCL values support only one of them (NFC). File names
// are bytes, so a job must preserve the original encoding. Text that HCL would change is evaluated in NFC, as HCL's
// functions expect, followed by the original bytes in invisible characters.

// spellingMark surrounds the original bytes. It is VARIATION SELECTOR-256, which no script uses.
const spellingMark = "\U000E01EF"

// spellingDigit is the 0 of the sixteen digits that encode the original bytes.
const spellingDigit = '\U000E0100'

// keepSpelling returns s in a form that HCL values do not change. [spelled] reverses it.
func keepSpelling(s string) string {
	if composed(s) == s {
		return s
	}
	var b strings.Builder
	for rest := s; rest != ""; {
		n := norm.NFC.NextBoundaryInString(rest, true)
		if n <= 0 {
			n = len(rest)
		}
		b.WriteString(coded(rest[:n]))
		rest = rest[n:]
	}
	if kept := b.String(); norm.NFC.String(kept) == kept {
		return kept
	}
	return coded(s) // more combining characters on a letter than the library supports
}

// coded returns a piece of text as HCL's functions see it, followed by the original bytes if they differ.
func coded(piece string) string {
	looks := composed(piece)
	if looks == piece {
		return piece
	}
	b := []rune(looks + spellingMark)
	for _, x := range []byte(piece) {
		b = append(b, spellingDigit+rune(x>>4), spellingDigit+rune(x&15))
	}
	return string(b) + spellingMark
}

// composed returns a piece of text as HCL's functions see it.
func composed(piece string) string {
	return norm.NFC.String(strings.ReplaceAll(piece, spellingMark, ""))
}

// spelled returns evaluated text with its original bytes. A piece that a function has changed stays changed.
func spelled(s string) string { return respell(s, true) }

// respell removes the encoded original bytes from s. If restore is set, they replace the text to which they belong.
func respell(s string, restore bool) string {
	if !strings.Contains(s, spellingMark) {
		return s
	}
	var b []byte
	for {
		before, rest, found := strings.Cut(s, spellingMark)
		b = append(b, before...)
		if !found {
			return string(b)
		}
		end := strings.IndexFunc(rest, func(r rune) bool { return r < spellingDigit || r > spellingDigit+15 })
		if end < 0 {
			end = len(rest)
		}
		digits := []rune(rest[:end])
		written := make([]byte, len(digits)/2)
		for i := range written {
			written[i] = byte((digits[2*i]-spellingDigit)<<4 | digits[2*i+1] - spellingDigit)
		}
		s = strings.TrimPrefix(rest[end:], spellingMark)
		if looks := composed(string(written)); restore && strings.HasSuffix(string(b), looks) {
			b = append(b[:len(b)-len(looks)], written...)
		}
	}
}

// respelledSource is a source in which strings keep their original encoding during evaluation.
type respelledSource struct {
	written []byte
	changes []respelling
}

// respelling records that length bytes at start of the evaluated text replace written bytes of the source.
type respelling struct{ start, length, written int }

// respellSource prepares a source for evaluation. It does not change labels, because they are names.
func respellSource(name string, src []byte) ([]byte, respelledSource) {
	r := respelledSource{written: src}
	if text := string(src); keepSpelling(text) == text && !strings.Contains(text, `\u`) && !strings.Contains(text, `\U`) {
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
		kept := keepSpelling(text)
		if kept == text || diags.HasErrors() {
			continue
		}
		if t.Type == hclsyntax.TokenQuotedLit {
			kept = escape(kept)
		} else {
			kept = strings.NewReplacer("${", "$${", "%{", "%%{").Replace(kept)
		}
		out = append(out, src[done:t.Range.Start.Byte]...)
		r.changes = append(r.changes, respelling{start: len(out), length: len(kept), written: len(t.Bytes)})
		out = append(out, kept...)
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
func (r respelledSource) offset(at int) int {
	shift := 0
	for _, c := range r.changes {
		if at < c.start+c.length {
			if at > c.start {
				at = c.start + min(at-c.start, c.written)
			}
			break
		}
		shift += c.written - c.length
	}
	return at + shift
}

// warnSpellings warns if a word occurs in two encodings that look the same: file names are bytes, so they refer to
// different files.
func (d *decoder) warnSpellings(src Source) {
	if norm.NFC.IsNormal(src.Data) {
		return
	}
	offset := 0
	for line := range bytes.Lines(src.Data) {
		for _, word := range bytes.FieldsFunc(line, func(r rune) bool { return r < 0x80 && !isLetter(r) }) {
			if !norm.NFC.IsNormal(word) && bytes.Contains(src.Data, norm.NFC.Bytes(word)) {
				at := offset + bytes.Index(line, word)
				d.warnings = append(d.warnings, pointAt(src.Name, src.Data, at, at+len(word), &sheaf.Error{
					Msg:  quoted(string(word)) + " is written in two encodings that look the same",
					Hint: "copy one over the other: they name different files"}))
				return
			}
		}
		offset += len(line)
	}
}

func isLetter(r rune) bool { return r|0x20 >= 'a' && r|0x20 <= 'z' }
