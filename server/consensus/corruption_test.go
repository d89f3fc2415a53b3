package consensus_test

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/sheaf-run/agent/internal/testkit/inconclusive"
	"github.com/sheaf-run/agent/internal/testkit/seeded"
	"github.com/sheaf-run/agent/server/consensus"
)

// writeLog creates a data directory with a log of n entries, and returns its log file.
func writeLog(t *testing.T, n int) (dir, log string, want [][]byte) {
	t.Helper()
	dir = t.TempDir()
	m := start(t, options{dir: dir}).awaitLeadership(t)
	want = commands(0, n)
	for _, c := range want {
		m.apply(t, string(c))
	}
	if err := m.stop(); err != nil {
		t.Fatal(err)
	}
	return dir, filepath.Join(dir, "raft", "log.db"), want
}

// reopen starts a server on dir and returns its commands, or the error that it failed with.
func reopen(t *testing.T, dir string) ([][]byte, error) {
	t.Helper()
	m := start(t, options{dir: dir})
	select {
	case <-m.terms:
	case err := <-m.done:
		m.done <- nil
		return nil, err
	case <-time.After(waitTimeout):
		inconclusive.Fatalf(t, "timed out waiting for the server to lead or fail")
	}
	got := m.machine.all()
	return got, m.stop()
}

// nonzeroOffsets returns the positions of the nonzero bytes of b, where a flipped bit can matter.
func nonzeroOffsets(b []byte) []int {
	var offsets []int
	for i, c := range b {
		if c != 0 {
			offsets = append(offsets, i)
		}
	}
	return offsets
}

// A flipped byte anywhere in the log file is either reported or has no effect. It never causes a crash, or different
// or missing commands.
func TestFlippedBytesOfTheLog(t *testing.T) {
	t.Parallel() // it waits for the disk
	dir, log, want := writeLog(t, 120)
	intact, err := os.ReadFile(log)
	if err != nil {
		t.Fatal(err)
	}
	page := os.Getpagesize()
	rng := seeded.Rand(1, 2)
	candidates := nonzeroOffsets(intact)
	offsets := []int{0, 8, 10, 12, 16, 20, 40, 60, 72, page, page + 16, page + 60} // the meta pages
	for range 80 {
		offsets = append(offsets, candidates[rng.IntN(len(candidates))])
	}
	for p := 2; p*page < len(intact); p++ { // header and first elements of each page
		for _, off := range []int{0, 8, 10, 12, 16, 20, 24, 28} {
			if i := p*page + off; intact[i] != 0 || p < 6 {
				offsets = append(offsets, i)
			}
		}
		if len(offsets) > 200 {
			break
		}
	}
	detected := 0
	for _, i := range offsets {
		corrupted := bytes.Clone(intact)
		corrupted[i] ^= 1 << rng.IntN(8)
		// A new file, because bbolt keeps its lock on the old one if it has panicked while opening it.
		if err := errors.Join(os.Remove(log), os.WriteFile(log, corrupted, 0o600)); err != nil {
			t.Fatal(err)
		}
		got, err := reopen(t, dir)
		switch {
		case errors.Is(err, consensus.ErrCorrupt):
			detected++
		case err != nil:
			t.Fatalf("byte %d flipped: got %v, want ErrCorrupt", i, err)
		case len(got) < len(want) || fmt.Sprint(got[:len(want)]) != fmt.Sprint(want):
			t.Fatalf("byte %d flipped: got %d commands and no error, want %d", i, len(got), len(want))
		}
	}
	if detected < 50 {
		t.Errorf("got %d of %d flips detected, want at least 50: the test flips unused bytes", detected, len(offsets))
	}
}

func TestTruncatedLog(t *testing.T) {
	dir, log, _ := writeLog(t, 120)
	intact, err := os.ReadFile(log)
	if err != nil {
		t.Fatal(err)
	}
	end := nonzeroOffsets(intact)[len(nonzeroOffsets(intact))-1]
	for _, n := range []int{0, 1, 100, 4096, 4097, 8192, 16384, end / 2, end - 4096} {
		if err := os.WriteFile(log, intact[:n], 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := reopen(t, dir); !errors.Is(err, consensus.ErrCorrupt) {
			t.Errorf("truncated to %d bytes: got %d commands and %v, want ErrCorrupt", n, len(got), err)
		}
	}
	if err := os.Remove(log); err != nil {
		t.Fatal(err)
	}
	if _, err := reopen(t, dir); !errors.Is(err, consensus.ErrCorrupt) {
		t.Errorf("log removed: got %v, want ErrCorrupt", err)
	}
}

// A corrupt latest snapshot is reported. The server must not use the older one instead: the log entries after that are gone.
func TestCorruptSnapshot(t *testing.T) {
	t.Parallel() // it waits for the disk
	dir := t.TempDir()
	m := start(t, options{dir: dir}).awaitLeadership(t)
	big := string(bytes.Repeat([]byte("x"), 60<<10))
	snapshots := func(pattern string) []string {
		found, err := filepath.Glob(filepath.Join(dir, "raft", "snapshots", pattern))
		if err != nil {
			t.Fatal(err)
		}
		return found
	}
	// The commands end when the second snapshot begins. If they went on while it is written, a third could become due.
	applied := 0
	for ; len(snapshots("*.snap*")) < 2; applied++ {
		if applied == 5000 {
			t.Fatalf("after %d commands of 60 kB: got the snapshots %q, want 2", applied, snapshots("*"))
		}
		m.apply(t, big)
	}
	if err := m.stop(); err != nil { // it waits for the snapshot
		t.Fatal(err)
	}
	found := snapshots("*.snap")
	if len(found) != 2 {
		t.Fatalf("got the snapshots %q, want 2", snapshots("*"))
	}
	newest := found[1]
	// Entries appended during a snapshot must not trigger the next one: it would be redundant, and the log would go
	// back beyond both.
	const minGap = 16 << 20 / (60 << 10)
	if a, b := snapshotIndex(t, found[0]), snapshotIndex(t, newest); b-a < minGap {
		t.Fatalf("got %d entries between snapshots, want at least %d", b-a, minGap)
	}
	intact, err := os.ReadFile(newest)
	if err != nil {
		t.Fatal(err)
	}
	for _, i := range []int{0, 22, 24, 30, 200, len(intact) / 2, len(intact) - 1} {
		corrupted := bytes.Clone(intact)
		corrupted[i] ^= 4
		if err := os.WriteFile(newest, corrupted, 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := reopen(t, dir); !errors.Is(err, consensus.ErrCorrupt) && !errors.Is(err, consensus.ErrForeign) {
			t.Errorf("byte %d flipped: got %v, want ErrCorrupt or ErrForeign", i, err)
		}
	}
	later := bytes.Replace(intact, []byte("sheaf-raft-snapshot 1"), []byte("sheaf-raft-snapshot 2"), 1)
	if err := os.WriteFile(newest, later, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := reopen(t, dir); !errors.Is(err, consensus.ErrForeign) {
		t.Errorf("newer format: got %v, want ErrForeign", err)
	}
	if after, err := os.ReadFile(newest); err != nil || !bytes.Equal(after, later) {
		t.Errorf("newer format: got a modified snapshot (%v), want it unchanged", err)
	}
	for _, n := range []int{0, 10, 40, len(intact) - 1} {
		if err := os.WriteFile(newest, intact[:n], 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := reopen(t, dir); !errors.Is(err, consensus.ErrCorrupt) {
			t.Errorf("truncated to %d bytes: got %v, want ErrCorrupt", n, err)
		}
	}
	newer := bytes.Replace(intact, []byte("snapshot 1\n"), []byte("snapshot 2\n"), 1)
	if err := os.WriteFile(newest, newer, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := reopen(t, dir); !errors.Is(err, consensus.ErrForeign) || errors.Is(err, consensus.ErrCorrupt) {
		t.Errorf("newer format: got %v, want only ErrForeign", err)
	}
	if after, err := os.ReadFile(newest); err != nil || !bytes.Equal(after, newer) || bytes.Equal(newer, intact) {
		t.Errorf("newer format: got a modified snapshot (%v), want it unchanged", err)
	}
	if err := os.Remove(newest); err != nil {
		t.Fatal(err)
	}
	if _, err := reopen(t, dir); !errors.Is(err, consensus.ErrCorrupt) {
		t.Errorf("snapshot removed: got %v, want ErrCorrupt", err)
	}
	if err := os.WriteFile(newest, intact, 0o600); err != nil {
		t.Fatal(err)
	}
	if got, err := reopen(t, dir); err != nil || len(got) != applied {
		t.Errorf("snapshot restored: got %d commands (%v), want %d", len(got), err, applied)
	}
}

// snapshotIndex returns the last index of a snapshot, from the name of its file.
func snapshotIndex(t *testing.T, path string) (index int) {
	t.Helper()
	if _, err := fmt.Sscanf(filepath.Base(path), "%d-", &index); err != nil {
		t.Fatalf("%s: %v", path, err)
	}
	return index
}
