package workerproc

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/sheaf-run/agent/internal/jsontext"
)

// maxLine bounds a line from a worker in bytes. Results belong in files and logs, so a reply is short.
const maxLine = 64 << 10

// Field is a member of a JSON object.
type Field struct{ Name, Value string }

// Request gives a partition to a worker.
type Request struct {
	ID                   string
	Items                []string
	Row                  []Field
	Rows                 [][]Field // replaces Row if a partition may have several
	Out                  string
	Env, Inputs, Outputs []Field
}

// AddEnv adds those variables, as NAME=value, that are wanted.
func (r *Request) AddEnv(env []string, wanted func(string) bool) {
	for _, v := range env {
		if wanted(v) {
			name, value, _ := strings.Cut(v, "=")
			r.Env = append(r.Env, Field{name, value})
		}
	}
}

// AppendLine appends the request as a line of JSON.
func (r *Request) AppendLine(b []byte) []byte {
	b = appendString(append(b, `{"id":`...), r.ID)
	b = appendList(append(b, `,"items":`...), "[]", r.Items, appendString)
	if r.Rows != nil {
		b = appendList(append(b, `,"rows":`...), "[]", r.Rows, appendObject)
	} else {
		b = appendObject(append(b, `,"row":`...), r.Row)
	}
	b = appendString(append(b, `,"out":`...), r.Out)
	b = appendObject(append(b, `,"env":`...), r.Env)
	b = appendObject(append(b, `,"inputs":`...), r.Inputs)
	b = appendObject(append(b, `,"outputs":`...), r.Outputs)
	return append(b, "}\n"...)
}

func appendObject(b []byte, fields []Field) []byte {
	return appendList(b, "{}", fields, func(b []byte, f Field) []byte {
		return appendString(append(appendString(b, f.Name), ':'), f.Value)
	})
}

func appendList[T any](b []byte, brackets string, list []T, appendElement func([]byte, T) []byte) []byte {
	b = append(b, brackets[0])
	for i, x := range list {
		if i > 0 {
			b = append(b, ',')
		}
		b = appendElement(b, x)
	}
	return append(b, brackets[1])
}

// appendString appends a JSON string. A byte that is not UTF-8 becomes a lone surrogate, as in Python's names of files (PEP 383).
func appendString(b []byte, s string) []byte {
	b = append(b, '"')
	for len(s) > 0 {
		r, n := utf8.DecodeRuneInString(s)
		if r == utf8.RuneError && n == 1 {
			b = fmt.Appendf(b, `\udc%02x`, s[0])
		} else {
			b = jsontext.Append(b, s[:n])
		}
		s = s[n:]
	}
	return append(b, '"')
}

// Reply is the outcome of a partition.
type Reply struct {
	ExitCode int32
	Error    string
}

// ProtocolError is a line that a worker must not send.
type ProtocolError struct {
	Line   []byte
	Reason string
}

func (e *ProtocolError) Error() string {
	return fmt.Sprintf("the worker wrote %.80q to $SHEAF_WORKER_OUT: %s", bytes.TrimSpace(e.Line), e.Reason)
}

func protocolErrorf(line []byte, format string, args ...any) error {
	return &ProtocolError{Line: bytes.Clone(line), Reason: fmt.Sprintf(format, args...)}
}

// parseReady checks a worker's first line.
func parseReady(line []byte) error {
	var m struct{ Ready int }
	if json.Unmarshal(line, &m) != nil || m.Ready != 1 {
		return protocolErrorf(line, `its first line must be {"ready":1}`)
	}
	return nil
}

// parseReply parses the reply to a request.
func parseReply(line []byte, id string) (Reply, error) {
	var m struct {
		ID       string
		ExitCode *uint8 `json:"exit_code"`
		Error    string
	}
	err := json.Unmarshal(line, &m)
	hasOutcome := m.ExitCode != nil || m.Error != ""
	switch {
	case err != nil || !hasOutcome:
		return Reply{}, protocolErrorf(line, `a reply must be like {"id":%q,"exit_code":0}, with a code from 0 to 255`, id)
	case m.ID != id:
		return Reply{}, protocolErrorf(line, "the id of the request is %q", id)
	case m.Error != "" && (m.ExitCode == nil || *m.ExitCode == 0):
		return Reply{ExitCode: 1, Error: m.Error}, nil
	}
	return Reply{ExitCode: int32(*m.ExitCode), Error: m.Error}, nil
}

// lineBuffer assembles lines.
type lineBuffer struct{ data []byte }

// next removes the first line that is not blank. It returns nil if there is no complete one yet.
func (l *lineBuffer) next() ([]byte, error) {
	for {
		line, rest, found := bytes.Cut(l.data, []byte("\n"))
		switch {
		case len(line) > maxLine:
			return nil, protocolErrorf(line, "a line may have at most %d KiB", maxLine>>10)
		case !found:
			return nil, nil
		}
		l.data = rest
		if len(bytes.TrimSpace(line)) > 0 {
			return line, nil
		}
	}
}

// checkEmpty returns an error if the worker has sent more than it was asked for.
func (l *lineBuffer) checkEmpty() error {
	if len(bytes.TrimSpace(l.data)) > 0 {
		return protocolErrorf(l.data, "it had no request")
	}
	l.data = nil
	return nil
}
