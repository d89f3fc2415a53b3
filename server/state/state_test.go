package state_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/sheaf-run/agent/internal/testkit/leaktest"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/server/state/table"
	"github.com/sheaf-run/agent/sheaf"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

func job(name string) (*sheaf.Job, []byte) {
	return &sheaf.Job{Name: name, Namespace: "default", Count: 300},
		fmt.Appendf(nil,
			`{"name":%q,"namespace":"default","count":300,"retry":{"delay":"0s","max_delay":"0s"},`+
				`"task":{"kill_timeout":"0s"},"failure":{"tolerate":0}}`,
			name)
}

// newStore returns a store with runs of one job, a node, a manifest, a backup and a tombstone.
func newStore(t *testing.T, chunks state.ChunkStore, runs int) *state.Store {
	t.Helper()
	s := state.New(chunks)
	x := s.Begin(1, 1000)
	x.SetCluster(state.Cluster{ID: "c", Region: "here"})
	x.PutNode(&state.Node{Node: sheaf.Node{ID: "n1", Status: sheaf.NodeReady, Session: 1, Eligible: true}, Joined: true})
	x.Commit()
	for i := range runs {
		j, body := job("j")
		x := s.Begin(uint64(i+2), int64(1001+i))
		r := x.InsertRun(&state.Run{ID: sheaf.RunID(fmt.Sprintf("r%d", i)), Job: j, JobJSON: body, Status: sheaf.RunRunning, Generation: 1,
			Partitions: table.New(300)})
		row := r.Table().Row(270)
		row.State, row.Fence, row.Attempt, row.Node = sheaf.PartitionAssigned, 2, 1, 1
		r.Table().Set(270, row)
		x.PutBackup(r, &state.Backup{Run: r.ID, Partition: 270, Attempt: 2, Node: 1})
		r.Failed(7, state.ErrorItem{Kind: sheaf.FailExit, ExitCode: 3, Message: "exit code 3", Stderr: "no"})
		data := fmt.Appendf(nil, "the manifest of run %d", i)
		if err := chunks.Put(r.ID, 1, 0, data); err != nil {
			t.Fatal(err)
		}
		r.Change().Manifest = state.Manifest{Attempt: 1,
			Chunks: []state.Chunk{{Count: 300, Length: uint32(len(data)), Digest: digest(data)}}}
		x.Commit()
	}
	return s
}

func image(t *testing.T, s *state.Store) []byte {
	t.Helper()
	var b bytes.Buffer
	if err := s.Snapshot().Persist(&b, s.Chunks()); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func TestSnapshotRoundTrip(t *testing.T) {
	s := newStore(t, &state.MemoryChunks{}, 3)
	files, err := state.OpenFileChunks(nil, filepath.Join(t.TempDir(), "manifests"))
	if err != nil {
		t.Fatal(err)
	}
	if err := files.Put("left-over", 1, 0, []byte("of a run that is gone")); err != nil {
		t.Fatal(err)
	}
	second := newStore(t, files, 1)
	old := second.Snapshot()
	if err := second.Restore(bytes.NewReader(image(t, s))); err != nil {
		t.Fatal(err)
	}
	select {
	case <-old.Abandoned():
	default:
		t.Error("got Abandoned open after a restore, want it closed")
	}
	snap := second.Snapshot()
	if snap.Digest() != s.Snapshot().Digest() || snap.Index() != s.Snapshot().Index() || snap.TimeMs() != s.Snapshot().TimeMs() {
		t.Error("got a different state after a restore, want the same")
	}
	r := snap.Run("r1")
	if c := r.Counts(); c.Assigned != 1 || c.Pending != 299 {
		t.Errorf("got counts %+v, want 1 assigned and 299 pending", c)
	}
	if got := snap.AssignedOn(r, 1); got != 2 {
		t.Errorf("got %d executions on the node, want 2 with the backup", got)
	}
	if b, err := second.Chunk(r, 0); err != nil || string(b) != "the manifest of run 1" {
		t.Errorf("got manifest %q (%v), want that of run 1", b, err)
	}
	if _, err := files.Get("left-over", 1, 0, 1); err == nil {
		t.Error("got the manifest of a deleted run, want it removed")
	}
	if !bytes.Equal(image(t, second), image(t, s)) {
		t.Error("got different bytes after a restore, want the same snapshot")
	}
}

// TestCorruptSnapshotsAreRejected flips bytes of a snapshot or cuts it off, at one offset at a time. Restore must detect each corruption
// and leave the state unchanged.
func TestCorruptSnapshotsAreRejected(t *testing.T) {
	good := image(t, newStore(t, &state.MemoryChunks{}, 1))
	s := newStore(t, &state.MemoryChunks{}, 2)
	before := s.Snapshot().Digest()
	for offset := 0; offset < len(good); offset += 1 + offset/200 {
		bad := slices.Clone(good)
		bad[offset] ^= 0x41
		if err := s.Restore(bytes.NewReader(bad)); err == nil {
			t.Fatalf("byte %d of %d flipped: got no error, want one", offset, len(good))
		}
		if err := s.Restore(bytes.NewReader(good[:offset])); !errors.Is(err, state.ErrCorrupt) {
			t.Fatalf("truncated at %d: got %v, want ErrCorrupt", offset, err)
		}
	}
	for version, want := range map[uint32]error{2: state.ErrCorrupt, 99: state.ErrNewer} { // 2 is for level 1
		other := slices.Clone(good)
		binary.LittleEndian.PutUint32(other[8:], version)
		if err := s.Restore(bytes.NewReader(other)); !errors.Is(err, want) {
			t.Errorf("version %d: got %v, want %v", version, err, want)
		}
	}
	if s.Snapshot().Digest() != before {
		t.Error("got a changed state after failed restores, want it unchanged")
	}
}

func TestChunksAreCheckedAgainstTheirDigest(t *testing.T) {
	dir := t.TempDir()
	files, err := state.OpenFileChunks(nil, dir)
	if err != nil {
		t.Fatal(err)
	}
	s := newStore(t, files, 1)
	if err := files.Sync(); err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(dir, "r0", "1")
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	b[3] ^= 1
	if err := os.WriteFile(path, b, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := s.Chunk(s.Snapshot().Run("r0"), 0); err == nil || !strings.Contains(err.Error(), "corrupt") {
		t.Errorf("flipped byte: got %v, want an error about corruption", err)
	}
	if err := os.Truncate(path, 4); err != nil {
		t.Fatal(err)
	}
	if _, err := s.Chunk(s.Snapshot().Run("r0"), 0); err == nil {
		t.Error("truncated file: got no error, want one")
	}
	if _, err := s.Chunk(s.Snapshot().Run("r0"), 1); sheaf.ClassOf(err) != sheaf.NotFound {
		t.Errorf("missing chunk: got %v, want NotFound", err)
	}
}

func TestChunkStores(t *testing.T) {
	files, err := state.OpenFileChunks(nil, filepath.Join(t.TempDir(), "a"))
	if err != nil {
		t.Fatal(err)
	}
	for name, s := range map[string]state.ChunkStore{"files": files, "memory": &state.MemoryChunks{}} {
		t.Run(name, func(t *testing.T) {
			put := func(run sheaf.RunID, attempt uint32, offset int64, data string) {
				if err := s.Put(run, attempt, offset, []byte(data)); err != nil {
					t.Fatal(err)
				}
			}
			put("r", 1, 0, "one")
			put("r", 1, 3, "two")
			put("r", 1, 3, "two")
			put("r", 2, 0, "new")
			put("q", 1, 0, "other")
			if b, err := s.Get("r", 1, 2, 4); err != nil || string(b) != "etwo" {
				t.Errorf("got %q (%v), want etwo", b, err)
			}
			if _, err := s.Get("r", 1, 4, 4); err == nil {
				t.Error("read past the end: got no error, want one")
			}
			if err := s.Delete("r", 2); err != nil {
				t.Fatal(err)
			}
			if _, err := s.Get("r", 1, 0, 1); err == nil {
				t.Error("deleted attempt: got no error, want one")
			}
			if b, err := s.Get("r", 2, 0, 3); err != nil || string(b) != "new" {
				t.Errorf("got %q (%v), want new", b, err)
			}
			if err := s.Retain(func(r sheaf.RunID) bool { return r == "q" }); err != nil {
				t.Fatal(err)
			}
			if _, err := s.Get("r", 2, 0, 1); err == nil {
				t.Error("run that was not retained: got no error, want one")
			}
			if _, err := s.Get("q", 1, 0, 5); err != nil {
				t.Error(err)
			}
			if err := s.Sync(); err != nil {
				t.Error(err)
			}
		})
	}
}

func TestSnapshotsAreImmutable(t *testing.T) {
	s := newStore(t, &state.MemoryChunks{}, 1)
	old := s.Snapshot()
	run, changed := old.WatchRun("r0")
	var readers sync.WaitGroup
	for range 2 { // run with -race
		readers.Go(func() {
			for range 200 {
				if c := old.Run("r0").Counts(); c.Succeeded != 0 {
					t.Error("got a change in an old snapshot, want none")
				}
				now := s.Snapshot()
				if c := now.Run("r0").Counts(); c.Pending+c.Assigned+c.Succeeded != 300 {
					t.Errorf("got counts %+v, want a total of 300", c)
				}
				now.Digest()
			}
		})
	}
	for i := range 200 {
		x := s.Begin(uint64(10+i), 0)
		r := x.Run("r0")
		row := r.Table().Row(i)
		row.State = sheaf.PartitionSucceeded
		r.Table().Set(i, row)
		x.Commit()
	}
	readers.Wait()
	select {
	case <-changed:
	default:
		t.Error("got the watch open after a change, want it closed")
	}
	if run.Counts().Succeeded != 0 || s.Snapshot().Run("r0").Counts().Succeeded != 200 {
		t.Error("got the wrong counts, want 0 succeeded in the old snapshot and 200 in the new one")
	}
}

func TestAbortLeavesNothing(t *testing.T) {
	s := newStore(t, &state.MemoryChunks{}, 1)
	x := s.Begin(50, 5000)
	x.Run("r0").Change().Status = sheaf.RunFailed
	x.PutNode(&state.Node{Node: sheaf.Node{ID: "n2"}})
	x.Abort()
	snap := s.Snapshot()
	if snap.Run("r0").Status != sheaf.RunRunning || snap.Node("n2") != nil {
		t.Error("got the changes of an aborted transaction, want none")
	}
	if snap.Index() != 50 || snap.TimeMs() != 5000 {
		t.Errorf("got index %d and time %d, want 50 and 5000", snap.Index(), snap.TimeMs())
	}
}

func TestLiveRunsAndRunsOfAJob(t *testing.T) {
	s := newStore(t, &state.MemoryChunks{}, 3)
	x := s.Begin(9, 0)
	x.Run("r1").Change().Status = sheaf.RunSucceeded
	x.Commit()
	var live, all []sheaf.RunID
	for r := range s.Snapshot().LiveRuns() {
		live = append(live, r.ID)
	}
	for r := range s.Snapshot().RunsOfJob("default", "j") {
		all = append(all, r.ID)
	}
	if !slices.Equal(live, []sheaf.RunID{"r0", "r2"}) || !slices.Equal(all, []sheaf.RunID{"r0", "r1", "r2"}) {
		t.Errorf("got live runs %v of %v, want r0 and r2 of r0 to r2", live, all)
	}
	if r := s.Snapshot().LatestRun("default", "j"); r == nil || r.ID != "r2" {
		t.Errorf("got latest run %v, want r2", r)
	}
	if r := s.Snapshot().LatestRun("default", "jo"); r != nil {
		t.Errorf("unknown job: got latest run %v, want none", r.ID)
	}
}
