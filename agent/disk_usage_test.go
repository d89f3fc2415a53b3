package agent

import (
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// TestDiskUsage: every part of a data directory is measured, and nothing of running tasks, whose directories may have
// other disks mounted.
func TestDiskUsage(t *testing.T) {
	dir := t.TempDir()
	for path, blocks := range map[string]int{
		"server/raft/log/1": 1, "server/replaced/a": 1, "server/manifests/r/1": 3, "client/cache/f": 4, "client-2/cache/f": 4,
		"client/store/runs/r/seg-00000001": 5, "client/store/runs/r/out/0.1/o/f": 6, "client/store/runs/r/log/0.1.out": 7,
		"client/work/r/0.1/input": 100, "client/tmp/x": 100, "audit/audit.log": 2, "gossip/keyring.json": 100,
	} {
		path = filepath.Join(dir, path)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, make([]byte, blocks<<16), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	got := map[string]int64{}
	if err := measureParts(t.Context(), dir, got); err != nil {
		t.Fatal(err)
	}
	for part := range got {
		got[part] >>= 16 // directories take some KiB
	}
	if want := map[string]int64{"raft": 2, "manifests": 3, "cache": 8, "outputs": 11, "logs": 7, "audit": 2}; !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

// TestDiskUsageIsMeasuredOnDemand: nothing is measured until the result is requested, and then not again for minutes.
func TestDiskUsageIsMeasuredOnDemand(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		u := newDiskUsage(dir, slog.New(slog.DiscardHandler))
		go func() { _ = u.Run(t.Context()) }()
		put := func(part string) {
			if err := os.MkdirAll(filepath.Join(dir, part, "x"), 0o700); err != nil {
				t.Fatal(err)
			}
		}
		parts := func() []string {
			u.Last()
			synctest.Wait()
			return slices.Sorted(maps.Keys(u.Last()))
		}
		put("audit")
		if got := parts(); !slices.Equal(got, []string{"audit"}) {
			t.Errorf("got parts %v, want audit", got)
		}
		put("client/cache")
		time.Sleep(minMeasureInterval - time.Second)
		if got := parts(); !slices.Equal(got, []string{"audit"}) {
			t.Errorf("before the interval: got parts %v, want audit", got)
		}
		time.Sleep(time.Second)
		if got := parts(); !slices.Equal(got, []string{"audit", "cache"}) {
			t.Errorf("after the interval: got parts %v, want audit and cache", got)
		}
	})
}
