package sheaf

import (
	"bytes"
	"math"
	"unicode/utf8"
)

// lineScanner reads the typical lines of a manifest, some eight times as fast as encoding/json: those of [File.AppendJSON] with
// names that need no escapes. On anything else it fails, and the caller falls back to encoding/json.
type lineScanner struct {
	rest   []byte
	failed bool
}

// scanFile reports false if the line has another form, or is invalid.
func scanFile(line []byte) (File, bool) {
	s := lineScanner{rest: line}
	var f File
	f.Output = string(s.quotedString(`{"output":`))
	f.Path = string(s.quotedString(`,"path":`))
	f.Size = s.number(`,"size":`, math.MaxInt64)
	f.SHA256 = string(s.quotedString(`,"sha256":`))
	f.Mode = uint32(s.number(`,"mode":`, math.MaxUint32))
	if s.skip(`,"modified":`) && f.Modified.UnmarshalText(s.quotedString("")) != nil {
		return File{}, false
	}
	if s.skip(`,"parts":[`) {
		for more := true; more && !s.failed; more = s.skip(",") {
			f.Parts = append(f.Parts, s.part())
		}
		s.expect("]")
	}
	s.expect("}")
	s.skip("\n")
	return f, !s.failed && len(s.rest) == 0
}

func (s *lineScanner) part() (p Part) {
	p.Partition = int(s.number(`{"partition":`, math.MaxInt))
	p.Attempt = uint32(s.number(`,"attempt":`, math.MaxUint32))
	if s.skip(`,"node":`) {
		p.Node = NodeID(s.quotedString(""))
	}
	if s.skip(`,"path":`) {
		p.Path = string(s.quotedString(""))
	}
	p.Size = s.number(`,"size":`, math.MaxInt64)
	p.SHA256 = string(s.quotedString(`,"sha256":`))
	s.expect("}")
	return p
}

// skip consumes a string if it comes next.
func (s *lineScanner) skip(next string) bool {
	if len(s.rest) < len(next) || string(s.rest[:len(next)]) != next {
		return false
	}
	s.rest = s.rest[len(next):]
	return true
}

func (s *lineScanner) expect(next string) { s.failed = !s.skip(next) || s.failed }

// quotedString reads a key and a string without escapes.
func (s *lineScanner) quotedString(key string) []byte {
	s.expect(key)
	s.expect(`"`)
	value, rest, closed := bytes.Cut(s.rest, []byte{'"'})
	plain := closed && utf8.Valid(value)
	for _, c := range value {
		plain = plain && c >= ' ' && c != '\\'
	}
	s.rest, s.failed = rest, s.failed || !plain
	return value
}

// number reads a key and an integer from 0 to limit.
func (s *lineScanner) number(key string, limit int64) (n int64) {
	const safeDigits = 18 // cannot overflow
	s.expect(key)
	digits := 0
	for ; digits < min(len(s.rest), safeDigits) && '0' <= s.rest[digits] && s.rest[digits] <= '9'; digits++ {
		n = 10*n + int64(s.rest[digits]-'0')
	}
	s.failed = s.failed || digits == 0 || digits > 1 && s.rest[0] == '0' || n > limit
	s.rest = s.rest[digits:]
	return n
}
