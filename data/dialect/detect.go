package dialect

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
)

const (
	// sampleSize is how many bytes decide the separator and the line end: ten rows of the longest kind.
	sampleSize = 256 << 10
	// separators are the ones that are detected, in the order of preference.
	separators = ",;\t|"
)

// Detect returns the dialect of a table in UTF-8 or another superset of ASCII. The beginning decides the separator and the
// line end. The whole text decides the quoting, because the first quote may come anywhere.
func Detect(name string, in io.Reader, settings Settings) (Result, error) {
	var sample bytes.Buffer
	_, err := io.CopyN(&sample, in, sampleSize)
	complete := errors.Is(err, io.EOF)
	if err != nil && !complete {
		return Result{}, err
	}
	r, result := sniff(name, sample.Bytes(), complete, settings)
	if !complete {
		if _, err := io.Copy(r, in); err != nil {
			return Result{}, err
		}
		r.close()
	}
	return r.complete(result), nil
}

// DetectPrefix is [Detect] for a prefix of a text. complete is set if the prefix is the whole text.
func DetectPrefix(name string, text []byte, complete bool) Result {
	r, result := sniff(name, text, complete, Settings{})
	return r.complete(result)
}

func (r *candidates) complete(result Result) Result {
	best := r.best()
	result.Dialect, result.Ambiguities = best.Dialect, append(result.Ambiguities, r.ambiguities(best)...)
	return result
}

// sniff detects the separator and line end of a sample, and returns the candidates for its quoting.
func sniff(name string, sample []byte, complete bool, settings Settings) (*candidates, Result) {
	text := bytes.TrimPrefix(sample, []byte(ByteOrderMark))
	declared, text := cutSeparatorLine(text)
	result := Result{Preamble: len(sample) - len(text)}
	if isTSV(name) {
		declared = cmp.Or(declared, "\t")
	}
	choices := cmp.Or(settings.Separator, declared, separators)
	read := func(separator, lineEnd byte) *candidates {
		r := newCandidates(separator, lineEnd, settings.Quotes)
		if bytes.Contains(sample[:result.Preamble], []byte("=")) {
			r.all[0].Line++
		}
		_, _ = r.Write(text)
		if complete { // never fails
			r.close()
		}
		return r
	}
	lineEnd := byte('\n')
	if hasLoneReturn(text) && slices.ContainsFunc([]byte(choices), func(separator byte) bool {
		return slices.ContainsFunc(read(separator, '\r').all, func(s *Scanner) bool { // any newlines are within values
			return s.foreignLineEnds.Count == 0 && s.records > 0 && (s.Malformed.Count == 0 || LineEnd(text) == '\r') &&
				s.Line > 1+s.multiline.Count
		})
	}) {
		lineEnd = '\r'
	}
	var all []*candidates
	for i, separator := range []byte(choices) {
		if i == 0 || bytes.IndexByte(text, separator) >= 0 {
			all = append(all, read(separator, lineEnd))
		}
	}
	if len(choices) == 1 {
		if isTSV(name) && settings.Separator == "" && bytes.IndexByte(text, '\t') < 0 {
			for _, separator := range []byte(",;") {
				if other := read(separator, lineEnd).best(); other.minColumns > 1 && other.ragged == 0 {
					result.Ambiguities = append(result.Ambiguities, separatorAmbiguity(all[0].best(), other))
				}
			}
		}
		return all[0], result
	}
	prose := commasAreText(text)
	chosen := slices.MinFunc(all, func(a, b *candidates) int { return compareSeparators(a.best(), b.best(), prose) })
	best := chosen.best()
	if best.width() < 2 && best.flaws() > 0 || best.Malformed.Count > 0 { // R separates quoted values by spaces
		r := read(' ', lineEnd)
		if s := r.best(); s.flaws() == 0 && s.width() > 1 && (best.Malformed.Count > 0 || s.multiline.Count > 0) {
			return r, result
		}
	}
	for _, r := range all {
		if other := r.best(); r != chosen && other.minColumns > 1 &&
			(other.flaws() <= best.flaws() || other.Malformed.Count == 0 && best.quoted.Count == 0) {
			result.Ambiguities = append(result.Ambiguities, separatorAmbiguity(best, other))
		}
	}
	return chosen, result
}

func separatorAmbiguity(best, other *Scanner) Ambiguity {
	return Ambiguity{Values: true, Ends: other.endSum != best.endSum, Text: fmt.Sprintf(
		"%q is read as the separator, but every row has %q\nif that is the separator, %s",
		string(best.Separator), string(other.Separator), settingHint("separator", string(other.Separator)))}
}

// HasSeparatorLine reports whether a text begins with the line "sep=;" of Excel.
func HasSeparatorLine(text []byte) bool {
	separator, _ := cutSeparatorLine(bytes.TrimPrefix(text, []byte(ByteOrderMark)))
	return separator != ""
}

// cutSeparatorLine removes the line "sep=;" from the beginning of a text.
func cutSeparatorLine(text []byte) (separator string, rest []byte) {
	rest, ok := bytes.CutPrefix(text, []byte("sep="))
	if !ok || len(rest) < 2 || rest[0] == '\r' || rest[0] == '\n' || rest[1] != '\r' && rest[1] != '\n' {
		return "", text
	}
	return string(rest[:1]), bytes.TrimPrefix(bytes.TrimPrefix(rest[1:], []byte("\r")), []byte("\n"))
}

// hasLoneReturn reports whether a text has a carriage return that no newline follows.
func hasLoneReturn(text []byte) bool {
	return bytes.Count(text, []byte("\r")) > bytes.Count(text, []byte("\r\n"))
}

// width returns the number of values in the first record, as far as it was read.
func (s *Scanner) width() int {
	if s.Separator == '|' && s.ragged > 0 && (s.quoted.Count == 0 || s.minColumns == 1) { // bars in a list of commands or patterns
		return 1
	}
	if s.records == 0 {
		return s.values + 1
	}
	return s.columns
}

// flaws counts the quotes that a writer of this dialect would not have written.
func (s *Scanner) flaws() int64 { return s.Malformed.Count + s.bare.Count + s.textQuotes }

// compareSeparators orders the best candidates of two separators, the better one first.
func compareSeparators(a, b *Scanner, commasAreText bool) int {
	by := func(worse func(*Scanner) bool) int {
		switch x := worse(a); {
		case x == worse(b):
			return 0
		case x:
			return 1
		}
		return -1
	}
	if a.width() < 2 && b.width() < 2 { // a title, or one column
		return by(func(s *Scanner) bool { return s.flaws() > min(a.flaws(), b.flaws()) })
	}
	return cmp.Or(
		by(func(s *Scanner) bool { return s.width() < 2 }),
		by(func(s *Scanner) bool { return s.Malformed.Count > 0 }),
		by(func(s *Scanner) bool { return s.ragged > 0 }),
		by(func(s *Scanner) bool { return s.minColumns < 2 }),
		cmp.Compare(a.flaws(), b.flaws()),
		by(func(s *Scanner) bool { return s.Separator == '|' }),
		by(func(s *Scanner) bool { return s.Separator == ',' && commasAreText }),
		cmp.Compare(b.width(), a.width()),
	)
}

// commasAreText reports whether each comma in a text could be a decimal comma or punctuation.
func commasAreText(text []byte) bool {
	digit := func(i int) bool { return i >= 0 && '0' <= text[i] && text[i] <= '9' }
	for i := range len(text) - 1 {
		if text[i] == ',' && text[i+1] != ' ' && (!digit(i-1) || !digit(i+1)) {
			return false
		}
	}
	return true
}
