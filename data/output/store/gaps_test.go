package store

import (
	"fmt"
	"testing"
)

// TestGaps checks that logs with missing bytes are found, including those of versions that did not set flagComplete, and
// that no other records are read.
func TestGaps(t *testing.T) {
	dir := t.TempDir()
	s, err := Open(dir, Options{Stdout: 40 << 10, Stderr: 20 << 10})
	must(t, err)
	r := run(t, s)
	long := string(stream(0, 41<<10))
	add(t, r, record(0, 1), "short", "")
	add(t, r, record(1, 1), long, "")
	add(t, r, record(2, 1), "", long)
	add(t, r, record(2, 2), "", "")
	add(t, r, record(3, 1), long[:40<<10], "")
	add(t, r, record(700, 1), long, long)
	must(t, s.Sync())
	const want = "1.1:1024,0 2.1:0,21504 700.1:1024,21504 "
	for when, prepare := range map[string]func(){
		"noted": func() {},
		"of an older index": func() {
			must(t, r.lock(false))
			defer r.mu.Unlock()
			all := []int{0, 1, 2, 3, 700}
			must(t, r.updateEntries(len(all), func(i int) int { return all[i] }, func(_ int, e entry) (entry, bool, error) {
				e.flags &^= flagComplete
				return e, true, nil
			}))
		},
		"made again": func() {
			must(t, r.lock(false))
			defer r.mu.Unlock()
			must(t, r.rebuild())
		},
	} {
		prepare()
		got := ""
		for rec, err := range r.Gaps() {
			must(t, err)
			got += fmt.Sprintf("%d.%d:%d,%d ", rec.Partition, rec.Attempt, rec.Stdout.Dropped, rec.Stderr.Dropped)
		}
		if got != want {
			t.Errorf("%s: got %q, want %q", when, got, want)
		}
		if e, err := r.entry(0); err != nil || e.flags&flagComplete == 0 {
			t.Errorf("%s: got no flagComplete (%v), want it set", when, err)
		}
	}
	must(t, s.Close())
}
