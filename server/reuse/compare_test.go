package reuse

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/sheaf-run/agent/data/shard"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/server/state/table"
	"github.com/sheaf-run/agent/sheaf"
)

// fixture holds runs of one job, each with a list of the contents that its partitions read.
type fixture struct {
	store  *state.Store
	chunks state.MemoryChunks
	index  uint64

	programsMs int64 // for the next manifests
}

func newFixture() *fixture {
	w := &fixture{}
	w.store = state.New(&w.chunks)
	w.change(func(txn *state.Txn) {
		txn.PutNode(&state.Node{Node: sheaf.Node{ID: "n", Status: sheaf.NodeReady}})
	})
	return w
}

func (w *fixture) change(f func(*state.Txn)) {
	w.index++
	txn := w.store.Begin(w.index, 1)
	f(txn)
	txn.Commit()
}

// run adds a run that reads the given contents. done says which partitions are committed.
func (w *fixture) run(id sheaf.RunID, task string, reads []string, done func(i int) bool) {
	job := &sheaf.Job{Name: "j", Namespace: "default", Reuse: true, Split: &sheaf.Split{}, Task: sheaf.Task{Driver: task}}
	var atoms []shard.Atom
	for _, r := range reads {
		atoms = append(atoms, shard.Atom{Path: "/" + r, Tag: "x"})
	}
	w.add(id, job, atoms, true, done)
}

// add adds a run of a job with an atom for each partition. Without stamped, its manifest is that of a client below level 4.
func (w *fixture) add(id sheaf.RunID, job *sheaf.Job, reads []shard.Atom, stamped bool, done func(i int) bool) {
	m := state.Manifest{Attempt: 1, Sealed: true, Partitions: uint32(len(reads))}
	enc := shard.NewWriter(func(c shard.Chunk) error {
		if !stamped {
			c.Data = slices.Delete(c.Data, 1, 1+16+8*c.Count)
		}
		offset := int64(0)
		if n := len(m.Chunks); n > 0 {
			offset = m.Chunks[n-1].Offset + int64(m.Chunks[n-1].Length)
		}
		m.Chunks = append(m.Chunks, state.Chunk{First: uint32(c.First), Count: uint32(c.Count), Offset: offset, Length: uint32(len(c.Data)),
			Digest: sha256.Sum256(c.Data)})
		return w.chunks.Put(id, 1, offset, c.Data)
	})
	enc.Prints = shard.NewFingerprinter(job)
	enc.Prints.ProgramsModifiedMs = w.programsMs
	for i, r := range reads {
		if err := enc.Add(&shard.View{Index: i, Atoms: []shard.Atom{r}}); err != nil {
			panic(err)
		}
	}
	if _, _, err := enc.Close(); err != nil {
		panic(err)
	}
	w.change(func(txn *state.Txn) {
		r := txn.InsertRun(&state.Run{ID: id, Job: job, JobJSON: []byte("{}"), Status: sheaf.RunRunning, Manifest: m,
			Partitions: table.New(len(reads))})
		for i := range reads {
			if done(i) {
				r.Table().Set(i, table.Row{State: sheaf.PartitionSucceeded, Attempt: 1, Node: 1})
			}
		}
	})
}

// TestCompare checks the result against a model that looks at everything.
func TestCompare(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w := newFixture()
		type produced struct {
			run       sheaf.RunID
			partition int
		}
		newest := map[string]sheaf.RunID{}
		locations := map[string][]produced{}
		cut := map[produced]bool{} // their logs were cut off
		draw := func() []string {
			return rapid.SliceOfN(rapid.SampledFrom([]string{"a", "b", "c", "d", "e", "f", "g"}), 1, 12).Draw(t, "reads")
		}
		var before []string
		for n := range rapid.IntRange(0, 4).Draw(t, "runs") {
			id, reads := sheaf.RunID(fmt.Sprintf("r%d", n)), draw()
			before = reads
			task := rapid.SampledFrom([]string{"same", "same", "other"}).Draw(t, "task")
			done := make([]bool, len(reads))
			for i := range reads {
				done[i] = rapid.Bool().Draw(t, "done")
				cut[produced{id, i}] = rapid.IntRange(0, 3).Draw(t, "cut") == 0
				if done[i] && task == "same" && !cut[produced{id, i}] {
					newest[reads[i]] = id
					locations[reads[i]] = append(locations[reads[i]], produced{id, i})
				}
			}
			w.run(id, task, reads, func(i int) bool { return done[i] })
		}
		reads := draw()
		if before != nil && rapid.Bool().Draw(t, "unchanged") {
			reads = before // whole chunks are the same
		}
		w.run("new", "same", reads, func(int) bool { return false })
		w.run("later", "same", reads, func(int) bool { return true })
		snap := w.store.Snapshot()
		found := map[int]produced{}
		last := -1
		nodes := alwaysComplete
		nodes.StdoutComplete = func(m state.Origin) bool { return !cut[produced{m.Run.ID, m.Partition}] }
		err := Compare(t.Context(), w.store, snap, nodes, snap.Run("new"), func(matches []Match) error {
			for _, m := range matches {
				for i := range m.Count {
					p := int(m.First + i)
					if p <= last {
						t.Fatalf("got partition %d after %d, want ascending order", p, last)
					}
					last = p
					found[p] = produced{m.Source.ID, int(m.SourceFirst + i)}
				}
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
		for i, r := range reads {
			got, ok := found[i]
			if ok != (newest[r] != "") || ok && (got.run != newest[r] || !slices.Contains(locations[r], got)) {
				t.Fatalf("partition %d reads %s: got %v (%v), want the newest of %v", i, r, got, ok, locations[r])
			}
		}
	})
}

// countingChunks counts the chunks that are read.
type countingChunks struct {
	Chunks
	read int
}

func (c *countingChunks) Chunk(r *state.Run, seq int) ([]byte, error) {
	c.read++
	return c.Chunks.Chunk(r, seq)
}

// distinctContents returns different contents for n partitions.
func distinctContents(n int) []string {
	reads := make([]string, n)
	for i := range reads {
		reads[i] = fmt.Sprintf("%08d", i)
	}
	return reads
}

// TestCompareChunks: if nothing has changed, only the first chunk is read. After one change, only its chunk and the chunks
// after it are searched. Partitions that the newest run lacks are searched for in earlier runs.
func TestCompareChunks(t *testing.T) {
	const n = 20_000
	w, all := newFixture(), distinctContents(n)
	w.run("oldest", "same", all, func(i int) bool { return i >= 5 })
	w.run("newest", "same", all, func(i int) bool { return i%1000 != 7 && i != 3 })
	w.run("unchanged", "same", all, func(int) bool { return false })
	changed := distinctContents(n)
	changed[n/2] = "changed"
	changed = slices.Delete(changed, n-20, n-19)
	w.run("changed", "same", changed, func(int) bool { return false })
	snap := w.store.Snapshot()
	if chunks := len(snap.Run("unchanged").Manifest.Chunks); chunks < 4 {
		t.Fatalf("got %d chunks, want at least 4 for this test", chunks)
	}
	for _, c := range []struct {
		run      sheaf.RunID
		reads    []string
		want     int
		maxReads int // chunks read
	}{
		{"unchanged", all, n - 1, 3 + 3*len(snap.Run("unchanged").Manifest.Chunks)}, // no run has made partition 3
		{"changed", changed, n - 3, 1 << 10},
	} {
		chunks, got := &countingChunks{Chunks: w.store}, 0
		err := Compare(t.Context(), chunks, snap, alwaysComplete, snap.Run(c.run), func(matches []Match) error {
			for _, m := range matches {
				got += int(m.Count)
				for i := range m.Count {
					p, q := int(m.First+i), int(m.SourceFirst+i)
					if c.reads[p] != all[q] || (m.Source.ID == "newest") == (q%1000 == 7) ||
						!newOutputs(snap, alwaysComplete, newManifests(nil, m.Source.Job)).available(m.Source, q) {
						t.Fatalf("%s: partition %d reads %s: got partition %d of %s, want the newest available output with that content",
							c.run, p, c.reads[p], q, m.Source.ID)
					}
				}
			}
			return nil
		})
		if err != nil || got != c.want || chunks.read > c.maxReads {
			t.Errorf("%s: got %d matches and %d chunk reads (%v), want %d and at most %d", c.run, got, chunks.read, err, c.want, c.maxReads)
		}
	}
	counting := &countingChunks{Chunks: w.store}
	w.run("done", "same", all, func(int) bool { return true })
	w.run("again", "same", all, func(int) bool { return false })
	snap = w.store.Snapshot()
	var found []Match
	if err := Compare(t.Context(), counting, snap, alwaysComplete, snap.Run("again"), func(matches []Match) error {
		found = append(found, matches...)
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	if len(found) != 1 || found[0].Count != n || counting.read > 1 {
		t.Errorf("unchanged run: got %d chunk reads and %d ranges, want at most 1 and 1", counting.read, len(found))
	}
}

// BenchmarkCompareMillion compares a million partitions with an earlier run that made all of them: once without a
// change, and once with the first partition removed.
func BenchmarkCompareMillion(b *testing.B) {
	const n = 1_000_000
	w := newFixture()
	w.run("before", "same", distinctContents(n), func(int) bool { return true })
	w.run("unchanged", "same", distinctContents(n), func(int) bool { return false })
	w.run("shifted", "same", distinctContents(n)[1:], func(int) bool { return false })
	snap := w.store.Snapshot()
	for _, id := range []sheaf.RunID{"unchanged", "shifted"} {
		b.Run(string(id), func(b *testing.B) {
			for b.Loop() {
				if err := Compare(b.Context(), w.store, snap, alwaysComplete, snap.Run(id), func([]Match) error {
					return nil
				}); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

var alwaysComplete = Nodes{
	StdoutComplete: func(state.Origin) bool { return true },
	CheckTraces:    func([]*state.Run) (string, []*state.Run) { return "", nil },
}
