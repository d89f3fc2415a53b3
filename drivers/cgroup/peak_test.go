package cgroup

import (
	"os"
	"path/filepath"
	"strconv"
	"testing"
)

// TestPeak uses plain files. A file that is open only for reading rejects a write, like memory.peak before Linux 6.12.
func TestPeak(t *testing.T) {
	const mib = 1 << 20
	for _, tc := range []struct {
		name                    string
		resets                  bool
		limit                   int64
		usageBefore, peakBefore int64
		usageAfter, peak        int64
		want                    int64
		measuresNext            bool
	}{
		{"an earlier program took more, and the peak stays", false, 0, mib, 200 * mib, mib, 200 * mib, 0, false},
		{"this program took more", false, 0, mib, 200 * mib, mib, 300 * mib, 299 * mib, false},
		{"small ones", false, 0, 0, 2 * mib, 0, 3 * mib, 3 * mib, true},
		{"the kernel resets the peak", true, 0, mib, 200 * mib, mib, 5 * mib, 4 * mib, true},
		{"much is left, without a limit", true, 0, 100 * mib, 0, 100 * mib, 140 * mib, 40 * mib, false},
		{"much is left, and reclaimed at the limit", true, 128 * mib, 100 * mib, 0, 128 * mib, 128 * mib, 0, false},
	} {
		dir := t.TempDir()
		set := func(name string, n int64) {
			t.Helper()
			writeFile(t, dir, name, strconv.FormatInt(n, 10)+"\n")
		}
		set("usage", tc.usageBefore)
		set("peak", tc.peakBefore)
		g := &Group{limits: Limits{Memory: tc.limit}, usage: open(t, dir, "usage", os.O_RDONLY)}
		g.peak = open(t, dir, "peak", map[bool]int{true: os.O_RDWR, false: os.O_RDONLY}[tc.resets])
		g.Reset()
		set("usage", tc.usageAfter)
		set("peak", tc.peak)
		if got := g.Peak(); got != tc.want {
			t.Errorf("%s: peak is %d MiB, want %d", tc.name, got>>20, tc.want>>20)
		}
		if got := g.Measures(); got != tc.measuresNext {
			t.Errorf("%s: got Measures %v, want %v", tc.name, got, tc.measuresNext)
		}
	}
}

func open(t *testing.T, dir, name string, mode int) *os.File {
	t.Helper()
	f, err := os.OpenFile(filepath.Join(dir, name), mode, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { f.Close() })
	return f
}
