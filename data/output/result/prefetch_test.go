package result

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

// TestSmallPartsAreFetchedTogether: a file that was joined from many small parts does not wait for one after the other.
func TestSmallPartsAreFetchedTogether(t *testing.T) {
	w := &fakeRun{}
	var parts []string
	for i := range maxPrefetches {
		parts = append(parts, fmt.Sprintf("part %d\n", i))
	}
	w.file("joined", append(parts, strings.Repeat("a long part ", smallPart))...)
	src := w.source()
	fetch, open, allOpen := src.Fetch, atomic.Int32{}, make(chan struct{})
	src.Fetch = func(ctx context.Context, f sheaf.File, p sheaf.Part, offset int64) (io.ReadCloser, error) {
		if p.Size <= smallPart {
			if open.Add(1) == maxPrefetches {
				close(allOpen)
			}
			select {
			case <-allOpen:
			case <-time.After(10 * time.Second):
				return nil, errors.New("the other parts are not fetched at the same time")
			}
		}
		return fetch(ctx, f, p, offset)
	}
	dir := t.TempDir()
	if _, err := Write(t.Context(), dir, src); err != nil {
		t.Fatal(err)
	}
	w.check(t, dir)
	if n := int(w.fetched.Load()); n != len(parts)+1 {
		t.Errorf("%d parts: got %d fetches, want one each", len(parts)+1, n)
	}
}

// TestSmallPartsComeInBatches: only what a batch has not brought intact is fetched singly.
func TestSmallPartsComeInBatches(t *testing.T) {
	w := &fakeRun{}
	for i := range maxBatchParts + 10 {
		w.file(fmt.Sprint(i), fmt.Sprint("file ", i))
	}
	w.file("joined", "one", "two", "three")
	src, batches := w.source(), atomic.Int32{}
	src.FetchSmall = func(ctx context.Context, parts []FilePart) (contents [][]byte) {
		batches.Add(1)
		for _, p := range parts[:len(parts)-1] { // it breaks before the last
			r, err := src.Fetch(ctx, p.File, p.Part, 0)
			if err != nil {
				return contents
			}
			content, _ := io.ReadAll(r)
			contents = append(contents, content)
			w.fetched.Add(-1)
		}
		contents[0] = []byte("corrupt")
		return contents
	}
	dir := t.TempDir()
	write(t, dir, src)
	w.check(t, dir)
	if got, singles := batches.Load(), w.fetched.Load(); got != 3 || singles != 6 {
		t.Errorf("got %d batches and %d single requests, want 3 and 6", got, singles)
	}
}

// TestErrorAmongBatches: the command crashed if a download failed while a batch was waiting.
func TestErrorAmongBatches(t *testing.T) {
	w, errBroken := &fakeRun{}, sheaf.Unavailable.New("broken")
	for i := range 4 * maxBatchParts {
		w.file(fmt.Sprint(i), "content")
	}
	src := w.source()
	src.FetchSmall = func(context.Context, []FilePart) [][]byte { return nil }
	src.Fetch = func(context.Context, sheaf.File, sheaf.Part, int64) (io.ReadCloser, error) { return nil, errBroken }
	if _, err := Write(t.Context(), t.TempDir(), src); !errors.Is(err, errBroken) {
		t.Errorf("got %v, want %v", err, errBroken)
	}
}
