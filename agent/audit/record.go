package audit

import (
	"encoding/json"
	"fmt"
	"strings"
	"time"
	"unicode"
	"unicode/utf16"

	"github.com/sheaf-run/agent/sheaf"
)

// Result says how a request ended.
type Result string

// The results.
const (
	Done     Result = "done"
	Rejected Result = "refused" // the caller is missing a permission, or is unknown
	Failed   Result = "failed"  // anything else prevented it: see Status and Code
)

// Record describes a request. Its strings may come from the caller.
type Record struct {
	Time    time.Time `json:"time"`
	Request string    `json:"request"` // ID; every agent on the way uses the same
	Result  Result    `json:"result"`
	Status  int       `json:"status"`         // of HTTP
	Code    string    `json:"code,omitempty"` // of the error

	Token       string `json:"token,omitempty"`       // accessor of the caller's token
	TokenName   string `json:"token_name,omitempty"`  // its name
	Certificate string `json:"certificate,omitempty"` // name in the caller's certificate
	Address     string `json:"address"`               // of the caller

	Region string   `json:"region"`                // that served it
	From   string   `json:"from_region,omitempty"` // region that forwarded it
	Agent  string   `json:"agent"`                 // that served or rejected it
	Via    []string `json:"via,omitempty"`         // agents of its region that forwarded it

	Method    string          `json:"method"`
	Endpoint  string          `json:"endpoint"` // as in the description of the API
	Kind      string          `json:"kind"`     // of the object: run, node, token, setting …
	Object    string          `json:"object"`
	Namespace string          `json:"namespace,omitempty"`
	Change    json.RawMessage `json:"change,omitempty"` // the request's body, if it holds no secrets

	// Omitted is how many requests before this one have no record: too many were rejected, or failed without a token.
	Omitted int `json:"omitted,omitempty"`
}

// maxStringLen bounds each string in a record, in bytes. Names are shorter.
const maxStringLen = 512

// line returns the record as a line of JSON that consists of printable characters alone.
func (r Record) line() ([]byte, error) {
	for _, s := range []*string{&r.Request, &r.Code, &r.Token, &r.TokenName, &r.Certificate, &r.Address, &r.From, &r.Method, &r.Endpoint,
		&r.Kind, &r.Object, &r.Namespace} {
		*s = sheaf.Shorten(*s, maxStringLen)
	}
	for i := range r.Via {
		r.Via[i] = sheaf.Shorten(r.Via[i], maxStringLen)
	}
	if len(r.Change) > maxStringLen {
		r.Change = json.RawMessage(`"too long"`)
	}
	b, err := json.Marshal(r)
	if err != nil {
		return nil, fmt.Errorf("encode an audit record: %w", err)
	}
	return append(escape(b), '\n'), nil
}

// escape replaces characters in JSON that could control a terminal or change the order of its text. JSON itself
// allows them in strings.
func escape(b []byte) []byte {
	var out strings.Builder
	for _, r := range string(b) {
		switch {
		case unicode.IsPrint(r):
			out.WriteRune(r)
		case r > 0xffff:
			high, low := utf16.EncodeRune(r)
			fmt.Fprintf(&out, `\u%04x\u%04x`, high, low)
		default:
			fmt.Fprintf(&out, `\u%04x`, r)
		}
	}
	return []byte(out.String())
}
