package jobspec

import (
	"bytes"
	"encoding/json"
	"errors"
	"strconv"

	"github.com/sheaf-run/agent/sheaf"
)

// jsonScanner scans valid JSON.
type jsonScanner struct {
	src []byte
	pos int
}

func (s *jsonScanner) skipSpace() {
	for s.pos < len(s.src) && bytes.IndexByte([]byte(" \t\r\n"), s.src[s.pos]) >= 0 {
		s.pos++
	}
}

// skipValue skips one value.
func (s *jsonScanner) skipValue() {
	depth := 0
	for {
		switch s.src[s.pos] {
		case '"':
			s.skipString()
		case '{', '[':
			depth++
			s.pos++
		case '}', ']':
			depth--
			s.pos++
		case ' ', '\t', '\r', '\n', ',', ':':
			s.pos++
		default: // a number, true, false or null
			for s.pos < len(s.src) && bytes.IndexByte([]byte(" \t\r\n,:]}"), s.src[s.pos]) < 0 {
				s.pos++
			}
		}
		if depth == 0 {
			return
		}
	}
}

// skipString skips a string.
func (s *jsonScanner) skipString() {
	for s.pos++; s.src[s.pos] != '"'; s.pos++ {
		if s.src[s.pos] == '\\' {
			s.pos++
		}
	}
	s.pos++
}

// valueOffset returns the offset of the value for key in the object src, or -1.
func valueOffset(src []byte, key string) int {
	s := jsonScanner{src: src}
	s.skipSpace()
	s.pos++
	for s.skipSpace(); s.src[s.pos] != '}'; s.skipSpace() {
		if s.src[s.pos] == ',' {
			s.pos++
			continue
		}
		start := s.pos
		s.skipValue()
		found := string(s.src[start:s.pos]) == strconv.Quote(key)
		s.skipSpace()
		s.pos++ // the colon
		s.skipSpace()
		if found {
			return s.pos
		}
		s.skipValue()
	}
	return -1
}

// checkJSONSyntax returns an error with its offset unless src is a single JSON object with limited nesting.
func checkJSONSyntax(src []byte) (p *sheaf.Error, offset int) {
	depth, inString := 0, false
	for i := 0; i < len(src); i++ {
		switch ch := src[i]; {
		case inString && ch == '\\':
			i++
		case ch == '"':
			inString = !inString
		case inString:
		case ch == '{' || ch == '[':
			depth++
			if depth > maxNesting {
				return sheaf.Invalid.New("brackets are nested too deeply").WithLimit(strconv.Itoa(maxNesting)).
					WithHint("a job needs six levels"), i
			}
		case ch == '}' || ch == ']':
			depth--
		}
	}
	var raw json.RawMessage
	err := json.Unmarshal(src, &raw)
	if err == nil {
		return nil, 0
	}
	var syntax *json.SyntaxError
	if errors.As(err, &syntax) {
		offset = max(0, int(syntax.Offset)-1)
	}
	return sheaf.Invalid.New("malformed JSON: " + err.Error()).WithHint("correct it here or shortly before"), offset
}
