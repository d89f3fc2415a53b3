package cache

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
)

func key(name string, size int64) Key { return NewKey("s3://b", "etag:"+name, size) }

// fetchBytes returns a Fetch that writes size bytes.
func fetchBytes(size int64) Fetch {
	return func(_ context.Context, w io.Writer) error {
		_, err := io.WriteString(w, strings.Repeat("x", int(size)))
		return err
	}
}

func failFetch(context.Context, io.Writer) error { return errors.New("fetched again") }

func (c *Cache) mustGet(t *testing.T, k Key, f Fetch) (string, func()) {
	t.Helper()
	path, release, err := c.Get(t.Context(), k, f)
	if err != nil {
		t.Fatal(err)
	}
	if info, err := os.Stat(path); err != nil || info.Size() != k.Size || info.Mode().Perm() != 0o644 {
		t.Errorf("%v: got %v, %v, want a file of the key's size", k, info, err)
	}
	return path, release
}

func TestEvictsLeastRecentlyUsed(t *testing.T) {
	dir := t.TempDir()
	c, err := Open(dir, 30)
	if err != nil {
		t.Fatal(err)
	}
	_, used := c.mustGet(t, key("used", 10), fetchBytes(10))
	for _, name := range []string{"a", "b", "a", "c"} {
		_, release := c.mustGet(t, key(name, 10), fetchBytes(10))
		release()
		release() // a second call has no effect
	}
	_, release := c.mustGet(t, key("a", 10), failFetch)
	release()
	if _, _, err := c.Get(t.Context(), key("b", 10), failFetch); err == nil {
		t.Error("got b in the cache, want it evicted")
	}
	_, release = c.mustGet(t, key("used", 10), failFetch)
	release()
	if s := c.Stats(); s.Files != 3 || s.Bytes != 30 || s.Evicted != 1 {
		t.Errorf("got %+v, want 3 files, 30 bytes and 1 eviction", s)
	}
	// Files in use may exceed the limit; they are evicted after their release.
	_, big := c.mustGet(t, key("big", 100), fetchBytes(100))
	_, second := c.mustGet(t, key("used", 10), failFetch)
	used()
	second()
	big()
	if s := c.Stats(); s.Bytes > 30 {
		t.Errorf("got %+v with nothing in use, want at most 30 bytes", s)
	}
}

func TestShrink(t *testing.T) {
	c, err := Open(t.TempDir(), 1000)
	if err != nil {
		t.Fatal(err)
	}
	_, used := c.mustGet(t, key("used", 10), fetchBytes(10))
	defer used()
	for _, name := range []string{"a", "b", "c"} {
		_, release := c.mustGet(t, key(name, 10), fetchBytes(10))
		release()
	}
	for _, step := range []struct{ bytes, gained, left int64 }{{0, 0, 40}, {11, 20, 20}, {1000, 10, 10}} {
		freed, err := c.Shrink(step.bytes)
		if err != nil || freed != step.gained || c.Stats().Bytes != step.left {
			t.Errorf("shrunk by %d: gained %d, %v, %d are left; want %d and %d",
				step.bytes, freed, err, c.Stats().Bytes, step.gained, step.left)
		}
	}
	c.mustGet(t, key("used", 10), failFetch)
}

func TestConcurrentGetsShareFetch(t *testing.T) {
	c, err := Open(t.TempDir(), 1000)
	if err != nil {
		t.Fatal(err)
	}
	var fetches atomic.Int32
	var all sync.WaitGroup
	for range 50 {
		all.Go(func() {
			_, release, err := c.Get(t.Context(), key("x", 5), func(ctx context.Context, w io.Writer) error {
				fetches.Add(1)
				return fetchBytes(5)(ctx, w)
			})
			if err != nil {
				t.Error(err)
				return
			}
			release()
		})
	}
	all.Wait()
	if n := fetches.Load(); n != 1 {
		t.Errorf("got %d fetches, want 1", n)
	}
}

// TestWaiterContinuesCanceledFetch checks that a waiter repeats a canceled fetch.
func TestWaiterContinuesCanceledFetch(t *testing.T) {
	c, err := Open(t.TempDir(), 1000)
	if err != nil {
		t.Fatal(err)
	}
	first, cancel := context.WithCancel(t.Context())
	started := make(chan struct{})
	failed := make(chan error)
	go func() {
		_, _, err := c.Get(first, key("x", 5), func(ctx context.Context, _ io.Writer) error {
			close(started)
			<-ctx.Done()
			return ctx.Err()
		})
		failed <- err
	}()
	<-started
	second := make(chan error)
	go func() {
		_, release, err := c.Get(t.Context(), key("x", 5), fetchBytes(5))
		if err == nil {
			release()
		}
		second <- err
	}()
	cancel()
	if err := <-failed; !errors.Is(err, context.Canceled) {
		t.Errorf("the first: got %v, want context.Canceled", err)
	}
	if err := <-second; err != nil {
		t.Errorf("the second: %v", err)
	}
}

func TestSizeMismatchIsNotCached(t *testing.T) {
	dir := t.TempDir()
	c, err := Open(dir, 1000)
	if err != nil {
		t.Fatal(err)
	}
	if _, _, err := c.Get(t.Context(), key("short", 10), fetchBytes(9)); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("too short: got %v, want io.ErrUnexpectedEOF", err)
	}
	if _, _, err := c.Get(t.Context(), key("long", 10), fetchBytes(11)); !errors.Is(err, errTooLong) {
		t.Errorf("too long: got %v, want errTooLong", err)
	}
	if left, _ := os.ReadDir(dir); len(left) > 0 {
		t.Errorf("got the files %v, want none", left)
	}
}

func TestOpenKeepsCompleteFiles(t *testing.T) {
	dir := t.TempDir()
	c, err := Open(dir, 1000)
	if err != nil {
		t.Fatal(err)
	}
	for i := range 5 {
		_, release := c.mustGet(t, key(fmt.Sprint(i), 10), fetchBytes(10))
		release()
	}
	cut, release := c.mustGet(t, key("cut", 10), fetchBytes(10))
	release()
	if err := errors.Join(os.Chmod(cut, 0o600), os.Truncate(cut, 4)); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "x"+partialSuffix), []byte("half"), 0o600); err != nil {
		t.Fatal(err)
	}
	writable, release := c.mustGet(t, key("without its mode yet", 10), fetchBytes(10))
	release()
	if err := os.Chmod(writable, 0o600); err != nil {
		t.Fatal(err)
	}
	if c, err = Open(dir, 30); err != nil {
		t.Fatal(err)
	}
	if s := c.Stats(); s.Files != 3 || s.Bytes != 30 {
		t.Errorf("got %+v, want 3 files and 30 bytes", s)
	}
	if left, _ := os.ReadDir(dir); len(left) != 3 {
		t.Errorf("got the files %v, want 3", left)
	}
}

// TestFilesKeepTimeAndMode checks that the same content is stored once for each modification time and mode.
func TestFilesKeepTimeAndMode(t *testing.T) {
	c, err := Open(t.TempDir(), 1000)
	if err != nil {
		t.Fatal(err)
	}
	plain := NewKey("", "sha256:x", 3)
	tool, old := plain, plain
	tool.Exec, tool.Modified, old.Modified = true, 1_700_000_000_123_456_789, 1
	paths := map[string]bool{}
	for _, k := range []Key{plain, tool, old, tool} {
		path, release, err := c.Get(t.Context(), k, fetchBytes(3))
		if err != nil {
			t.Fatal(err)
		}
		defer release()
		paths[path] = true
		info, err := os.Stat(path)
		if err != nil || info.Mode()&0o111 != 0 != k.Exec || k.Modified != 0 && info.ModTime().UnixNano() != k.Modified {
			t.Errorf("%+v: got %v, %v, want the key's mode and time", k, info, err)
		}
	}
	if len(paths) != 3 {
		t.Errorf("got the paths %v, want 3", paths)
	}
}

// TestBytesByOrigin checks the bytes per origin, also after a restart and after evictions.
func TestBytesByOrigin(t *testing.T) {
	dir := t.TempDir()
	c, err := Open(dir, 100)
	if err != nil {
		t.Fatal(err)
	}
	for i, origin := range []string{"aa", "bb", "aa", ""} {
		k := key(fmt.Sprint(i), int64(10*(i+1)))
		k.Origin = origin
		_, release := c.mustGet(t, k, fetchBytes(k.Size))
		release()
	}
	if got := fmt.Sprint(c.BytesByOrigin()); got != "map[aa:40 bb:20]" {
		t.Errorf("got %s, want map[aa:40 bb:20]", got)
	}
	if _, err := c.Shrink(1); err != nil { // the oldest, of 10 bytes
		t.Fatal(err)
	}
	for range 2 {
		if got := fmt.Sprint(c.BytesByOrigin()); got != "map[aa:30 bb:20]" {
			t.Errorf("got %s, want map[aa:30 bb:20]", got)
		}
		if c, err = Open(dir, 100); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := c.Shrink(100); err != nil || len(c.BytesByOrigin()) != 0 {
		t.Errorf("got %v, %v, want an empty cache", c.BytesByOrigin(), err)
	}
}

// TestSizes checks files that stay in memory until they are complete, and larger ones.
func TestSizes(t *testing.T) {
	dir := t.TempDir()
	c, err := Open(dir, 1<<20)
	if err != nil {
		t.Fatal(err)
	}
	for _, size := range []int64{0, 1, spillThreshold - 1, spillThreshold, spillThreshold + 1, 3*spillThreshold + 7} {
		for _, known := range []int64{size, UnknownSize} {
			want := strings.Repeat("abcdefg", int(size)/7+1)[:size]
			path, release, err := c.Get(t.Context(), key(fmt.Sprint(size), known), func(_ context.Context, w io.Writer) error {
				_, err := io.CopyBuffer(w, struct{ io.Reader }{strings.NewReader(want)}, make([]byte, 1000))
				return err
			})
			if err != nil {
				t.Fatal(err)
			}
			if got, err := os.ReadFile(path); err != nil || string(got) != want {
				t.Errorf("%d bytes: got %d in the cache, %v, want all", size, len(got), err)
			}
			release()
		}
		failed := errors.New("failed")
		if _, _, err := c.Get(t.Context(), key("broken", size+1), func(_ context.Context, w io.Writer) error {
			return errors.Join(failed, fetchBytes(size)(t.Context(), w))
		}); !errors.Is(err, failed) {
			t.Errorf("%d bytes and a failure: got %v, want %v", size, err, failed)
		}
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) != 12 {
		t.Errorf("got %d files, %v, want 12", len(left), err)
	}
}

// TestMakesWayOnASmallDisk: the copies of finished items filled the disk of an SSH host, and later items failed.
func TestMakesWayOnASmallDisk(t *testing.T) {
	const disk, size = 16 << 20, 1 << 20
	c, err := Open(t.TempDir(), 1<<30)
	if err != nil {
		t.Fatal(err)
	}
	c.FreeSpace = func() (int64, error) { return disk - c.bytes, nil }
	for i := range 10 {
		_, release := c.mustGet(t, key(fmt.Sprint(i), size), fetchBytes(size))
		release()
		if free := disk - c.bytes; free < 12*size {
			t.Fatalf("file %d: got %d free bytes, want space for its task", i, free)
		}
	}
	if c.bytes < 2*size {
		t.Errorf("got %d bytes in the cache, want it to keep what fits", c.bytes)
	}
}
