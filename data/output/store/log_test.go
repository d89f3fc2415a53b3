package store

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"testing"
	"testing/synctest"

	"pgregory.net/rapid"

	"github.com/sheaf-run/agent/sheaf"
)

// stream returns n bytes whose content depends on their offset.
func stream(from, n int) []byte {
	b := make([]byte, n)
	for i := range b {
		b[i] = byte((from + i) * 31 >> 3)
		if (from+i)%61 == 60 {
			b[i] = '\n'
		}
	}
	return b
}

// readPieces reads a whole log and returns its pieces and their offsets.
func readPieces(t fataler, r *LogReader) (off []int64, data [][]byte, dropped int64) {
	t.Helper()
	for {
		p, err := r.Next()
		if errors.Is(err, io.EOF) {
			return off, data, dropped
		}
		must(t, err)
		dropped += p.Dropped
		off = append(off, p.Offset)
		data = append(data, bytes.Clone(p.Data))
	}
}

// TestLogModel writes logs of random length in random pieces, with restarts, and compares them with the data read.
func TestLogModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		dir, err := os.MkdirTemp("/dev/shm", "store-log")
		must(t, err)
		defer os.RemoveAll(dir)
		limit := int64(rapid.SampledFrom([]int{1 << 10, 40 << 10, 200 << 10}).Draw(t, "limit"))
		reopen := func() (*Store, *Run, *Logs) {
			s, err := Open(dir, Options{Stdout: limit, Stderr: limit})
			must(t, err)
			r := run(t, s)
			l, err := r.Logs(Key{1, 1})
			must(t, err)
			return s, r, l
		}
		s, r, l := reopen()
		written := 0
		check := func(lr *LogReader) {
			t.Helper()
			defer lr.Close()
			off, data, dropped := readPieces(t, lr)
			pos, have := int64(0), int64(0)
			for i := range off {
				if !bytes.Equal(data[i], stream(int(off[i]), len(data[i]))) {
					t.Fatalf("wrong bytes at %d", off[i])
				}
				if off[i] < pos {
					t.Fatalf("got a piece at %d, want it after %d", off[i], pos)
				}
				pos = off[i] + int64(len(data[i]))
				have += int64(len(data[i]))
			}
			if pos != int64(written) || have+dropped != pos {
				t.Fatalf("got end %d, want %d; %d bytes and %d dropped", pos, written, have, dropped)
			}
			if want := min(int64(written), limit); have < want || have > max(want, InlineLog) {
				t.Fatalf("got %d bytes of %d, want the limit of %d", have, written, limit)
			}
		}
		for range rapid.IntRange(0, 12).Draw(t, "writes") {
			n := rapid.SampledFrom([]int{1, 100, 8 << 10, InlineLog, InlineLog + 1, 64 << 10}).Draw(t, "n")
			write(t, l, true, stream(written, n))
			written += n
			switch rapid.IntRange(0, 5).Draw(t, "then") {
			case 0:
				must(t, l.Sync())
				crash(s)
				s, r, l = reopen()
			case 1:
				lr, err := r.OpenLog(context.Background(), 1, 0, true, false)
				must(t, err)
				check(lr)
			}
			if tail := l.Tail(true, 100); !bytes.HasSuffix(stream(0, written), tail) || written > 100 && len(tail) < 30 {
				t.Fatalf("got tail %q, want the last lines", tail)
			}
		}
		must(t, r.Append(record(1, 1), l))
		must(t, s.Sync())
		for range 2 {
			lr, err := r.OpenLog(context.Background(), 1, 1, true, false)
			must(t, err)
			check(lr)
			if rec, err := r.Record(1, 1); err != nil || rec.Stderr.Size != int64(written) || rec.Stdout.Size != 0 {
				t.Fatalf("got record %+v (%v), want the written sizes", rec, err)
			}
			// Read from any offset, and any number of lines.
			lr, err = r.OpenLog(context.Background(), 1, 1, true, false)
			must(t, err)
			from := int64(rapid.IntRange(0, written+1).Draw(t, "from"))
			lr.SeekTo(from)
			if p, err := lr.Next(); err == nil &&
				(p.Offset < from || p.Dropped != p.Offset-from || !bytes.Equal(p.Data, stream(int(p.Offset), len(p.Data)))) {
				t.Fatalf("from %d: got a piece at %d with %d dropped, want the next stored bytes", from, p.Offset, p.Dropped)
			}
			lr.SeekTo(0)
			_, data, _ := readPieces(t, lr)
			all := bytes.SplitAfter(bytes.Join(data, nil), []byte{'\n'})
			if len(all[len(all)-1]) == 0 {
				all = all[:len(all)-1]
			}
			lines := rapid.SampledFrom([]int{1, 2, 20, 3000}).Draw(t, "lines")
			must(t, lr.SeekLines(lines))
			_, data, _ = readPieces(t, lr)
			if got, want := bytes.Join(data, nil), bytes.Join(all[max(0, len(all)-lines):], nil); !bytes.Equal(got, want) {
				t.Fatalf("last %d lines: got %d bytes, want %d", lines, len(got), len(want))
			}
			lr.Close()
			must(t, s.Close())
			s, err = Open(dir, Options{Stdout: limit, Stderr: limit})
			must(t, err)
			r = run(t, s)
		}
		must(t, s.Close())
	})
}

// TestLongStdout checks that a result is never silently truncated or changed: a long stdout is kept whole although
// stderr has a lower limit, its checksum needs no second read, and corruption on the disk is noticed.
func TestLongStdout(t *testing.T) {
	const total = maxVerifyOnOpen + 3*flushEvery + 11
	dir, err := os.MkdirTemp("/dev/shm", "store-long")
	must(t, err)
	defer os.RemoveAll(dir)
	s, err := Open(dir, Options{})
	must(t, err)
	r := run(t, s)
	l, err := r.Logs(Key{0, 1})
	must(t, err)
	chunk := stream(0, 61*1024)
	for pos := 0; pos < total; pos += len(chunk) {
		write(t, l, false, chunk[:min(len(chunk), total-pos)])
		write(t, l, true, chunk[:min(len(chunk), total-pos)])
	}
	must(t, l.Finalize())
	must(t, r.Append(record(0, 1), l))
	must(t, s.Sync())
	rec, err := r.Record(0, 1)
	must(t, err)
	if want := (LogInfo{Size: total}); rec.Stdout != want || rec.Stderr.Dropped != total-MaxStderr {
		t.Errorf("got stdout %+v, stderr %+v, want only stderr truncated", rec.Stdout, rec.Stderr)
	}
	read := func() (n int, err error) {
		lr, err := r.OpenLog(context.Background(), 0, 1, false, false)
		must(t, err)
		defer lr.Close()
		for {
			p, err := lr.Next()
			if err != nil {
				return n, err
			}
			for b := p.Data; len(b) > 0; {
				same := chunk[n%len(chunk):]
				same = same[:min(len(same), len(b))]
				if !bytes.Equal(b[:len(same)], same) {
					return n, errors.New("other bytes")
				}
				b, n = b[len(same):], n+len(same)
			}
		}
	}
	if n, err := read(); n != total || !errors.Is(err, io.EOF) {
		t.Errorf("got %d bytes, want %d: %v", n, total, err)
	}
	f, err := os.OpenFile(r.logName(Key{0, 1}, 0), os.O_RDWR, 0)
	must(t, err)
	defer f.Close()
	st, err := f.Stat()
	must(t, err)
	_, err = f.WriteAt([]byte{^chunk[(total-1)%len(chunk)]}, st.Size()-1)
	must(t, err)
	lr, err := r.OpenLog(context.Background(), 0, 1, false, false)
	must(t, err)
	defer lr.Close()
	for err == nil {
		_, err = lr.Next()
	}
	var corruption *Corruption
	if !errors.As(err, &corruption) {
		t.Errorf("one byte has changed: got %v, want corruption", err)
	}
	must(t, s.Close())
}

func TestNothingOnDiskForShortLogs(t *testing.T) {
	s := open(t, t.TempDir())
	defer s.Close()
	r := run(t, s)
	l, err := r.Logs(Key{0, 1})
	must(t, err)
	write(t, l, false, stream(0, InlineLog))
	if _, err := os.Stat(r.dir); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("got %v, want no directory for the run yet", err)
	}
	if again, _ := r.Logs(Key{0, 1}); again != l {
		t.Error("got a second writer, want the first")
	}
	must(t, l.Sync())
	if _, err := os.Stat(r.logName(Key{0, 1}, 0)); err != nil {
		t.Errorf("after Sync: got %v, want a file", err)
	}
	must(t, r.Append(record(0, 1), l))
	must(t, s.Sync())
	if _, err := os.Stat(r.logName(Key{0, 1}, 0)); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("short log: got %v, want no file", err)
	}
	if got := readLog(t, r, 0, 1, false); got != string(stream(0, InlineLog)) {
		t.Errorf("got %d bytes, want the whole log", len(got))
	}
	if _, err := l.Write(false, []byte("late")); err == nil {
		t.Error("write after the end: got no error, want one")
	}
	l, err = r.Logs(Key{1, 1})
	must(t, err)
	write(t, l, true, stream(0, InlineLog+1))
	l.Discard()
	if _, err := os.Stat(r.logName(Key{1, 1}, 1)); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("after Discard: got %v, want no file", err)
	}
}

func TestFollowing(t *testing.T) {
	s := open(t, t.TempDir())
	r := run(t, s)
	synctest.Test(t, func(t *testing.T) {
		l, err := r.Logs(Key{4, 2})
		must(t, err)
		lr, err := r.OpenLog(context.Background(), 4, 0, false, true)
		must(t, err)
		var got bytes.Buffer
		done := make(chan error, 1)
		go func() {
			for {
				p, err := lr.Next()
				if err != nil {
					done <- err
					return
				}
				got.Write(p.Data)
			}
		}()
		want := ""
		for i := range 200 {
			line := fmt.Sprintf("line %d %s\n", i, strings.Repeat("x", i))
			write(t, l, false, []byte(line))
			want += line
			synctest.Wait()
			if got.String() != want {
				t.Fatalf("after line %d: got %d bytes, want %d", i, got.Len(), len(want))
			}
		}
		must(t, r.Append(record(4, 2), l))
		if err := <-done; !errors.Is(err, io.EOF) {
			t.Errorf("at the end: got %v, want EOF", err)
		}
		must(t, lr.Close())

		l, err = r.Logs(Key{5, 1})
		must(t, err)
		ctx, cancel := context.WithCancel(context.Background())
		lr, err = r.OpenLog(ctx, 5, 1, false, true)
		must(t, err)
		go func() {
			_, err := lr.Next()
			done <- err
		}()
		synctest.Wait()
		cancel()
		if err := <-done; !errors.Is(err, context.Canceled) {
			t.Errorf("cancelled: got %v, want context.Canceled", err)
		}
		must(t, lr.Close())
		l.Discard()
	})
	if _, err := r.OpenLog(context.Background(), 77, 0, false, true); sheaf.ClassOf(err) != sheaf.NotFound {
		t.Errorf("nothing there: got %v, want not found", err)
	}
	must(t, s.Close())
}

// TestReaderOutlivesTheRecord keeps reading while the log ends and its file is deleted.
func TestReaderOutlivesTheRecord(t *testing.T) {
	s := open(t, t.TempDir())
	defer s.Close()
	r := run(t, s)
	l, err := r.Logs(Key{0, 1})
	must(t, err)
	write(t, l, false, []byte("short"))
	must(t, l.Sync())
	lr, err := r.OpenLog(context.Background(), 0, 1, false, true)
	must(t, err)
	must(t, r.Append(record(0, 1), l))
	must(t, s.Sync())
	_, data, _ := readPieces(t, lr)
	if string(bytes.Join(data, nil)) != "short" {
		t.Errorf("got %q, want short", data)
	}
	must(t, lr.Close())
	if l.rings[0].f != nil {
		t.Error("the file is still open")
	}
}
