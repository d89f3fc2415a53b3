package notify

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/sheaf-run/agent/internal/network/retryafter"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// maxResponse is how much of a response is read, so that the connection can be used again.
	maxResponse = 4 << 10
	// maxReason is how many bytes of a response the status of a job quotes.
	maxReason = 160
	// minSecretPart is the length from which a part of a URL is hidden in a response. Shorter ones, such as "v1", are no
	// secrets, and occur in ordinary words.
	minSecretPart = 4
)

// StatusError is the response of a receiver that has not accepted a notification.
type StatusError struct {
	Status     int
	Reason     string        // from the body, without any part of the URL
	RetryAfter time.Duration // 0 if the receiver requests no delay
}

func (e *StatusError) Error() string {
	s := fmt.Sprintf("it answered with status %d", e.Status)
	switch {
	case e.Status >= 300 && e.Status < 400:
		return s + ", and redirects are not followed"
	case e.Reason != "":
		return s + ": " + e.Reason
	}
	return s
}

// responseError returns nil if a receiver has accepted the notification, or else a [StatusError].
func responseError(resp *http.Response, receiver *url.URL, now time.Time) error {
	body, _ := io.ReadAll(io.LimitReader(resp.Body, maxResponse)) // the status decides
	if resp.StatusCode >= 200 && resp.StatusCode < 300 {
		return nil
	}
	delay, _ := retryafter.Parse(resp.Header, now)
	return &StatusError{Status: resp.StatusCode, Reason: responseReason(body, receiver), RetryAfter: min(delay, maxAge)}
}

// responseReason returns the explanation in the body of a response: plain text, or the message of a JSON object. Web frameworks
// quote the path of the request, which is secret, so all parts of the URL are hidden.
func responseReason(body []byte, receiver *url.URL) string {
	s := strings.TrimSpace(string(body))
	if strings.HasPrefix(s, "<") { // a whole page
		return ""
	}
	if strings.HasPrefix(s, "{") {
		var object struct{ Message, Error any }
		_ = json.Unmarshal(body, &object) // otherwise it has no message
		if nested, ok := object.Error.(map[string]any); ok {
			object.Error = nested["message"]
		}
		message, _ := object.Message.(string)
		other, _ := object.Error.(string)
		s = cmp.Or(message, other)
	}
	password, _ := receiver.User.Password()
	query, _ := url.QueryUnescape(receiver.RawQuery) // if it cannot be decoded, the receiver cannot quote it decoded
	all := []string{receiver.Hostname(), receiver.User.Username(), password, receiver.Path, receiver.EscapedPath(), receiver.RawQuery,
		query}
	parts := strings.FieldsFunc(oneLine(strings.Join(all, " ")), func(r rune) bool { return strings.ContainsRune(" /&=", r) })
	parts = slices.DeleteFunc(parts, func(part string) bool { return len(part) < minSecretPart })
	slices.SortFunc(parts, func(a, b string) int { return len(b) - len(a) })
	s = oneLine(s)
	for _, part := range parts {
		s = regexp.MustCompile("(?i)"+regexp.QuoteMeta(part)).ReplaceAllLiteralString(s, "…")
	}
	return sheaf.Shorten(s, maxReason)
}
