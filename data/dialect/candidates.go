package dialect

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"

	"github.com/sheaf-run/agent/sheaf"
)

// candidates scans a text with one separator and each kind of quoting. A kind gets its scanner only at the first block where it
// can differ from the others, so a text without quotes and backslashes is scanned once.
type candidates struct {
	all                 []*Scanner // the first has the default quoting, or the one that is set
	fixed               bool       // the quoting is set
	quotes, backslashes bool       // the text contained one so far
}

func newCandidates(separator, lineEnd byte, quotes string) *candidates {
	d := Dialect{Separator: separator, LineEnd: lineEnd, Quotes: cmp.Or(quotes, sheaf.QuotesDouble)}
	return &candidates{all: []*Scanner{NewScanner(d)}, fixed: quotes != ""}
}

// fork adds a scanner that continues from the state of s.
func (r *candidates) fork(s *Scanner, quotes string, padded bool) {
	c := *s
	c.setDialect(Dialect{Separator: s.Separator, LineEnd: s.LineEnd, Quotes: quotes, Padded: padded})
	r.all = append(r.all, &c)
}

// Write reads the next block.
func (r *candidates) Write(b []byte) (int, error) {
	if first := r.all[0]; !r.quotes && bytes.IndexByte(b, '"') >= 0 {
		r.quotes = true
		if first.Separator != '\t' {
			for _, s := range r.all {
				r.fork(s, s.Quotes, true)
			}
		} else if !r.fixed { // cut, awk and databases separate by tabs, and do not quote
			r.fork(first, sheaf.QuotesNone, false)
		}
	}
	if !r.fixed && !r.backslashes && bytes.IndexByte(b, '\\') >= 0 {
		r.backslashes = true
		for _, s := range r.all {
			if s.Quotes == sheaf.QuotesDouble {
				r.forkBackslashes(s)
			}
		}
	}
	for _, s := range r.all {
		for rest := b; len(rest) > 0; {
			n, _ := s.Scan(rest)
			rest = rest[n:]
		}
	}
	return len(b), nil
}

func (r *candidates) forkBackslashes(s *Scanner) {
	for _, quotes := range []string{sheaf.QuotesBackslash, sheaf.QuotesEscape} {
		r.fork(s, quotes, s.Padded)
		if s.doubled { // which it would not have accepted
			r.all[len(r.all)-1].Malformed.add(s.Line)
		}
	}
}

func (r *candidates) close() {
	for _, s := range r.all {
		s.Close()
	}
}

// preference orders kinds of quoting that fit equally well.
var preference = []string{sheaf.QuotesDouble, sheaf.QuotesBackslash, sheaf.QuotesNone, sheaf.QuotesEscape}

// best returns the candidate that fits best. If all are malformed, it is the first.
func (r *candidates) best() *Scanner {
	best := slices.MinFunc(r.all, func(a, b *Scanner) int {
		return cmp.Or(
			cmp.Compare(a.Malformed.Count, b.Malformed.Count), cmp.Compare(a.ragged, b.ragged), cmp.Compare(a.bare.Count, b.bare.Count),
			cmp.Compare(slices.Index(preference, a.Quotes), slices.Index(preference, b.Quotes)),
		)
	})
	if best.Malformed.Count > 0 {
		return r.all[0]
	}
	// If every line is a whole row, quotes that join lines are far more likely to be text.
	raw := r.find(sheaf.QuotesNone, false)
	if raw == nil || raw.ragged > 0 || raw.columns < 2 || raw.records <= best.records || best.provesQuoting() {
		return best
	}
	if best.crlf > 0 && raw.crlf == best.crlf { // Python and Excel end rows with CRLF, and lines within values with LF
		return best
	}
	return raw
}

// provesQuoting reports whether the writer of the text evidently quotes values: it quoted a name, or doubled a quote.
func (s *Scanner) provesQuoting() bool { return s.doubled || s.quoted.Line == 1 }

func (r *candidates) find(quotes string, padded bool) *Scanner {
	if i := slices.IndexFunc(r.all, func(s *Scanner) bool { return s.Quotes == quotes && s.Padded == padded }); i >= 0 {
		return r.all[i]
	}
	return nil
}

// ambiguities returns the warnings about a candidate.
func (r *candidates) ambiguities(best *Scanner) (list []Ambiguity) {
	if best.Malformed.Count > 0 {
		return []Ambiguity{{Ends: true, Text: fmt.Sprintf("text follows the quoted value that begins in line %d, "+
			"so records may be cut within values\n"+
			"correct its quotes; or if quotes are text in this file, %s", best.Malformed.Line, settingHint("quotes", sheaf.QuotesNone))}}
	}
	if best.foreignLineEnds.Count > 0 {
		list = append(list,
			Ambiguity{Values: true, Text: fmt.Sprintf("line %d has an unquoted carriage return or newline, which is read as text\n"+
				"if it ends a row, save the file with one kind of line end", best.foreignLineEnds.Line)})
	}
	if best.columns == 1 && best.ragged == 0 && best.bare.Count > 0 {
		list = append(list, Ambiguity{Ends: true, Text: fmt.Sprintf("no separator was found, so the quote in line %d is read as text\n"+
			"if it begins a value, set separator (-separator)", best.bare.Line)})
	}
	for _, quotes := range preference {
		other := r.find(quotes, best.Padded)
		if other == nil || other == best || other.Malformed.Count > 0 && best.ragged == 0 {
			continue
		}
		if description := describeDifference(best, other); description != "" {
			return append(list,
				Ambiguity{Values: true, Ends: best.endSum != other.endSum, Text: description + ", " + settingHint("quotes", quotes)})
		}
	}
	return list
}

// describeDifference describes how best differs from another plausible candidate, up to the remedy. It returns "" if there is no ambiguity.
func describeDifference(best, other *Scanner) string {
	fits := other.Malformed.Count == 0 && other.ragged <= best.ragged
	switch {
	case best.Quotes == sheaf.QuotesNone:
		if other.multiline.Count > 0 && (fits || best.ragged > 0) {
			return fmt.Sprintf("the quote in line %d is read as text\nif it begins a value of several lines", other.multiline.Line)
		}
		if fits && other.escapes.Count > 0 && other.bare.Count == 0 {
			return fmt.Sprintf("a backslash in line %d is read as text\nif it is an escape", other.escapes.Line)
		}
	case other.Quotes == sheaf.QuotesNone && fits && best.quoted.Count > 0 && (!best.provesQuoting() || best.multiline.Count > 0):
		return fmt.Sprintf("the quotes around a value in line %d are removed\nif they are text", best.quoted.Line)
	case best.escapes.Count > other.escapes.Count && (fits || other.Malformed.Count == 0 && other.Quotes == sheaf.QuotesDouble):
		return fmt.Sprintf("a backslash in line %d is read as an escape\nif it is text", best.escapes.Line)
	case best.Quotes == sheaf.QuotesBackslash && other.escapes.Count > best.escapes.Count && fits:
		return "backslashes outside quotes are read as text\nif they are escapes"
	}
	return ""
}

// settingHint names an argument of the split with its flag.
func settingHint(name, value string) string {
	flag := value
	if len(value) == 1 {
		flag = "'" + value + "'"
	}
	if value == "\t" {
		flag = "tab"
	}
	return fmt.Sprintf("set %s = %q (-%s %s)", name, value, name, flag)
}
