package s3test

import (
	"fmt"
	"hash/crc32"
	"maps"
	"net/http"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/minio/minio-go/v7/pkg/signer"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// googleToken is the token that the service gives for the login of [GoogleEnv].
const googleToken = "token-of-the-test"

// GoogleEnv writes a login of gcloud into a directory, and returns the variables with which a user reaches [Service.GoogleProxy] at an
// endpoint.
func GoogleEnv(t testing.TB, endpoint string) []string {
	t.Helper()
	dir := harness.TempDir(t)
	harness.WriteFile(t, filepath.Join(dir, "application_default_credentials.json"), fmt.Sprintf(
		`{"type": "authorized_user", "client_id": "c", "client_secret": "s", "refresh_token": "r", "token_uri": "%s/token"}`, endpoint))
	return []string{"CLOUDSDK_CONFIG=" + dir, "STORAGE_EMULATOR_HOST=" + endpoint}
}

// GoogleBlock returns the part of a client's configuration that gives access to [Service.GoogleProxy] at an endpoint.
func GoogleBlock(t testing.TB, endpoint string) string {
	t.Helper()
	dir := strings.TrimPrefix(GoogleEnv(t, endpoint)[0], "CLOUDSDK_CONFIG=")
	return fmt.Sprintf("\n  gs \"*\" {\n    endpoint = %q\n    credentials_file = %q\n    writable = true\n  }", endpoint,
		filepath.Join(dir, "application_default_credentials.json"))
}

// GoogleProxy is [Service.Proxy] with the front of Google Cloud Storage: it checks tokens, rejects what Google's manual does not have, and
// translates the rest. intercept gets the translated request.
func (s *Service) GoogleProxy(t testing.TB, intercept func(http.ResponseWriter, *http.Request) bool) string {
	t.Helper()
	front, forwarder := &googleFront{}, s.Forwarder()
	return s.Proxy(t, func(w http.ResponseWriter, r *http.Request) bool {
		switch problem := checkGoogle(r); {
		case r.URL.Path == "/token":
			w.Header().Set("Content-Type", "application/json")
			_, _ = fmt.Fprintf(w, `{"access_token": %q, "expires_in": 3600}`, googleToken)
		case r.Header.Get("Authorization") != "Bearer "+googleToken:
			http.Error(w, "<Error><Code>AuthenticationRequired</Code></Error>", http.StatusUnauthorized)
		case problem != "":
			t.Errorf("%s %s: got %s, which Google rejects", r.Method, r.URL, problem)
			http.Error(w, "<Error><Code>InvalidArgument</Code></Error>", http.StatusBadRequest)
		default:
			w, r = &googleResponse{ResponseWriter: w, front: front}, front.translate(r)
			if intercept == nil || !intercept(w, r) {
				forwarder.ServeHTTP(w, r)
			}
		}
		return true
	})
}

// checkGoogle returns what Google does not accept of a request with a token, or "".
func checkGoogle(r *http.Request) string {
	for name := range r.Header {
		if strings.HasPrefix(name, "X-Amz-") {
			return "the header " + name
		}
	}
	switch query := r.URL.Query(); {
	case query.Has("delete"), query.Has("versionId"):
		return "a query of Amazon"
	case query.Has("versions") && r.Header.Get("X-Goog-Interop-List-Objects-Format") != "enabled":
		return "a listing of versions in Amazon's form, without asking for it"
	case query.Has("uploadId") && r.Header.Get("X-Goog-Copy-Source") != "":
		return "a copy of a part"
	case r.Method == http.MethodPut && r.Header.Get("If-Match")+r.Header.Get("If-None-Match") != "":
		return "a condition on an ETag"
	}
	return ""
}

// googleFront knows the ETag for each generation that it has made up.
type googleFront struct{ etags sync.Map }

func (f *googleFront) translate(r *http.Request) *http.Request {
	r = r.Clone(r.Context())
	switch generation := r.Header.Get("X-Goog-If-Generation-Match"); generation {
	case "":
	case "0":
		r.Header.Set("If-None-Match", "*")
	default:
		etag, _ := f.etags.Load(generation)
		r.Header.Set("If-Match", fmt.Sprint(etag))
	}
	for name, values := range maps.Clone(r.Header) {
		if rest, ok := strings.CutPrefix(name, "X-Goog-"); ok {
			if delete(r.Header, name); strings.HasPrefix(rest, "Meta") || strings.HasPrefix(rest, "Copy-Source") {
				r.Header["X-Amz-"+rest] = values
			}
		}
	}
	r.Header.Del("Connection") // the forwarder drops it
	r.Header.Set("X-Amz-Content-Sha256", "UNSIGNED-PAYLOAD")
	r.URL.RawQuery = strings.Replace(r.URL.RawQuery, "generation=", "versionId=", 1)
	return signer.SignV4(*r, Key, Secret, "", "us-east-1")
}

// googleResponse gives a response Google's headers.
type googleResponse struct {
	http.ResponseWriter
	front *googleFront
}

func (w *googleResponse) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func (w *googleResponse) WriteHeader(status int) {
	h := w.Header()
	for name, values := range maps.Clone(h) {
		if rest, ok := strings.CutPrefix(name, "X-Amz-"); ok {
			delete(h, name)
			h["X-Goog-"+rest] = values
		}
	}
	if etag := h.Get("ETag"); etag != "" {
		generation := fmt.Sprint(1 + uint64(crc32.ChecksumIEEE([]byte(etag))))
		w.front.etags.Store(generation, etag)
		h.Set("X-Goog-Generation", generation)
	}
	w.ResponseWriter.WriteHeader(status)
}
