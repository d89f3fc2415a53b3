package inputs

import (
	"archive/tar"
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/klauspost/compress/zstd"

	"github.com/sheaf-run/agent/e2e/rig/jobtest"
	"github.com/sheaf-run/agent/internal/testkit/needs"
)

// startFlakyWebServer serves a directory over TLS. Every seventh request fails and every eleventh is cut off, but never three times
// in a row for the same file, because the number of attempts is limited.
func startFlakyWebServer(t *testing.T, dir string) (url, ca string) {
	t.Helper()
	files := http.FileServer(http.Dir(dir))
	var mu sync.Mutex
	requests, failed := 0, map[string]int{} // in a row, by path
	fails := func(path string) (rejected, cut bool) {
		mu.Lock()
		defer mu.Unlock()
		requests++
		rejected, cut = requests%7 == 0, requests%11 == 0
		if failed[path]++; !rejected && !cut || failed[path] > 2 {
			failed[path] = 0
			return false, false
		}
		return rejected, cut
	}
	s := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch rejected, cut := fails(r.URL.Path); {
		case rejected:
			w.WriteHeader(http.StatusServiceUnavailable)
		case cut:
			panic(http.ErrAbortHandler)
		case r.Header.Get("Authorization") != "Bearer t0ken":
			w.WriteHeader(http.StatusUnauthorized)
		default:
			files.ServeHTTP(w, r)
		}
	}))
	t.Cleanup(s.Close)
	ca = filepath.Join(t.TempDir(), "ca.pem")
	write(t, ca, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.Certificate().Raw})))
	return s.URL, ca
}

// TestWeb: a file, a list of URLs and an archive on a web server work like other inputs, and a job cannot read URLs
// that the configuration denies.
func TestWeb(t *testing.T) {
	t.Parallel()
	needs.Root(t) // for the mounts of its tasks
	dir := t.TempDir()
	var list, want strings.Builder
	var packed bytes.Buffer
	z, err := zstd.NewWriter(&packed)
	if err != nil {
		t.Fatal(err)
	}
	tw := tar.NewWriter(z)
	for i := range 40 {
		content := fmt.Sprintf("file %d\n", i)
		want.WriteString(content)
		write(t, filepath.Join(dir, fmt.Sprintf("%d.dat", i)), content)
		fmt.Fprintf(&list, "%d.dat  %d/part%%20%02d.txt\n", i, i/10, i)
		if err := tw.WriteHeader(&tar.Header{Name: fmt.Sprintf("./%d/part %02d.txt", i/10, i), Typeflag: tar.TypeReg, Mode: 0o644,
			Size: int64(len(content))}); err != nil {
			t.Fatal(err)
		}
		fmt.Fprint(tw, content)
	}
	if err := tw.Close(); err != nil {
		t.Fatal(err)
	}
	if err := z.Close(); err != nil {
		t.Fatal(err)
	}
	write(t, filepath.Join(dir, "all.tar.zst"), packed.String())
	write(t, filepath.Join(dir, "list"), list.String())
	write(t, filepath.Join(dir, "one.txt"), want.String())
	site, ca := startFlakyWebServer(t, dir)
	header := filepath.Join(t.TempDir(), "header")
	write(t, header, "Authorization: Bearer t0ken\n")
	a := jobtest.StartCombined(t, jobtest.ExecOnly, fmt.Sprintf(`  https "127.0.0.1" {
    private     = true
    ca_file     = %q
    header_file = %q
  }
  https "*" {
  }`, ca, header))
	job := func(source, glob string) string {
		return jobspec(t, fmt.Sprintf(`job "web" {
  input "in" {
    source = %q
    mount  = "/in"
  }
  split {
    glob       = %q
    batch_size = 7
  }
  task "cat" {
    driver = "exec"
    config {
      command = "sh"
      args    = ["-c", "find /in -name '*.txt' | sort | tr '\\n' '\\0' | xargs -0 cat"]
    }
  }
}`, source, glob))
	}
	sum := sha256.Sum256([]byte(want.String()))
	for _, c := range [][2]string{
		{site + "/list#list", "/*/*.txt"}, {site + "/list#list", "/*"},
		{site + "/all.tar.zst#unpack", "/*/*.txt"}, {site + "/all.tar.zst#unpack", "/*"},
		{site + "/one.txt", "/*"}, {site + "/one.txt#name=x.txt&sha256=" + hex.EncodeToString(sum[:]), "/x.txt"},
	} {
		out := filepath.Join(t.TempDir(), "result")
		a.MustRun("job", "run", "-o", out, job(c[0], c[1]))
		if got := read(t, out, "stdout"); got != want.String() {
			t.Errorf("%s %s: got stdout %q, want all files in order", c[0], c[1], got)
		}
	}
	invalid := jobspec(t, strings.Replace(read(t, job(site+"/one.txt#sha256="+strings.Repeat("ab", 32), "/*")), `split {`,
		"retry {\n    attempts = 1\n  }\n  split {", 1))
	if r := a.Run("job", "run", invalid); r.Code != 3 || !strings.Contains(r.Stderr, hex.EncodeToString(sum[:])) {
		t.Errorf("digest mismatch: got exit code %d, want 3 and the expected message\n%s", r.Code, r.Stderr)
	}
	for source, wantMessage := range map[string]string{
		site + "/nothing":                        "404",
		site + "/one.txt#unpack":                 "not an archive",
		"https://localhost" + site[17:] + "/one": "private",
	} {
		r := a.Run("input", "preview", job(source, "/*"))
		if r.Code == 0 || !strings.Contains(r.Stderr, wantMessage) {
			t.Errorf("%s: got exit code %d, want a failure and the expected message\n%s", source, r.Code, r.Stderr)
		}
	}
}
