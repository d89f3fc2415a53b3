package buckets

import (
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/minio/minio-go/v7/pkg/signer"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/s3test"
	"github.com/sheaf-run/agent/internal/testkit/seeded"
)

// TestFaultsOfRangesAndParts: whatever happens to a request, the copy of a large object is exact or absent.
func TestFaultsOfRangesAndParts(t *testing.T) {
	t.Parallel()
	seeds := uint64(8)
	if harness.Long {
		seeds = 200
	}
	u := newUser(t)
	content := make([]byte, 25<<20+17)
	_, _ = rand.NewChaCha8([32]byte{}).Read(content) // it never fails
	copies := 0
	for seed := range seeds {
		u.Put(t, "lake/in/big", string(content))
		f := &faults{user: u, random: seeded.Rand(seed, 1), left: 3, ignoresRanges: seed%8 == 0, replaces: seed%4 == 3}
		u.setInterceptor(f.intercept)
		p := u.start(fmt.Sprintf("rm -rf ~/.cache; agent run s3://lake/in/big -o s3://lake/%d -- cp {} {out}", seed))
		runErr := p.Wait()
		dir := filepath.Join(u.Dir, "lake", fmt.Sprint(seed))
		got, err := os.ReadFile(filepath.Join(dir, "big"))
		switch {
		case (runErr == nil) != (err == nil), err == nil && !bytes.Equal(got, content), runErr != nil && !f.replaces:
			t.Fatalf("seed %d: got %v, and %d bytes with %v, want the object or an error\n%s", seed, runErr, len(got), err, &p.stderr)
		case f.ignoresRanges && f.downloads > 2+3:
			t.Fatalf("seed %d: got %d downloads, want one stream", seed, f.downloads)
		case err == nil:
			copies++
		}
		_ = os.RemoveAll(dir) // only to save space
	}
	if left := u.IncompleteUploads(t, "lake"); copies == 0 || len(left) > 0 {
		t.Errorf("got %d copies and the incomplete uploads %q, want some and none", copies, left)
	}
}

// faults damages some of the requests for the ranges of lake/in/big, and for parts.
type faults struct {
	*user
	ignoresRanges bool
	replaces      bool // the object changes after its first range, and the service ignores If-Match

	mu        sync.Mutex
	random    *rand.Rand
	left      int // of each direction
	downloads int
	parts     int
}

func (f *faults) intercept(w http.ResponseWriter, r *http.Request) bool {
	isRange := r.Method == http.MethodGet && r.URL.Path == "/lake/in/big"
	if !isRange && !r.URL.Query().Has("partNumber") {
		return false
	}
	kind, at := f.choose(isRange)
	if isRange && (f.ignoresRanges || f.replaces) { // the signature covers the headers
		plain, _ := http.NewRequestWithContext(r.Context(), http.MethodGet, r.URL.String(), nil)
		if !f.ignoresRanges {
			plain.Header.Set("Range", r.Header.Get("Range"))
		}
		r = f.sign(plain)
	}
	switch {
	case kind == 0:
		w.WriteHeader(http.StatusInternalServerError)
	case kind == 1 && isRange:
		response := httptest.NewRecorder()
		f.Forwarder().ServeHTTP(response, r)
		for name, values := range response.Header() {
			w.Header()[name] = values
		}
		w.WriteHeader(response.Code)
		_, _ = w.Write(response.Body.Bytes()[:at%response.Body.Len()])
		panic(http.ErrAbortHandler)
	case kind == 1:
		_, _ = io.CopyN(io.Discard, r.Body, int64(at))
		panic(http.ErrAbortHandler)
	case kind == 2 && !isRange:
		part, _ := io.ReadAll(r.Body)
		part[at%len(part)]++
		r.Body = io.NopCloser(bytes.NewReader(part))
		fallthrough
	default:
		f.Forwarder().ServeHTTP(w, r)
	}
	return true
}

// choose returns the kind of the next fault, or -1, and its offset.
func (f *faults) choose(isRange bool) (kind, at int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if isRange {
		if f.downloads++; f.downloads == 2 && f.replaces {
			f.Put(f.t, "lake/in/big", strings.Repeat("x", 25<<20+17))
		}
	} else if f.parts++; f.parts == 1 {
		f.left = 3
	}
	if kind = f.random.IntN(5); f.left == 0 || kind > 2 {
		return -1, 0
	}
	f.left--
	return kind, f.random.IntN(1 << 20)
}

// sign returns a request of the test's own for the service.
func (f *faults) sign(r *http.Request) *http.Request {
	r.URL.Host, r.Host = f.URL.Host, f.URL.Host
	r.Header.Set("X-Amz-Content-Sha256", "UNSIGNED-PAYLOAD")
	return signer.SignV4(*r, s3test.Key, s3test.Secret, "", "us-east-1")
}
