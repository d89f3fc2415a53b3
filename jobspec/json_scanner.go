package jobspec

import (
	"bytes"
	"encoding/json/jsontext"
	"errors"
	"io"
	"strconv"

	"github.com/sheaf-run/agent/sheaf"
)

// jsonScanner reads JSON that checkJSONSyntax has accepted, and knows its offset in the file.
type jsonScanner struct {
	*jsontext.Decoder
	src   []byte
	first int // the offset at which it began
}

func newJSONScanner(src []byte, first int) *jsonScanner {
	dec := jsontext.NewDecoder(bytes.NewBuffer(src[first:]), jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))
	return &jsonScanner{dec, src, first}
}

// end returns the offset behind what was read last.
func (s *jsonScanner) end() int { return s.first + int(s.InputOffset()) }

// start returns the offset of what is read next.
func (s *jsonScanner) start() int {
	return len(s.src) - len(bytes.TrimLeft(s.src[s.end():], " \t\r\n,:"))
}

// token reads a bracket or a key, and returns its text.
func (s *jsonScanner) token() string {
	t, _ := s.ReadToken() // the syntax is valid
	return t.String()
}

// value reads a whole value.
func (s *jsonScanner) value() []byte {
	raw, _ := s.ReadValue() // the syntax is valid
	return raw
}

// valueOffset returns the offset of the value for key in the object src, or -1.
func valueOffset(src []byte, key string) int {
	s := newJSONScanner(src, 0)
	for isObject := s.token() == "{"; isObject && s.PeekKind() == '"'; s.value() {
		if s.token() == key {
			return s.start()
		}
	}
	return -1
}

// checkJSONSyntax returns an error with its offset unless src is a single JSON value with limited nesting.
func checkJSONSyntax(src []byte) (p *sheaf.Error, offset int) {
	malformed := func(reason string) *sheaf.Error {
		return sheaf.Invalid.New("malformed JSON: " + reason).WithHint("correct it here or shortly before")
	}
	s := newJSONScanner(src, 0)
	for {
		_, err := s.ReadToken()
		syntax, _ := errors.AsType[*jsontext.SyntacticError](err)
		switch {
		case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
			return malformed("unexpected end of JSON input"), max(0, len(src)-1)
		case err != nil:
			return malformed(syntax.Err.Error()), int(syntax.ByteOffset)
		case s.StackDepth() > maxNesting:
			return sheaf.Invalid.New("brackets are nested too deeply").WithLimit(strconv.Itoa(maxNesting)).
				WithHint("a job needs six levels"), s.end() - 1
		case s.StackDepth() == 0:
			if rest := bytes.TrimLeft(src[s.end():], " \t\r\n"); len(rest) > 0 {
				return malformed("there is other text after the job"), len(src) - len(rest)
			}
			return nil, 0
		}
	}
}
