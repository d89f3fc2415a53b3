package parallel

import (
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// startBucket serves the bucket "data". Objects below "private/" need the access key "mine".
func startBucket(t *testing.T, keys ...string) string {
	backend := s3mem.New()
	if err := backend.CreateBucket("data"); err != nil {
		t.Fatal(err)
	}
	for _, key := range keys {
		if _, err := backend.PutObject("data", key, map[string]string{"Last-Modified": "Mon, 02 Jan 2006 15:04:05 GMT"},
			strings.NewReader(key+"\n"), int64(len(key)+1), nil); err != nil {
			t.Fatal(err)
		}
	}
	inner := gofakes3.New(backend).Server()
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.Contains(r.URL.String(), "private") && !strings.Contains(r.Header.Get("Authorization"), "Credential=mine/") {
			w.WriteHeader(http.StatusForbidden)
			return
		}
		inner.ServeHTTP(w, r)
	}))
	t.Cleanup(s.Close)
	return s.URL
}

// TestURLs: files in buckets and on web servers are items, and are read with the user's own settings.
func TestURLs(t *testing.T) {
	home := t.TempDir()
	bucket := startBucket(t, "private/a 1.txt", "private/b.bin", "private/._a.txt", "private/x/c.txt", "public/d.txt")
	harness.WriteFile(t, filepath.Join(home, "aws"), fmt.Sprintf("[default]\nendpoint_url = %s\nregion = us-east-1\n[profile work]\n"+
		"endpoint_url = %[1]s\nregion = us-east-1\naws_access_key_id = mine\naws_secret_access_key = secret\n", bucket))
	web := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("ETag", `"1"`)
		fmt.Fprintln(w, r.URL.Path)
	}))
	t.Cleanup(web.Close)
	harness.WriteFile(t, filepath.Join(home, "ca"),
		string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: web.Certificate().Raw})))
	env := fmt.Sprintf(`env -i PATH="$PATH" HOME=%s AWS_CONFIG_FILE=%[1]s/aws SSL_CERT_FILE=%[1]s/ca `, home)
	const work = "AWS_PROFILE=work agent run 's3://data/private/**/*.txt' "
	for _, c := range []struct {
		command, printed, files, errors string
	}{
		{command: work + "-tag -- cat",
			printed: "s3://data/private/a 1.txt\tprivate/a 1.txt\ns3://data/private/x/c.txt\tprivate/x/c.txt\n"},
		{command: work + "-o o -- 'wc -l < {} > {out.}.n'", files: "o/a 1.n: 1\no/x/c.n: 1\n"},
		{command: work + "-o o -- cp {} {out}/copy", files: "o/a 1.txt/copy: private/a 1.txt\no/x/c.txt/copy: private/x/c.txt\n"},
		{command: work + "-n 2 -o o -- 'cat {} | wc -l; cp {} {out}'", printed: "2\n",
			files: "o/a 1.txt: private/a 1.txt\no/c.txt: private/x/c.txt\n"},
		{command: work + "-- grep -q x/", errors: "s3://data/private/a 1.txt"},
		{command: "AWS_PROFILE=work agent run 's3://data/private/*b.bin' -- cat", printed: "private/b.bin\n"},
		{command: "AWS_PROFILE=work agent run 's3://data/private/**' -- cat", printed: "private/a 1.txt\nprivate/b.bin\nprivate/x/c.txt\n"},
		{command: "agent run s3://data/public/d.txt -- cat", printed: "public/d.txt\n"},
		{command: "agent run 's3://data/private/*' -- cat", errors: "AWS_PROFILE"},
		{command: "AWS_PROFILE=work agent run 's3://data/private/*.png' -- cat", errors: "nothing"},
		{command: "agent run '" + web.URL + "/p{1..2}.csv' -o o -- cp {} {out}", files: "o/p1.csv: /p1.csv\no/p2.csv: /p2.csv\n"},
	} {
		t.Run("", func(t *testing.T) {
			t.Parallel()
			got := runIn(t, t.TempDir(), env+c.command)
			if got.failed != (c.errors != "") || !strings.Contains(got.errors, c.errors) || !slices.Equal(got.printed, lines(c.printed)) ||
				strings.Join(got.files, "") != c.files {
				t.Errorf("got\n%s\nwant %+v", got, c)
			}
		})
	}
}
