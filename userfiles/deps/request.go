package deps

import "encoding/json"

// RequestMeta is the key of a job's meta that has a [Request], as JSON. Older clients ignore it, and run the tasks without a trace.
const RequestMeta = "sheaf.trace"

// Request has the exec tasks of a job traced. Its paths are those of a [Scope].
type Request struct {
	Roots []string `json:"roots,omitempty"`
	Own   []string `json:"own,omitempty"`
	// Facts says that the command can read the facts in traces. That of 0.4.0 gets verdicts.
	Facts bool `json:"facts,omitempty"`
}

// Encode returns the value for RequestMeta.
func (r Request) Encode() string {
	r.Facts = true
	data, _ := json.Marshal(r) // only strings
	return string(data)
}

// FindRequest returns the request in a job's meta, or nil.
func FindRequest(meta map[string]string) *Request {
	var r Request
	if json.Unmarshal([]byte(meta[RequestMeta]), &r) != nil {
		return nil
	}
	return &r
}
