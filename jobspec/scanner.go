package jobspec

import (
	"bytes"
	"encoding/json"
	"errors"
	"strconv"

	"github.com/sheaf-run/agent/sheaf"
)

// scanner scans valid JSON.
type scanner struct {
	src []byte
	at  int
}

func (s *scanner) space() {
	for s.at < len(s.src) && bytes.IndexByte([]byte(" \t\r\n"), s.src[s.at]) >= 0 {
		s.at++
	}
}

// skip skips one value.
func (s *scanner) skip() {
	depth := 0
	for {
		switch s.src[s.at] {
		case '"':
			s.text()
		case '{', '[':
			depth++
			s.at++
		case '}', ']':
			depth--
			s.at++
		case ' ', '\t', '\r', '\n', ',', ':':
			s.at++
		default: // a number, true, false or null
			for s.at < len(s.src) && bytes.IndexByte([]byte(" \t\r\n,:]}"), s.src[s.at]) < 0 {
				s.at++
			}
		}
		if depth == 0 {
			return
		}
	}
}

// text skips a string.
func (s *scanner) text() {
	for s.at++; s.src[s.at] != '"'; s.at++ {
		if s.src[s.at] == '\\' {
			s.at++
		}
	}
	s.at++
}

// valueAt returns the offset of the value for key in the object src, or -1.
func valueAt(src []byte, key string) int {
	s := scanner{src: src}
	s.space()
	s.at++
	for s.space(); s.src[s.at] != '}'; s.space() {
		if s.src[s.at] == ',' {
			s.at++
			continue
		}
		start := s.at
		s.skip()
		found := string(s.src[start:s.at]) == strconv.Quote(key)
		s.space()
		s.at++ // the colon
		s.space()
		if found {
			return s.at
		}
		s.skip()
	}
	return -1
}

// measureJSON returns an error with its offset unless src is a single JSON object with limited nesting.
func measureJSON(src []byte) (p *sheaf.Error, at int) {
	depth, inText := 0, false
	for i := 0; i < len(src); i++ {
		switch ch := src[i]; {
		case inText && ch == '\\':
			i++
		case ch == '"':
			inText = !inText
		case inText:
		case ch == '{' || ch == '[':
			if depth++; depth > maxNesting {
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
		at = max(0, int(syntax.Offset)-1)
	}
	return sheaf.Invalid.New("malformed JSON: " + err.Error()).WithHint("correct it here or shortly before"), at
}
