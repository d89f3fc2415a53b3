package store

import (
	"bytes"
	"context"
	"os"
	"testing"
)

// TestOneEndlessLine writes a gigabyte without a newline. The log keeps its head and tail within the limit, on disk
// too, counts the dropped bytes, and readers of lines get no more than that.
func TestOneEndlessLine(t *testing.T) {
	const limit, total = 256 << 10, 1 << 30
	dir, err := os.MkdirTemp("/dev/shm", "store-line")
	must(t, err)
	defer os.RemoveAll(dir)
	s := open(t, dir)
	r := run(t, s)
	key := Key{3, 1}
	l, err := r.Logs(key)
	must(t, err)
	chunk := bytes.Repeat([]byte("x"), 64<<10)
	write(t, l, false, append([]byte("first"), chunk[5:]...))
	for range total/len(chunk) - 2 {
		write(t, l, false, chunk)
	}
	write(t, l, false, append(bytes.Clone(chunk[4:]), "last"...))

	check := func(when string) {
		t.Helper()
		info, err := os.Stat(r.logName(key, 0))
		must(t, err)
		if info.Size() > limit+ringSlack+ringHeaderLen {
			t.Errorf("%s: got a file of %d bytes, want about the limit of %d", when, info.Size(), limit)
		}
		lr, err := r.OpenLog(context.Background(), 3, 1, false, false)
		must(t, err)
		defer lr.Close()
		off, data, dropped := readPieces(t, lr)
		all := bytes.Join(data, nil)
		if dropped != total-limit || len(all) != limit || !bytes.HasPrefix(all, []byte("firstx")) ||
			!bytes.HasSuffix(all, []byte("xlast")) {
			t.Errorf("%s: got %d bytes kept and %d dropped, from %.8q to %q; want head and tail",
				when, len(all), dropped, all, all[max(0, len(all)-8):])
		}
		cuts, pos := 0, int64(0)
		for i := range off {
			if off[i] != pos {
				cuts++
			}
			pos = off[i] + int64(len(data[i]))
		}
		if cuts != 1 || pos != total {
			t.Errorf("%s: got %d gaps up to %d, want one", when, cuts, pos)
		}
		lines, err := r.OpenLog(context.Background(), 3, 1, false, false)
		must(t, err)
		defer lines.Close()
		must(t, lines.SeekLines(1))
		if _, data, _ := readPieces(t, lines); !bytes.HasSuffix(bytes.Join(data, nil), []byte("xlast")) {
			t.Errorf("%s the last line does not end as the log does", when)
		}
	}
	check("while it runs")
	if tail := l.Tail(false, 100); len(tail) > 100 || !bytes.HasSuffix(tail, []byte("last")) {
		t.Errorf("got a tail of %d bytes, %q, want the last 100", len(tail), tail)
	}
	must(t, r.Append(record(3, 1), l))
	must(t, s.Sync())
	check("in the end")
	rec, err := r.Record(3, 1)
	must(t, err)
	if rec.Stdout.Size != total || rec.Stdout.Dropped != total-limit {
		t.Errorf("got %+v, want all but the limit dropped", rec.Stdout)
	}
	must(t, s.Close())
}
