package transfer

import (
	"bytes"
	"cmp"
	"context"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc"

	"github.com/sheaf-run/agent/data/output"
	"github.com/sheaf-run/agent/data/output/store"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// pullSource is a node that has run the first attempts at some partitions. Without a run, it replies with fixed bytes.
type pullSource struct {
	wire.NodesClient
	store   *store.Store
	run     *store.Run
	fetch   *wire.Fetch // of all attempts
	reply   []byte      // the last one
	missing []store.Key
}

// newPullSource returns a source with a success for each content.
func newPullSource(t testing.TB, contents ...string) *pullSource {
	p := &pullSource{fetch: &wire.Fetch{Outputs: &wire.Executions{Run: "r"}, Pull: true}}
	p.store, p.run = newPushStore(t)
	for i, content := range contents {
		p.add(t, store.Record{Partition: i, Outcome: sheaf.OutcomeSucceeded}, content, "err\n")
	}
	return p
}

func (p *pullSource) add(t testing.TB, rec store.Record, content, stderr string) {
	k := store.Key{Partition: rec.Partition, Attempt: 1}
	dirs, err := p.run.OutputDirs(k, []string{"out"})
	noError(t, err)
	noError(t, os.WriteFile(filepath.Join(dirs[0].Host, "f"), []byte(content), 0o644))
	m, err := output.Collect(t.Context(), dirs, output.Limits{})
	noError(t, err)
	if rec.Attempt = 1; rec.Outcome == sheaf.OutcomeSucceeded {
		rec.Manifest, rec.Digest = m.Encode(), output.Digest(m.Encode())
	} else {
		noError(t, p.run.KeepFailed(k, m))
	}
	logs, err := p.run.Logs(k)
	noError(t, err)
	_, err = logs.Write(true, []byte(stderr))
	noError(t, err, p.run.Append(rec, logs), p.store.Sync())
	p.fetch.Outputs.Add(k.Partition, k.Attempt)
	p.fetch.Digest = append(p.fetch.Digest, rec.Digest[:]...)
}

func (p *pullSource) Pull(ctx context.Context, req *wire.PullRequest, _ ...grpc.CallOption) (wire.Nodes_PullClient, error) {
	var err error
	if p.run != nil {
		var b bytes.Buffer
		err = Supply(ctx, p.run, req, &b, func(k store.Key, _ string) { p.missing = append(p.missing, k) })
		p.reply = b.Bytes()
	}
	return &pullStream{data: p.reply, end: cmp.Or(err, io.EOF)}, nil
}

type pullStream struct {
	grpc.ClientStream
	data []byte
	end  error
}

func (s *pullStream) Recv() (*wire.FilePiece, error) {
	if len(s.data) == 0 {
		return nil, s.end
	}
	next := s.data[:min(len(s.data), 1000)]
	s.data = s.data[len(next):]
	return &wire.FilePiece{Data: next}, nil
}

// copyTo has a store pull all attempts.
func (p *pullSource) copyTo(t testing.TB, to *store.Store, room int64) *wire.Fetched {
	transfer := &Transfer{
		Fetch: p.fetch, Store: to, Locks: new(Locks), Room: room, Reclaim: func(int64) {}, Progress: func(*wire.Fetched) {},
		Peer: func(string) (wire.NodesClient, error) { return p, nil },
	}
	return transfer.Do(t.Context())
}

func wantPartitions(t *testing.T, name string, e *wire.Executions, want ...int) {
	t.Helper()
	var got []int
	for partition := range e.All() {
		got = append(got, partition)
	}
	if !slices.Equal(got, want) {
		t.Errorf("%s: got %v, want %v", name, got, want)
	}
}

// damage changes the first byte of a partition's file.
func damage(t *testing.T, r *store.Run, partition int) {
	f, _, err := r.OpenWithSize(store.Key{Partition: partition, Attempt: 1}, "out", "f")
	noError(t, err)
	defer f.Close()
	b, err := io.ReadAll(f)
	b[0]++
	noError(t, err, os.Chmod(f.Name(), 0o644), os.WriteFile(f.Name(), b, 0o644))
}

// TestPulledCopyIsEqual: the copy has the gap in a shortened log, the trace, and the kept output of a failure.
func TestPulledCopyIsEqual(t *testing.T) {
	from := newPullSource(t)
	from.add(t, store.Record{Outcome: sheaf.OutcomeSucceeded, Trace: []byte("trace")}, "content", strings.Repeat("a long line\n", 50_000))
	failure := store.Record{Partition: 1, Outcome: sheaf.OutcomeFailed, Failure: sheaf.FailExit, ExitCode: 7, Message: "no"}
	from.add(t, failure, "half", "why\n")
	s, to := newPushStore(t)
	wantPartitions(t, "kept", from.copyTo(t, s, 1<<30).Kept, 0, 1)
	for partition := range 2 {
		got, err1 := to.Record(partition, 1)
		want, err2 := from.run.Record(partition, 1)
		noError(t, err1, err2)
		if !reflect.DeepEqual(Describe(got), Describe(want)) || got.Stderr != want.Stderr || (got.Stderr.Dropped > 0) != (partition == 0) {
			t.Errorf("got %+v, want %+v", got, want)
		}
	}
	trace, err1 := to.Trace(store.Key{Attempt: 1})
	failed, err2 := to.FailedManifest(store.Key{Partition: 1, Attempt: 1})
	if noError(t, err1, err2); string(trace) != "trace" || len(failed) == 0 {
		t.Errorf("got the trace %q and the failed output %q, want both", trace, failed)
	}
	second := &pullSource{run: to, fetch: from.fetch}
	third, _ := newPushStore(t)
	if second.copyTo(t, third, 1<<30); !bytes.Equal(second.reply, from.reply) {
		t.Error("got other bytes from the copy, want those of the source")
	}
}

func TestPullReportsWhatTheSourceCannotRead(t *testing.T) {
	from := newPullSource(t, "first")
	from.fetch.Outputs.Add(1, 1) // it has no such record
	from.fetch.Digest = append(from.fetch.Digest, bytes.Repeat([]byte{1}, 32)...)
	for partition := 2; partition < 5; partition++ {
		from.add(t, store.Record{Partition: partition, Outcome: sheaf.OutcomeSucceeded}, "content", "")
	}
	damage(t, from.run, 3)
	s, to := newPushStore(t)
	reply := from.copyTo(t, s, 1<<30)
	wantPartitions(t, "kept", reply.Kept, 0, 2)
	wantPartitions(t, "unreadable", reply.Unreadable, 1, 3)
	if want := []store.Key{{Partition: 1, Attempt: 1}, {Partition: 3, Attempt: 1}}; !slices.Equal(from.missing, want) {
		t.Errorf("the source reports %v, want %v", from.missing, want)
	}
	noError(t, to.Orphans(func(k store.Key) error {
		return sheaf.Conflict.Errorf("got files of %v without a record, want none", k)
	}))
}

// TestPullReplacesOnlyDamagedCopies: a file of the right size was taken for the right one.
func TestPullReplacesOnlyDamagedCopies(t *testing.T) {
	from := newPullSource(t, "first", "second")
	s, to := newPushStore(t)
	from.copyTo(t, s, 1<<30)
	if reply := from.copyTo(t, s, 1<<30); reply.Bytes != 0 {
		t.Errorf("got %d bytes sent again, want none", reply.Bytes)
	}
	damage(t, to, 1)
	wantPartitions(t, "kept", from.copyTo(t, s, 1<<30).Kept, 0, 1)
	if rec, err := to.Record(1, 1); err != nil || !to.HasFiles(rec, io.Discard) || bytes.Contains(from.reply, []byte("first")) {
		t.Errorf("got %v after the reply %q, want only the damaged output sent, and intact", err, from.reply)
	}
}

func TestPullKeepsToItsRoom(t *testing.T) {
	from := newPullSource(t, strings.Repeat("a", 1000), strings.Repeat("b", 3<<20), "c")
	for _, c := range []struct {
		room       int64
		kept       []int
		isTooLarge bool
	}{{500, nil, false}, {5000, []int{0}, false}, {2 << 20, []int{0}, true}} {
		s, _ := newPushStore(t)
		reply := from.copyTo(t, s, c.room)
		wantPartitions(t, "kept", reply.Kept, c.kept...)
		wantPartitions(t, "unreadable", reply.Unreadable)
		if reply.Refusal != "is full" || reply.IsTooLarge != c.isTooLarge {
			t.Errorf("room for %d bytes: got %v, want it full, and is_too_large %v", c.room, reply, c.isTooLarge)
		}
	}
}

// FuzzPull: whatever is reported as kept has the files of its digest.
func FuzzPull(f *testing.F) {
	from := newPullSource(f, "first", "second")
	s, _ := newPushStore(f)
	from.copyTo(f, s, 1<<20)
	f.Add(from.reply)
	f.Fuzz(func(t *testing.T, data []byte) {
		s, to := newPushStore(t)
		for partition := range (&pullSource{fetch: from.fetch, reply: data}).copyTo(t, s, 1<<20).Kept.All() {
			rec, err := to.Record(partition, 1)
			if err != nil || !to.HasFiles(rec, io.Discard) || output.Digest(rec.Manifest) != [32]byte(from.fetch.Digest[32*partition:]) {
				t.Errorf("got record %+v, %v, want a complete copy", rec, err)
			}
		}
	})
}
