package httpapi

import (
	"net/http"
	"strings"

	"github.com/sheaf-run/agent/sheaf"
)

// Preconditions select the versions of a file that a request applies to (RFC 9110, section 13).
type Preconditions struct {
	IfMatch     string `header:"If-Match" maxLength:"4096" doc:"ETags, or *: the response is 412 if none of them matches"`
	IfNoneMatch string `header:"If-None-Match" maxLength:"4096" doc:"ETags, or *: the response is 304 if one of them matches"`
}

// handle sends 412 or 304 if the preconditions demand it. The file's ETag, a strong one, must already be set.
func (p *Preconditions) handle(a *API, w http.ResponseWriter) bool {
	tag := w.Header().Get("ETag")
	if p.IfMatch != "" && !containsETag(p.IfMatch, tag, false) {
		writeProblem(w, a.log, &Problem{
			Title: http.StatusText(http.StatusPreconditionFailed), Status: http.StatusPreconditionFailed, Code: sheaf.Conflict,
			Field:  "If-Match",
			Detail: "the file has the ETag " + tag, Hint: "request the file again without If-Match",
		})
		return true
	}
	if p.IfNoneMatch != "" && containsETag(p.IfNoneMatch, tag, true) {
		w.WriteHeader(http.StatusNotModified)
		return true
	}
	return false
}

// containsETag reports whether a list of ETags contains the tag. Weak ETags (W/"…") match only in a weak comparison.
func containsETag(list, tag string, weak bool) bool {
	for rest := strings.TrimSpace(list); rest != ""; rest = strings.TrimLeft(rest, " \t,") {
		if rest == "*" {
			return true
		}
		after, isWeak := strings.CutPrefix(rest, "W/")
		if !strings.HasPrefix(after, `"`) {
			return false
		}
		end := strings.IndexByte(after[1:], '"')
		if end < 0 {
			return false
		}
		if after[:end+2] == tag && (weak || !isWeak) {
			return true
		}
		rest = after[end+2:]
	}
	return false
}
