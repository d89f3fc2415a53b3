package store

import (
	"bytes"
	"context"
	"os"
	"testing"

	"pgregory.net/rapid"
)

// TestLogsWithGaps copies logs with gaps, with restarts in between, and limits long ones with TruncateStdout. The missing bytes are
// counted exactly, and all others are at their original offsets.
func TestLogsWithGaps(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		dir, err := os.MkdirTemp("/dev/shm", "store-cut")
		must(t, err)
		defer os.RemoveAll(dir)
		const limit = 40 << 10
		reopen := func() (*Store, *Run, *Logs) {
			s, err := Open(dir, Options{Stderr: limit})
			must(t, err)
			r := run(t, s)
			l, err := r.Logs(Key{1, 1})
			must(t, err)
			return s, r, l
		}
		s, r, l := reopen()
		again := func() {
			if rapid.Bool().Draw(t, "restart") {
				must(t, l.Sync())
				crash(s)
				s, r, l = reopen()
			}
		}
		sizes := []int{0, 1, 100, InlineLog, 3 * InlineLog, 200 << 10}
		head, tail := rapid.SampledFrom(sizes).Draw(t, "head"), rapid.SampledFrom(sizes).Draw(t, "tail")
		missing := rapid.SampledFrom([]int{0, 1, 5000, 1 << 20}).Draw(t, "missing")
		write(t, l, false, stream(0, head))
		again()
		must(t, l.Skip(false, int64(missing), int64(tail)))
		again()
		write(t, l, false, stream(head+missing, tail))
		again()
		total, kept := head+missing+tail, head+tail
		if rapid.Bool().Draw(t, "yield") {
			must(t, l.TruncateStdout())
			kept = min(kept, limit)
			if missing == 0 && rapid.Bool().Draw(t, "more") {
				write(t, l, false, stream(total, limit))
				total, kept = total+limit, min(kept+limit, limit)
			}
		}
		if rapid.Bool().Draw(t, "settle") {
			must(t, l.Finalize())
		}
		must(t, r.Append(record(1, 1), l))
		must(t, s.Sync())
		rec, err := r.Record(1, 1)
		must(t, err)
		if want := (LogInfo{int64(total), int64(total - kept)}); rec.Stdout != want {
			t.Fatalf("got %+v, want %+v", rec.Stdout, want)
		}
		lr, err := r.OpenLog(context.Background(), 1, 1, false, false)
		must(t, err)
		off, data, dropped := readPieces(t, lr)
		have := 0
		for i := range off {
			if !bytes.Equal(data[i], stream(int(off[i]), len(data[i]))) {
				t.Fatalf("wrong bytes at %d", off[i])
			}
			have += len(data[i])
		}
		if have != kept || tail > 0 && int(dropped) != total-kept {
			t.Fatalf("got %d bytes and %d dropped, want %d and %d", have, dropped, kept, total-kept)
		}
		must(t, lr.Close())
		must(t, s.Close())
	})
}

// TestOlderStdoutLimitIsLifted checks containers started by an earlier agent, which limited stdout like stderr. The next
// agent keeps all output from then on.
func TestOlderStdoutLimitIsLifted(t *testing.T) {
	const limit, total = 40 << 10, 300 << 10
	dir := t.TempDir()
	s, err := Open(dir, Options{Stdout: limit, Stderr: limit})
	must(t, err)
	l, err := run(t, s).Logs(Key{1, 1})
	must(t, err)
	write(t, l, false, stream(0, limit))
	must(t, l.Sync())
	crash(s)
	s, err = Open(dir, Options{Stderr: limit})
	must(t, err)
	defer s.Close()
	r := run(t, s)
	l, err = r.Logs(Key{1, 1})
	must(t, err)
	write(t, l, false, stream(limit, total-limit))
	must(t, r.Append(record(1, 1), l))
	must(t, s.Sync())
	if got := readLog(t, r, 1, 1, false); got != string(stream(0, total)) {
		t.Errorf("got %d bytes, want the %d that were written", len(got), total)
	}
}
