package s3

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/s3utils"
	"github.com/minio/minio-go/v7/pkg/signer"
)

// resigner changes headers for which the library has no option, and signs the request again.
type resigner struct {
	http.RoundTripper
	client *Client
}

const sessionMode = "X-Amz-Create-Session-Mode"

// RoundTrip sends a request.
func (t resigner) RoundTrip(r *http.Request) (*http.Response, error) {
	switch generation := wantedGeneration(r); {
	case t.client.google && generation != "":
		return t.send(r, func(r *http.Request, keys credentials.Value) *http.Request {
			return googleConditional(r, generation, keys)
		})
	case r.Header.Get(sessionMode) != "":
		// The library requests a read-write session, and a policy may allow only read-only ones.
		resp, err := t.RoundTripper.RoundTrip(r)
		if err != nil || resp.StatusCode != http.StatusForbidden {
			return resp, err
		}
		_ = resp.Body.Close()
		return t.send(r, withHeader(sessionMode, string(minio.SessionReadOnly)))
	case t.client.config.RequesterPays && !t.client.express: // directory buckets do not have it
		return t.send(r, withHeader("X-Amz-Request-Payer", "requester"))
	}
	return t.RoundTripper.RoundTrip(r)
}

// send sends a changed copy of a request.
func (t resigner) send(r *http.Request, change func(*http.Request, credentials.Value) *http.Request) (*http.Response, error) {
	keys, err := t.client.config.keysFor(r)
	if err != nil {
		return nil, err
	}
	return t.RoundTripper.RoundTrip(change(r.Clone(r.Context()), keys))
}

// keysFor returns the credentials for a request. After an error it closes the body, as a RoundTripper must.
func (b Bucket) keysFor(r *http.Request) (credentials.Value, error) {
	keys, err := b.Credentials.GetWithContext(&credentials.CredContext{Context: r.Context()})
	if err != nil && r.Body != nil {
		_ = r.Body.Close() // the error above matters
	}
	return keys, err
}

// withHeader returns a change that sets a header, and signs for the region and service of the old signature.
func withHeader(name, value string) func(*http.Request, credentials.Value) *http.Request {
	return func(r *http.Request, keys credentials.Value) *http.Request {
		credential, _, _ := strings.Cut(r.Header.Get("Authorization"), "/aws4_request")
		scope := strings.Split(credential, "/") // key, date, region and service
		if len(scope) < 4 {
			return r
		}
		r.Header.Set(name, value)
		r.Header.Del("X-Amz-Security-Token") // the credentials may have been renewed
		region, service := scope[len(scope)-2], scope[len(scope)-1]
		return signer.SignV4WithServiceType(*r, keys.AccessKeyID, keys.SecretAccessKey, keys.SessionToken, region, service)
	}
}

// wantedGeneration returns the generation of an object in Google Cloud Storage that a conditional PUT may replace: "0"
// if none may exist, and "" for other requests. See [Client.Version].
func wantedGeneration(r *http.Request) string {
	if r.Method != http.MethodPut {
		return ""
	}
	if r.Header.Get("If-None-Match") == "*" {
		return "0"
	}
	generation := strings.Trim(r.Header.Get("If-Match"), `"`)
	if _, err := strconv.ParseUint(generation, 10, 64); err != nil {
		return ""
	}
	return generation
}

// googleConditional gives a PUT the precondition of Google Cloud Storage, which ignores If-Match and If-None-Match there.
// The service rejects a request with both x-goog and x-amz headers, so the request gets Google's variant of the
// signature, which differs only in its names.
func googleConditional(r *http.Request, generation string, keys credentials.Value) *http.Request {
	const algorithm, payload = "GOOG4-HMAC-SHA256", "UNSIGNED-PAYLOAD"
	date := r.Header.Get("X-Amz-Date")
	maps.DeleteFunc(r.Header, func(name string, _ []string) bool {
		return strings.HasPrefix(name, "X-Amz-") || strings.HasPrefix(name, "If-")
	})
	r.Header.Set("X-Goog-If-Generation-Match", generation)
	day, _, isSigned := strings.Cut(date, "T")
	if !isSigned {
		return r
	}
	r.Header.Set("X-Goog-Date", date)
	r.Header.Set("X-Goog-Content-Sha256", payload)

	signed := map[string]string{"host": r.URL.Host}
	for name := range r.Header {
		if strings.HasPrefix(name, "X-Goog-") || name == "Content-Type" || name == "Content-Md5" {
			signed[strings.ToLower(name)] = r.Header.Get(name)
		}
	}
	names := slices.Sorted(maps.Keys(signed))
	canonical := sha256.New()
	_, _ = fmt.Fprintf(canonical, "%s\n%s\n%s\n", r.Method, s3utils.EncodePath(r.URL.Path), r.URL.RawQuery)
	for _, name := range names {
		_, _ = fmt.Fprintf(canonical, "%s:%s\n", name, signed[name])
	}
	_, _ = fmt.Fprintf(canonical, "\n%s\n%s", strings.Join(names, ";"), payload)

	// Each part of the scope derives the next key, and the last key signs.
	scope := day + "/auto/storage/goog4_request"
	sum := []byte("GOOG4" + keys.SecretAccessKey)
	for _, part := range append(strings.Split(scope, "/"), fmt.Sprintf("%s\n%s\n%s\n%x", algorithm, date, scope, canonical.Sum(nil))) {
		mac := hmac.New(sha256.New, sum)
		mac.Write([]byte(part))
		sum = mac.Sum(nil)
	}
	r.Header.Set("Authorization", fmt.Sprintf("%s Credential=%s/%s, SignedHeaders=%s, Signature=%s",
		algorithm, keys.AccessKeyID, scope, strings.Join(names, ";"), hex.EncodeToString(sum)))
	return r
}
