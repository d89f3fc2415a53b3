package transfer

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/data/output"
	"github.com/sheaf-run/agent/data/output/store"
	"github.com/sheaf-run/agent/internal/durable"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

var pushedKey = store.Key{Partition: 3, Attempt: 2}

func noError(t testing.TB, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// newPushStore returns a store that keeps 64 KiB of stderr.
func newPushStore(t testing.TB) (*store.Store, *store.Run) {
	s, err := store.Open(t.TempDir(), store.Options{Stderr: 64 << 10, Disk: durable.Temporary()})
	noError(t, err)
	t.Cleanup(func() { _ = s.Close() })
	r, err := s.Run("r")
	noError(t, err)
	return s, r
}

// samplePush returns the push of an attempt with files, a link and logs, and the store that it is from.
func samplePush(t testing.TB, stderr string) (*wire.Results, []byte, *store.Run) {
	s, r := newPushStore(t)
	dirs, err := r.OutputDirs(pushedKey, []string{"out"})
	noError(t, err)
	dir := dirs[0].Host
	noError(t, os.Mkdir(filepath.Join(dir, "d"), 0o755), os.WriteFile(filepath.Join(dir, "d/a b"), []byte("content"), 0o755),
		os.WriteFile(filepath.Join(dir, "empty"), nil, 0o644), os.Symlink("d/a b", filepath.Join(dir, "link")))
	m, err := output.Collect(t.Context(), dirs, output.Limits{})
	noError(t, err)
	logs, err := r.Logs(pushedKey)
	noError(t, err)
	_, err1 := logs.Write(false, []byte("out\n"))
	_, err2 := logs.Write(true, []byte(stderr))
	digest := output.Digest(m.Encode())
	noError(t, err1, err2,
		r.Append(store.Record{Partition: 3, Attempt: 2, Outcome: sheaf.OutcomeSucceeded, Manifest: m.Encode(), Digest: digest},
			logs), s.Sync())
	return &wire.Results{Run: "r", Partition: []uint32{3}, Attempt: []uint32{2}, Outcome: []byte{byte(sheaf.OutcomeSucceeded)},
		Failure:  []byte{0},
		ExitCode: []int32{0}, StartedMs: []int64{1}, DurationMs: []uint32{1}, CpuMs: []uint32{1}, PeakMemoryKib: []uint32{1},
		Digest: digest[:],
	}, pushData(t, r), r
}

func pushData(t testing.TB, r *store.Run) []byte {
	var b bytes.Buffer
	w := pushWriter{Writer: bufio.NewWriter(&b)}
	noError(t, w.writeResult(t.Context(), r, pushedKey, 0), w.Flush())
	return b.Bytes()
}

func receive(s *store.Store, results *wire.Results, data []byte) ([]bool, error) {
	return (&Receiver{Results: results, Limit: 1 << 20, Next: func() (*wire.PushRequest, error) {
		if len(data) == 0 {
			return nil, io.EOF
		}
		next := data[:min(len(data), 100)]
		data = data[len(next):]
		return &wire.PushRequest{Data: next}, nil
	}}).Receive(s)
}

// TestPushedCopyIsEqual: the copy has the same files and logs, with the same gap. A repeated push writes only what was deleted meanwhile.
func TestPushedCopyIsEqual(t *testing.T) {
	results, data, from := samplePush(t, strings.Repeat("a long line of stderr\n", 20_000))
	results.Node = "transient"
	s, to := newPushStore(t)
	for i, want := range []bool{true, false, true} {
		written, err := receive(s, results, data)
		if err != nil || len(written) != 1 || written[0] != want {
			t.Fatalf("push %d: got %v, %v, want written to be %v", i, written, err, want)
		}
		got, _ := to.Record(3, 2)
		sent, _ := from.Record(3, 2)
		if !bytes.Equal(pushData(t, to), data) || got.Stderr != sent.Stderr || got.Stderr.Dropped == 0 {
			t.Fatalf("push %d: got another copy, with stderr %+v, want the same, with %+v", i, got.Stderr, sent.Stderr)
		}
		if got.Executor != "transient" {
			t.Errorf("push %d: got the executor %q, want the node that pushed", i, got.Executor)
		}
		if i == 1 {
			noError(t, to.DeleteFiles(pushedKey))
		}
	}
}

// TestBrokenPushLeavesNothing: a push that ends at any byte may be repeated, and one with other content is rejected.
func TestBrokenPushLeavesNothing(t *testing.T) {
	results, data, _ := samplePush(t, "err\n")
	s, to := newPushStore(t)
	check := func(data []byte, want sheaf.Class) {
		t.Helper()
		if written, err := receive(s, results, data); len(written) > 0 || sheaf.ClassOf(err) != want {
			t.Fatalf("%q: got %v, %v, want an error of the class %v", data, written, err, want)
		}
		noError(t, to.Orphans(func(store.Key) error { return errors.New("got files without a record, want none") }))
	}
	for n := range data {
		check(data[:n], sheaf.Unavailable)
	}
	check(bytes.Replace(data, []byte("content"), []byte("contenT"), 1), sheaf.Invalid)
	check(bytes.Replace(data, []byte("empty"), []byte("emptz"), 1), sheaf.Invalid)
	_, err := receive(s, results, data)
	noError(t, err)
	results.Digest[0]++
	check(data, sheaf.Invalid)
	if !bytes.Equal(pushData(t, to), data) {
		t.Error("got a changed copy after a push with another digest, want the first one")
	}
}

// FuzzReceive: whatever is accepted has the files of its digest.
func FuzzReceive(f *testing.F) {
	results, data, _ := samplePush(f, "err\n")
	f.Add(data)
	f.Fuzz(func(t *testing.T, data []byte) {
		s, to := newPushStore(t)
		if written, _ := receive(s, results, data); len(written) > 0 {
			if rec, err := to.Record(3, 2); err != nil || !to.HasFiles(rec, io.Discard) || output.Digest(rec.Manifest) != rec.Digest {
				t.Errorf("got record %+v, %v, want a complete copy", rec, err)
			}
		}
	})
}
