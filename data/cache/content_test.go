package cache

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sheaf-run/agent/data/source"
)

func mustOpen(t *testing.T, dir string, limit int64) *Cache {
	t.Helper()
	c, err := Open(dir, limit)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func TestContentIsFetchedOnceForAllTimes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var fetches atomic.Int32
		get := func(c *Cache, seconds int64) {
			k := key("a", 3)
			k.Modified = seconds * 1e9
			path, release, err := c.Get(t.Context(), k, func(ctx context.Context, w io.Writer) error {
				fetches.Add(1)
				time.Sleep(time.Second)
				return fetchBytes(3)(ctx, w)
			})
			if err != nil {
				t.Error(err)
				return
			}
			defer release()
			data, _ := os.ReadFile(path)
			if info, _ := os.Stat(path); string(data) != "xxx" || info.ModTime().Unix() != seconds {
				t.Errorf("got %q and %v, want xxx and time %d", data, info, seconds)
			}
		}
		c := mustOpen(t, t.TempDir(), 100)
		var callers sync.WaitGroup
		for i := range int64(16) {
			callers.Go(func() { get(c, 1+i/2) })
		}
		callers.Wait()
		get(c, 20)
		get(mustOpen(t, c.dir, 100), 21)
		c.Shrink(100)
		if fetches.Load() != 1 || c.Stats().Files != 0 {
			t.Errorf("got %d fetches and %d files in use, want 1 and 0", fetches.Load(), c.Stats().Files)
		}
	})
}

// sharedSource has files of "h" at their holder, and of "p" at their other readers.
type sharedSource struct {
	source.Source
	size    int
	peerErr error
}

type sharedBody struct {
	io.Reader
	sharedSource
}

func (sharedSource) Close() error { return nil }

func (s sharedSource) Transfer(context.Context, string, string) (io.ReadCloser, int64, bool) {
	return sharedBody{strings.NewReader(strings.Repeat("h", s.size)), s}, int64(s.size), true
}

func (b sharedBody) FetchShared(_ context.Context, to *os.File) error {
	_, err := to.WriteAt(bytes.Repeat([]byte("p"), b.size), 0)
	return errors.Join(err, b.peerErr)
}

func (s *Source) mustRead(t *testing.T, identity string) string {
	t.Helper()
	path, release, err := s.Fetch(t.Context(), "f", identity)
	if err != nil {
		t.Fatal(err)
	}
	defer release()
	data, _ := os.ReadFile(path)
	return string(data)
}

func TestSharedFetch(t *testing.T) {
	for _, c := range []struct {
		shared bool
		from   sharedSource
		want   string
	}{
		{true, sharedSource{size: minSharedBytes}, "p"},
		{true, sharedSource{size: minSharedBytes, peerErr: io.ErrUnexpectedEOF}, "h"},
		{true, sharedSource{size: minSharedBytes - 1}, "h"},
		{false, sharedSource{size: minSharedBytes}, "h"},
	} {
		s := &Source{Source: c.from, Shared: c.shared, Cache: mustOpen(t, t.TempDir(), 0)}
		if got := s.mustRead(t, "v1"); got != strings.Repeat(c.want, c.from.size) {
			t.Errorf("%+v: got %d bytes, %d from peers, want only %q", c, len(got), strings.Count(got, "p"), c.want)
		}
	}
}

func TestRetainKeepsTheLatestVersion(t *testing.T) {
	s := &Source{Source: sharedSource{size: 3}, Retain: true, Cache: mustOpen(t, t.TempDir(), 1)}
	for _, version := range []string{"v1", "v1", "v2", "v2"} {
		s.mustRead(t, version)
	}
	if got := s.Cache.Stats(); got.Misses != 2 || got.Files != 1 {
		t.Errorf("got %+v, want 2 misses and 1 file", got)
	}
	s.Close()
	s.mustRead(t, "v3")
	if got := s.Cache.Stats().Files; got != 0 {
		t.Errorf("after Close: got %d files, want 0", got)
	}
}

// TestDamageDoesNotSpread: a corrupt file was copied for each other modification time.
func TestDamageDoesNotSpread(t *testing.T) {
	c, k := mustOpen(t, t.TempDir(), 100), NewKey("", fmt.Sprintf("sha256:%x", sha256.Sum256([]byte("xxx"))), 3)
	for _, damage := range []string{"bad", "x", ""} {
		k.Modified++
		path, release, err := c.Get(t.Context(), k, fetchBytes(3))
		if got, _ := os.ReadFile(path); err != nil || string(got) != "xxx" {
			t.Fatalf("got %q, %v, want xxx", got, err)
		}
		if err := errors.Join(os.Chmod(path, 0o600), os.WriteFile(path, []byte(damage), 0o600)); err != nil {
			t.Fatal(err)
		}
		release()
	}
}
