package s3

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/sheaf"
)

func writeFile(t *testing.T, path, data string) string {
	t.Helper()
	if err := os.WriteFile(path, []byte(data), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// TestCredentialsChange checks that changed credentials are read again.
func TestCredentialsChange(t *testing.T) {
	s := startService(t)
	var signed atomic.Value
	record := func(_ http.ResponseWriter, r *http.Request) bool {
		_, key, _ := strings.Cut(r.Header.Get("Authorization"), "Credential=")
		key, _, _ = strings.Cut(key, "/")
		signed.Store(key + r.Header.Get("X-Amz-Security-Token"))
		return false
	}
	s.fail.Store(&record)
	file, secret := filepath.Join(t.TempDir(), "credentials"), writeFile(t, filepath.Join(t.TempDir(), "secret"), "s\n")
	profile := func(key string) {
		writeFile(t, file, fmt.Sprintf("[p]\naws_access_key_id = %s\naws_secret_access_key = secret\naws_session_token = -token\n", key))
	}
	profile("one")
	kinds := map[string]*credentials.Credentials{"file": credentialsFile(file, "p", false), "key": SecretKeyFile("k", secret)}
	for name, creds := range kinds {
		src, err := Opener([]Bucket{{Pattern: "*", Endpoint: s.URL, Region: "us-east-1", PathStyle: true,
			Credentials: creds}})("s3://data/")
		if err != nil {
			t.Fatal(err)
		}
		list := func(want string) {
			t.Helper()
			if err := src.List(t.Context(), source.Scope{}, func([]sheaf.Entry) error { return nil }); err != nil || signed.Load() != want {
				t.Errorf("%s: signed by %v, want %q: %v", name, signed.Load(), want, err)
			}
		}
		if name == "key" {
			list("k")
			writeFile(t, secret, "another")
			if v, err := creds.GetWithContext(nil); err != nil || v.SecretAccessKey != "another" {
				t.Errorf("got the secret key %q, %v, want another", v.SecretAccessKey, err)
			}
			continue
		}
		list("one-token")
		profile("another")
		list("another-token")
		writeFile(t, file, "[p]\n") // an incomplete write
		list("another-token")
		profile("last")
		list("last-token")
	}
}

// TestRenewal checks that credentials are renewed before they expire, and kept while valid if renewal fails.
func TestRenewal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, down := 0, error(nil)
		c := credentials.New(&reloadingProvider{read: func(*credentials.CredContext) (credentials.Value, error) {
			n++
			return credentials.Value{AccessKeyID: fmt.Sprint(n), SecretAccessKey: "s", Expiration: time.Now().Add(time.Hour)}, down
		}})
		for _, step := range []struct {
			after time.Duration
			down  error
			want  string // access key
		}{
			{0, nil, "1"}, {47 * time.Minute, nil, "1"}, {time.Minute, nil, "2"}, {59 * time.Minute, io.ErrUnexpectedEOF, "2"},
			{time.Second, nil, "2"}, {10 * time.Second, nil, "4"}, {61 * time.Minute, io.ErrUnexpectedEOF, ""},
		} {
			time.Sleep(step.after)
			down = step.down
			if v, err := c.GetWithContext(nil); v.AccessKeyID != step.want || (err == nil) != (step.want != "") {
				t.Errorf("after %v more: %q, want %q: %v", step.after, v.AccessKeyID, step.want, err)
			}
		}
	})
}
