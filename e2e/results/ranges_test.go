package results

import (
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/jobtest"
)

// TestRanges: HTTP clients can read parts of a result's file, which its digest identifies. Ranges outside the file are
// rejected.
func TestRanges(t *testing.T) {
	t.Parallel()
	a := harness.StartDev(t)
	a.MustRun("job", "run", "-id", "file",
		jobspec(t, jobtest.ShellJob("file", 1, `printf 0123456789 > $SHEAF_OUTPUT_OUT/f; : > $SHEAF_OUTPUT_OUT/empty`, jobtest.OutBlock)))
	sum := sha256.Sum256([]byte("0123456789"))
	tag := fmt.Sprintf("\"%x\"", sum)
	get := func(path string, header map[string]string) (*http.Response, string) {
		t.Helper()
		req, err := http.NewRequest(http.MethodGet, a.Address+path, nil)
		if err != nil {
			t.Fatal(err)
		}
		for k, v := range header {
			req.Header.Set(k, v)
		}
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		b, err := io.ReadAll(resp.Body)
		if err != nil {
			t.Fatal(err)
		}
		return resp, string(b)
	}
	const file = "/v1/job/file/file?partition=0&output=out&path="
	for _, c := range []struct {
		path, rng, ifRange string
		status             int
		body, content      string
	}{
		{"f", "", "", 200, "0123456789", ""},
		{"f", "bytes=0-", "", 206, "0123456789", "bytes 0-9/10"},
		{"f", "bytes=4-", "", 206, "456789", "bytes 4-9/10"},
		{"f", "bytes=4-6", "", 206, "456", "bytes 4-6/10"},
		{"f", "bytes=4-99", "", 206, "456789", "bytes 4-9/10"},
		{"f", "bytes=-3", "", 206, "789", "bytes 7-9/10"},
		{"f", "bytes=-30", "", 206, "0123456789", "bytes 0-9/10"},
		{"f", "bytes=0-1,4-5", "", 200, "0123456789", ""},
		{"f", "bytes=4-", tag, 206, "456789", "bytes 4-9/10"},
		{"f", "bytes=4-", `"another"`, 200, "0123456789", ""},
		{"f", "bytes=10-", "", 416, "", "bytes */10"},
		{"f", "bytes=-0", "", 416, "", "bytes */10"},
		{"f", "bytes=6-4", "", 400, "", ""},
		{"f", "lines=1-", "", 200, "0123456789", ""},
		{"f", "Bytes=1-2", "", 206, "12", "bytes 1-2/10"},
		{"f", "bytes", "", 400, "", ""},
		{"f", "bytes=x-", "", 400, "", ""},
		{"empty", "", "", 200, "", ""},
		{"empty", "bytes=0-", "", 416, "", "bytes */0"},
		{"none", "bytes=0-", "", 404, "", ""},
	} {
		header := map[string]string{}
		if c.rng != "" {
			header["Range"] = c.rng
		}
		if c.ifRange != "" {
			header["If-Range"] = c.ifRange
		}
		resp, body := get(file+c.path, header)
		if resp.StatusCode != c.status || resp.Header.Get("Content-Range") != c.content ||
			c.status < 300 && (body != c.body || resp.ContentLength != int64(len(c.body))) {
			t.Errorf("%s with %v: got %d, %q, %q of %d bytes, want %d, %q, %q",
				c.path, header, resp.StatusCode, resp.Header.Get("Content-Range"), body, resp.ContentLength, c.status, c.content, c.body)
		}
		if c.path == "f" && c.status < 300 && (resp.Header.Get("ETag") != tag ||
			resp.Header.Get("Repr-Digest") != "sha-256=:"+base64.StdEncoding.EncodeToString(sum[:])+":") {
			t.Errorf("%s with %v: got ETag %s and digest %s, want the file's",
				c.path, header, resp.Header.Get("ETag"), resp.Header.Get("Repr-Digest"))
		}
		if c.status >= 400 && !strings.HasPrefix(body, "{") {
			t.Errorf("%s with %v: got body %q, want a JSON error", c.path, header, body)
		}
	}
	for _, c := range []struct {
		header, value string
		status        int
	}{
		{"If-Match", tag, 200},
		{"If-Match", "*", 200},
		{"If-Match", `"another"`, 412},
		{"If-Match", "W/" + tag, 412},
		{"If-None-Match", `"another"`, 200},
		{"If-None-Match", `"another", W/` + tag, http.StatusNotModified},
		{"If-None-Match", "*", http.StatusNotModified},
	} {
		resp, body := get(file+"f", map[string]string{c.header: c.value, "Range": "bytes=0-3"})
		if c.status == 200 {
			c.status = 206
		}
		if resp.StatusCode != c.status || resp.Header.Get("ETag") != tag || c.status == http.StatusNotModified && body != "" {
			t.Errorf("%s %s: got %d, %q with ETag %s, want %d", c.header, c.value, resp.StatusCode, body, resp.Header.Get("ETag"), c.status)
		}
	}
	if resp, body := get("/v1/job/file/results", nil); resp.Header.Get("ETag") != fmt.Sprintf("\"%x\"", sha256.Sum256([]byte(body))) {
		t.Errorf("manifest: got ETag %s, want its digest", resp.Header.Get("ETag"))
	} else if resp, _ := get("/v1/job/file/results",
		map[string]string{"If-None-Match": resp.Header.Get("ETag")}); resp.StatusCode != http.StatusNotModified {
		t.Errorf("unchanged manifest: got status %d, want 304", resp.StatusCode)
	}
}

// TestResumedDownloads: a result arrives complete through a server that cuts off each transfer of a file.
func TestResumedDownloads(t *testing.T) {
	t.Parallel()
	const lines, limit = 40_000, 100_000 // bytes per transfer
	a := harness.StartDev(t)
	a.MustRun("job", "run", "-id", "cut", jobspec(t, jobtest.ShellJob("cut", 2,
		fmt.Sprintf(`seq -f "%%07.0f" %d > $SHEAF_OUTPUT_OUT/all`, lines), `
  output "out" {
    path  = "/out"
    merge = "concat"
  }`)))
	target, err := url.Parse(a.Address)
	if err != nil {
		t.Fatal(err)
	}
	var mu sync.Mutex
	transfers := 0
	proxy := httputil.NewSingleHostReverseProxy(target)
	proxy.ErrorLog = log.New(io.Discard, "", 0)
	proxy.ModifyResponse = func(r *http.Response) error {
		if strings.HasSuffix(r.Request.URL.Path, "/file") {
			mu.Lock()
			defer mu.Unlock()
			transfers++
			r.Body = &truncatedBody{Reader: io.LimitReader(r.Body, limit), Closer: r.Body, complete: r.ContentLength <= limit}
		}
		return nil
	}
	server := httptest.NewServer(proxy)
	defer server.Close()
	dir := filepath.Join(t.TempDir(), "result")
	if r := a.Run("job", "results", "-address", server.URL, "-o", dir, "cut"); r.Code != 0 {
		t.Fatalf("got exit code %d, want 0\n%s%s", r.Code, r.Stdout, r.Stderr)
	}
	var want strings.Builder
	for range 2 {
		for i := range lines {
			_, _ = fmt.Fprintf(&want, "%07d\n", i+1)
		}
	}
	if got := read(t, dir, "outputs", "out", "all"); got != want.String() {
		t.Errorf("got %d bytes, want %d with the same content", len(got), want.Len())
	}
	if transfers < 8 { // at least four for each of the two parts, which are longer than one transfer
		t.Errorf("got %d transfers, want at least 8", transfers)
	}
}

// truncatedBody ends with an error unless it is complete, so that the connection breaks.
type truncatedBody struct {
	io.Reader
	io.Closer
	complete bool
}

func (c *truncatedBody) Read(b []byte) (int, error) {
	n, err := c.Reader.Read(b)
	if errors.Is(err, io.EOF) && !c.complete {
		err = errors.New("cut")
	}
	return n, err
}
