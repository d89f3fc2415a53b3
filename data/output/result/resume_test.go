package result

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/sheaf-run/agent/sheaf"
)

// flakyRun serves files with transfers that fail after a number of bytes, and counts the bytes sent.
type flakyRun struct {
	*fakeRun
	failAfter int

	mu   sync.Mutex
	sent map[string]int // bytes, by partition and path
}

func (c *flakyRun) source() Source {
	src := c.fakeRun.source()
	src.Fetch = func(_ context.Context, f sheaf.File, p sheaf.Part, offset int64) (io.ReadCloser, error) {
		key := fmt.Sprintf("%d/%s", p.Partition, f.Path)
		rest := c.content[key][offset:]
		if c.failAfter < len(rest) {
			rest = rest[:c.failAfter]
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.sent == nil {
			c.sent = map[string]int{}
		}
		c.sent[key] += len(rest)
		return io.NopCloser(io.MultiReader(strings.NewReader(rest), failingReader{})), nil
	}
	return src
}

type failingReader struct{}

func (failingReader) Read([]byte) (int, error) { return 0, errors.New("connection reset") }

// joinedRun has a file with one part and one with three.
func joinedRun() *fakeRun {
	w := &fakeRun{}
	w.file("joined", strings.Repeat("one ", 1000), strings.Repeat("two ", 1000), strings.Repeat("three ", 1000))
	w.file("single", strings.Repeat("lonely ", 1000))
	return w
}

func (w *fakeRun) check(t *testing.T, dir string) {
	t.Helper()
	for _, f := range w.files {
		want := ""
		for i := range f.Parts {
			want += w.content[fmt.Sprintf("%d/%s", i, f.Path)]
		}
		if got, err := os.ReadFile(filepath.Join(dir, "outputs/o", f.Path)); err != nil || string(got) != want {
			t.Errorf("%s: got %d bytes, want %d with the right content; %v", f.Path, len(got), len(want), err)
		}
	}
}

// TestInterruptedTransfersResume checks that no byte is fetched twice if every transfer breaks after a thousand bytes.
func TestInterruptedTransfersResume(t *testing.T) {
	c := &flakyRun{fakeRun: joinedRun(), failAfter: 1000}
	dir := t.TempDir()
	s := write(t, dir, c.source())
	c.check(t, dir)
	for key, n := range c.sent {
		if n != len(c.content[key]) {
			t.Errorf("%s: got %d bytes fetched, want %d", key, n, len(c.content[key]))
		}
	}
	if s.Fetched != s.Bytes || s.Kept != 0 {
		t.Errorf("got %+v, want each byte fetched once", s)
	}
}

// TestStalledTransferFails checks that a transfer without progress is not retried forever, and that the next attempt resumes
// where it stopped.
func TestStalledTransferFails(t *testing.T) {
	w := joinedRun()
	dir := t.TempDir()
	src := w.source()
	fetch := src.Fetch
	src.Fetch = func(ctx context.Context, f sheaf.File, p sheaf.Part, offset int64) (io.ReadCloser, error) {
		if f.Path != "joined" || p.Partition == 0 {
			return fetch(ctx, f, p, offset)
		}
		const available = 1500 // nothing after this offset arrives
		return io.NopCloser(io.MultiReader(strings.NewReader(w.content["1/joined"][offset:available]), failingReader{})), nil
	}
	if _, err := Write(context.Background(), dir, src); err == nil || !strings.Contains(err.Error(), "connection reset") {
		t.Fatalf("got %v", err)
	}
	c := &flakyRun{fakeRun: w, failAfter: 1 << 20}
	s := write(t, dir, c.source())
	w.check(t, dir)
	if c.sent["0/joined"] != 0 || c.sent["1/joined"] != 4000-1500 || c.sent["2/joined"] != 6000 {
		t.Errorf("next attempt: got fetches %v, want only the missing bytes", c.sent)
	}
	if s.Fetched > s.Bytes-4000-1500 {
		t.Errorf("got %+v, want only the missing bytes fetched", s)
	}
	if list, err := os.ReadDir(filepath.Join(dir, stagingDir)); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("got leftovers %v, %v, want none", list, err)
	}
}

// TestCorruptLeftovers checks that corrupt data from a killed attempt is fetched again.
func TestCorruptLeftovers(t *testing.T) {
	joined := func(w *fakeRun) string { return w.content["0/joined"] + w.content["1/joined"] + w.content["2/joined"] }
	for name, c := range map[string]struct {
		left    func(string) string
		fetched int
	}{
		"cut in the second part":         {func(s string) string { return s[:5000] }, 9000},
		"cut between parts":              {func(s string) string { return s[:4000] }, 10000},
		"whole":                          {func(s string) string { return s }, 0},
		"longer":                         {func(s string) string { return s + "more" }, 0},
		"holes in the part that is cut":  {func(s string) string { return s[:4100] + strings.Repeat("\x00", 300) }, 3600 + 10000},
		"holes in one before":            {func(s string) string { return strings.Repeat("\x00", 10) + s[10:6000] }, 14000},
		"the last part is others' bytes": {func(s string) string { return s[:8000] + strings.Repeat("x", 6000) }, 6000},
		"nothing":                        {func(string) string { return "" }, 14000},
	} {
		w := joinedRun()
		dir := t.TempDir()
		// An attempt that receives nothing leaves an empty file, which the next one must find.
		none := w.source()
		none.Fetch = func(context.Context, sheaf.File, sheaf.Part, int64) (io.ReadCloser, error) {
			return io.NopCloser(failingReader{}), nil
		}
		w.files = w.files[:1]
		none.Manifest, none.SHA256 = w.source().Manifest, ""
		if _, err := Write(context.Background(), dir, none); err == nil {
			t.Fatal("got no error without any data, want one")
		}
		list, err := os.ReadDir(filepath.Join(dir, stagingDir))
		left := ""
		for _, e := range list {
			if len(e.Name()) == 32 {
				left = filepath.Join(dir, stagingDir, e.Name())
			}
		}
		if err != nil || left == "" {
			t.Fatalf("%s: got %v, %v, want an incomplete file", name, list, err)
		}
		if err := os.WriteFile(left, []byte(c.left(joined(w))), 0o400); err != nil {
			t.Fatal(err)
		}
		flaky := &flakyRun{fakeRun: w, failAfter: 1 << 20}
		s := write(t, dir, flaky.source())
		w.check(t, dir)
		if int(s.Fetched) != c.fetched {
			t.Errorf("%s: got %d bytes fetched, want %d: %v", name, s.Fetched, c.fetched, flaky.sent)
		}
	}
}

// TestResumedPartStartsAgain: a node may send the beginning of a damaged file before it notices, and the other copy only the rest.
func TestResumedPartStartsAgain(t *testing.T) {
	for _, isAlwaysDamaged := range []bool{false, true} {
		w, dir := joinedRun(), t.TempDir()
		src := w.source()
		var offsets []int64
		fetch := src.Fetch
		src.Fetch = func(ctx context.Context, f sheaf.File, p sheaf.Part, offset int64) (io.ReadCloser, error) {
			if f.Path != "joined" || p.Partition != 1 {
				return fetch(ctx, f, p, offset)
			}
			if offsets = append(offsets, offset); len(offsets) == 1 || isAlwaysDamaged && offset == 0 {
				return io.NopCloser(io.MultiReader(strings.NewReader("damaged"), failingReader{})), nil
			}
			return io.NopCloser(strings.NewReader(w.content["1/joined"][offset:])), nil
		}
		_, err := Write(t.Context(), dir, src)
		switch got := fmt.Sprint(offsets); {
		case isAlwaysDamaged:
			if got != "[0 7 0 7 0 7]" || sheaf.ClassOf(err) != sheaf.Conflict {
				t.Errorf("got requests from %s and %v, want three tries and a wrong digest", got, err)
			}
		case err != nil || got != "[0 7 0]":
			t.Errorf("got requests from %s and %v, want the part from 0, 7 and 0", got, err)
		default:
			w.check(t, dir)
		}
	}
}
