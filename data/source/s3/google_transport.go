package s3

import (
	"net/http"
	"strings"
)

// googleTransport sends the requests of gs:// with a bearer token. Such a request must have Google's names, where a signed one may have
// Amazon's.
type googleTransport struct {
	http.RoundTripper
	bucket Bucket
}

// RoundTrip sends a request.
func (t googleTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	keys, err := t.bucket.keysFor(r)
	if err != nil {
		return nil, err
	}
	r = r.Clone(r.Context())
	for _, kept := range []string{"Meta-", "Metadata-Directive", "Copy-Source"} {
		renameHeaders(r.Header, "X-Amz-"+kept, "X-Goog-"+kept)
	}
	for name := range r.Header {
		if strings.HasPrefix(name, "X-Amz-") {
			delete(r.Header, name)
		}
	}
	if token := keys.SecretAccessKey; token != "" {
		r.Header.Set("Authorization", "Bearer "+token)
	}
	switch query := r.URL.Query(); {
	case query.Has("versions"):
		r.Header.Set("X-Goog-Interop-List-Objects-Format", "enabled") // otherwise the listing has Google's own form
	case query.Has("versionId"):
		r.URL.RawQuery = strings.Replace(r.URL.RawQuery, "versionId=", "generation=", 1)
	}
	resp, err := t.RoundTripper.RoundTrip(r)
	if err == nil {
		renameHeaders(resp.Header, "X-Goog-Meta-", "X-Amz-Meta-")
	}
	return resp, err
}

// renameHeaders replaces a prefix of the names of headers.
func renameHeaders(h http.Header, from, to string) {
	for name, values := range h {
		if rest, ok := strings.CutPrefix(name, from); ok {
			delete(h, name)
			h[to+rest] = values
		}
	}
}
