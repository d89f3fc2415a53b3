package deps

import "encoding/json"

// RequestMeta is the key of a job's meta that has a [Request], as JSON.
const RequestMeta = "sheaf.trace"

// Request has the exec tasks of a job traced. Its paths are those of a [Scope].
type Request struct {
	Roots []string `json:"roots,omitempty"`
	Own   []string `json:"own,omitempty"`
	// System says that the tasks run on the machine that compares their traces, so that the system files which they read count.
	System bool `json:"system,omitempty"`
	// ByTime has the tracer read no input.
	ByTime bool `json:"by_time,omitempty"`
}

// Encode returns the value for RequestMeta.
func (r Request) Encode() string {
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
