package table

import (
	"fmt"
	"maps"
	"runtime"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/sheaf-run/agent/sheaf"
)

// heapGrowth returns the number of bytes that build leaves on the heap.
func heapGrowth(build func() any) (bytes uint64, keep any) {
	var before, after runtime.MemStats
	runtime.GC()
	runtime.GC()
	runtime.ReadMemStats(&before)
	keep = build()
	runtime.GC()
	runtime.GC()
	runtime.ReadMemStats(&after)
	return after.HeapAlloc - min(before.HeapAlloc, after.HeapAlloc), keep
}

func succeeded(i int) Row {
	r := Row{State: sheaf.PartitionSucceeded, Fence: 1, Attempt: 1, Node: uint32(1 + i%1000), StartedMs: int64(i), DurationMs: 7}
	r.Output[i%32] = byte(i)
	return r
}

func TestMillionPartitionsTakeAtMost96BytesEach(t *testing.T) {
	const n = 1_000_000
	heap, keep := heapGrowth(func() any {
		table := New(n)
		for first := 0; first < n; first += 1000 { // commits of a thousand each
			e := table.Edit()
			for i := first; i < first+1000; i++ {
				e.Set(i, succeeded(i))
			}
			table = e.Table()
		}
		return table
	})
	if each := heap / n; each > 96 {
		t.Errorf("got %d bytes per partition, want at most 96", each)
	} else {
		t.Logf("%.1f bytes a partition", float64(heap)/n)
	}
	if c := keep.(*Table).Counts()[sheaf.PartitionSucceeded]; c != n {
		t.Errorf("got %d succeeded, want %d", c, n)
	}
}

// TestSmallRunsTakeSmallTables: the page of a small run is only as long as the run, so that a thousand runs of three
// partitions do not take a thousand whole pages.
func TestSmallRunsTakeSmallTables(t *testing.T) {
	const runs = 2000
	heap, keep := heapGrowth(func() any {
		all := make([]*Table, runs)
		for k := range all {
			e := New(3).Edit()
			for i := range 3 {
				e.Set(i, succeeded(i))
			}
			all[k] = e.Table()
		}
		return all
	})
	const fixed = 512 // directory, counts and headers of one table
	if each := heap / runs; each > fixed+3*96 {
		t.Errorf("got %d bytes for three partitions, want at most %d", each, fixed+3*96)
	} else {
		t.Logf("a table of three takes %d bytes", each)
	}
	runtime.KeepAlive(keep)
}

func TestTenMillionUntouchedTakeKilobytes(t *testing.T) {
	heap, keep := heapGrowth(func() any { return New(sheaf.MaxPartitions) })
	if heap > 64<<10 {
		t.Errorf("got %d bytes, want at most 64 KiB", heap)
	}
	e := keep.(*Table).Edit()
	e.Transition(0, sheaf.MaxPartitions-1, Set(sheaf.PartitionPending), sheaf.PartitionCancelled, false)
	heap, cancelled := heapGrowth(func() any { return e.Table() })
	if heap > 1<<20 {
		t.Errorf("after cancelling: got %d bytes, want at most 1 MiB", heap)
	}
	if got := cancelled.(*Table).Ranges(Set(sheaf.PartitionCancelled), 0, 0).String(); got != "0-9999999" {
		t.Errorf("got cancelled %s, want 0-9999999", got)
	}
	runtime.KeepAlive(keep)
}

// model is a plain slice that behaves like a table.
type model []Row

func (m model) counts() (c Counts) {
	for _, r := range m {
		c[r.State]++
	}
	return c
}

func (m model) ranges(set States) (x sheaf.Ranges) {
	for i, r := range m {
		if set.Has(r.State) {
			x = x.Add(i)
		}
	}
	return x
}

func (m model) ready(now int64, from, limit int) (x sheaf.Ranges) {
	for i, r := range m {
		if i >= from && r.State == sheaf.PartitionPending && r.StartedMs <= now && limit > 0 {
			x = x.Add(i)
			limit--
		}
	}
	return x
}

func drawRow(t *rapid.T) Row {
	r := Row{
		State:      sheaf.PartitionState(rapid.SampledFrom([]int{0, 1, 3, 4, 5}).Draw(t, "state")),
		Fence:      rapid.Uint32().Draw(t, "fence"),
		Attempt:    rapid.Uint32().Draw(t, "attempt"),
		Node:       rapid.Uint32Range(0, 4).Draw(t, "node"),
		Generation: rapid.Uint16().Draw(t, "generation"),
		Failures:   rapid.Uint8().Draw(t, "failures"),
		Losses:     rapid.Uint8().Draw(t, "losses"),
		Failure:    sheaf.FailureKind(rapid.Uint8Range(0, 11).Draw(t, "failure")),
		ExitCode:   rapid.Int32().Draw(t, "exit"),
		StartedMs:  rapid.Int64Range(0, 50).Draw(t, "started"),
		DurationMs: rapid.Uint32().Draw(t, "duration"),
		CPUMs:      rapid.Uint32().Draw(t, "cpu"),
		PeakKiB:    rapid.Uint32().Draw(t, "peak"),
	}
	r.Output[rapid.IntRange(0, 31).Draw(t, "byte")] = rapid.Uint8().Draw(t, "value")
	return r
}

func check(t *rapid.T, table *Table, m model) {
	if table.Counts() != m.counts() {
		t.Fatalf("got counts %v, want %v", table.Counts(), m.counts())
	}
	nodes := map[uint32]NodeCount{}
	for i, want := range m {
		if got := table.Row(i); got != want {
			t.Fatalf("partition %d: got %+v, want %+v", i, got, want)
		}
		if want.Node == 0 {
			continue
		}
		c := nodes[want.Node]
		c.Node = want.Node
		switch want.State {
		case sheaf.PartitionAssigned:
			c.Assigned++
		case sheaf.PartitionSucceeded:
			c.Committed++
		default:
			continue
		}
		nodes[want.Node] = c
	}
	if len(nodes) != len(table.NodeCounts()) {
		t.Fatalf("got node counts %v, want %v", table.NodeCounts(), nodes)
	}
	for _, c := range table.NodeCounts() {
		if nodes[c.Node] != c {
			t.Fatalf("got node count %v, want %v", c, nodes[c.Node])
		}
		held := 0
		for i, r := range table.RowsOn(sheaf.PartitionAssigned, c.Node) {
			if r != m[i] || r.Node != c.Node {
				t.Fatalf("RowsOn, partition %d: got %+v, want %+v", i, r, m[i])
			}
			held++
		}
		if held != int(c.Assigned) {
			t.Fatalf("RowsOn: got %d rows, want those of %v", held, c)
		}
	}
	for i, row := range table.In(sheaf.PartitionFailed) { // nodes have no count of these
		if _, ok := maps.Collect(table.RowsOn(sheaf.PartitionFailed, row.Node))[i]; !ok {
			t.Fatalf("RowsOn: failed partition %d is missing", i)
		}
		break
	}
	for _, set := range []States{Set(0), Set(1), Set(3), Set(0, 1, 5)} {
		if got, want := table.Ranges(set, 0, 0).String(), m.ranges(set).String(); got != want {
			t.Fatalf("ranges of %b: got %s, want %s", set, got, want)
		}
	}
	now := rapid.Int64Range(0, 60).Draw(t, "now")
	from, limit := rapid.IntRange(0, len(m)).Draw(t, "from"), rapid.IntRange(0, 600).Draw(t, "limit")
	if got, want := table.Ready(now, from, limit).String(), m.ready(now, from, limit).String(); got != want {
		t.Fatalf("Ready(%d, %d, %d): got %s, want %s", now, from, limit, got, want)
	}
	ready, next := table.CountReady(now)
	wantNext := int64(0)
	for _, r := range m {
		if r.State == sheaf.PartitionPending && r.StartedMs > now && (wantNext == 0 || r.StartedMs < wantNext) {
			wantNext = r.StartedMs
		}
	}
	if want := m.ready(now, 0, len(m)).Len(); ready != want || next != wantNext {
		t.Fatalf("Waiting: got %d and %d, want %d and %d", ready, next, want, wantNext)
	}
}

// TestTableMatchesModel compares tables with plain slices: edits take effect, the tables before them do not
// change, and encoded tables decode to the same.
func TestTableMatchesModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		n := rapid.SampledFrom([]int{1, 3, 255, 256, 257, 700}).Draw(t, "n")
		table, m := New(n), make(model, n)
		for i := range m {
			m[i] = initialRow(sheaf.PartitionPending)
		}
		for range rapid.IntRange(1, 5).Draw(t, "edits") {
			old, previous := table, slices.Clone(m)
			e := table.Edit()
			for range rapid.IntRange(0, 12).Draw(t, "steps") {
				if rapid.Bool().Draw(t, "turn") {
					first := rapid.IntRange(0, n-1).Draw(t, "first")
					last := rapid.IntRange(first, n-1).Draw(t, "last")
					to := rapid.SampledFrom([]sheaf.PartitionState{sheaf.PartitionPending, sheaf.PartitionCancelled}).Draw(t, "to")
					reset := rapid.Bool().Draw(t, "clean")
					e.Transition(first, last, Set(0, 1, 4), to, reset)
					for i := first; i <= last; i++ {
						m[i] = transitioned(m[i], to, reset)
					}
					continue
				}
				i := rapid.IntRange(0, n-1).Draw(t, "i")
				m[i] = drawRow(t)
				e.Set(i, m[i])
			}
			table = e.Table()
			check(t, table, m)
			check(t, old, previous)
		}
		d := NewDecoder(n)
		for k, b := range table.Encoded() {
			if err := d.Page(k, b); err != nil {
				t.Fatal(err)
			}
		}
		decoded := d.Table()
		check(t, decoded, m)
		if decoded.Digest() != table.Digest() {
			t.Fatal("got a different digest after decoding, want the same")
		}
	})
}

// transitioned returns a row after Transition.
func transitioned(r Row, to sheaf.PartitionState, reset bool) Row {
	if !Set(0, 1, 4).Has(r.State) || r.State == to && !reset {
		return r
	}
	if r.State == sheaf.PartitionAssigned {
		r.Attempt = 0
	}
	if r.State == sheaf.PartitionPending || to == sheaf.PartitionPending {
		r.StartedMs = 0
	}
	if reset {
		r.Failures, r.Losses, r.Failure = 0, 0, 0
	}
	r.State = to
	return r
}

func TestDecoderRejectsInvalidPages(t *testing.T) {
	for _, c := range []struct {
		name string
		page int
		b    []byte
	}{
		{"a page too far", 2, make([]byte, rowBytes)},
		{"a negative page", -1, []byte{5}},
		{"a short page", 0, make([]byte, 255*rowBytes)},
		{"an unknown state", 1, append(make([]byte, colState), append([]byte{99}, make([]byte, rowBytes-colState-1)...)...)},
		{"a uniform page of an unknown state", 0, []byte{77}},
	} {
		if err := NewDecoder(257).Page(c.page, c.b); err == nil {
			t.Errorf("%s: got no error, want one", c.name)
		}
	}
	d := NewDecoder(257)
	if err := d.Page(1, []byte{byte(sheaf.PartitionCancelled)}); err != nil {
		t.Fatal(err)
	}
	if err := d.Page(1, []byte{byte(sheaf.PartitionCancelled)}); err == nil {
		t.Error("duplicate page: got no error, want one")
	}
}

func BenchmarkSetContiguous(b *testing.B) {
	for _, batch := range []int{1, 1000} {
		b.Run(fmt.Sprint(batch), func(b *testing.B) {
			table, next := New(1_000_000), 0
			b.ReportAllocs()
			for b.Loop() {
				e := table.Edit()
				for range batch {
					e.Set(next, succeeded(next))
					next = (next + 1) % 1_000_000
				}
				table = e.Table()
			}
			b.ReportMetric(float64(b.N*batch)/b.Elapsed().Seconds(), "partitions/s")
		})
	}
}
