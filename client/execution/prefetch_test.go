package execution

import (
	"slices"
	"testing"
	"time"

	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/sheaf"
)

// newRemoteCore returns a core with one slot and a run whose shards have ten bytes each.
func newRemoteCore(limit int64, count uint32) (*Core, *Run) {
	c := newTestCore(1)
	c.SetPrefetchLimit(limit)
	r := addPreparedRun(c, spec("r", func(s *Spec) { s.Shards, s.Stages, s.Remote = true, true, true }), count, t0)
	c.Fetched(r, testShards(int(count), 10))
	return c, r
}

func testShards(count int, size int64) Shards {
	shards := make([]*sheaf.Shard, count)
	for i := range shards {
		shards[i] = &sheaf.Shard{Index: i, Data: []sheaf.Datum{{Atoms: []sheaf.Atom{{Path: "/in/a", Size: size}}}}}
	}
	return Shards{Shards: shards}
}

func indexes(all []*Prefetch) (out []int) {
	for _, a := range all {
		out = append(out, a.Shard.Index)
	}
	return out
}

func TestInputsAreFetchedAhead(t *testing.T) {
	c, _ := newRemoteCore(30, 6)
	fx := effects(c, t0)
	if len(fx.Stage) != 1 || fx.Stage[0].Prefetch != nil || !slices.Equal(indexes(fx.Prefetch), []int{1, 2, 3}) {
		t.Fatalf("got %d staged and prefetches %v; want one, and the 30 bytes of the next three", len(fx.Stage), indexes(fx.Prefetch))
	}
	first, next := fx.Stage[0], fx.Prefetch[0]
	if fx := effects(c, t0); len(fx.Prefetch) != 0 {
		t.Errorf("got prefetches %v again, want none", indexes(fx.Prefetch))
	}
	c.Staged(first, t0)
	exit(c, first)
	fx = effects(c, t0)
	if len(fx.Stage) != 1 || fx.Stage[0].Prefetch != next || !slices.Equal(indexes(fx.Prefetch), []int{4}) || len(fx.CancelPrefetch) != 0 {
		t.Errorf("got %d staged, prefetches %v, cancelled %v; want 1, [4] and none",
			len(fx.Stage), indexes(fx.Prefetch), indexes(fx.CancelPrefetch))
	}
}

// Partitions that are retracted, killed or of an ended run free their budget for others.
func TestPrefetchesAreCancelled(t *testing.T) {
	for name, cancel := range map[string]func(*Core){
		"retracted": func(c *Core) { c.Retract("r", 1, 5) },
		"killed":    func(c *Core) { c.Kill(assign("r", 0, 6), t0) },
		"ended":     func(c *Core) { c.RunEnd("r", false, t0) },
	} {
		c, _ := newRemoteCore(30, 6)
		effects(c, t0)
		cancel(c)
		cancelled := indexes(effects(c, t0).CancelPrefetch)
		slices.Sort(cancelled)
		if !slices.Equal(cancelled, []int{1, 2, 3}) || c.prefetchBytes != 0 {
			t.Errorf("%s: got cancelled %v with %d bytes, want 1 to 3 and none", name, cancelled, c.prefetchBytes)
		}
	}
}

// The next partitions are staged while tasks run, but only if those are short and the shards are small and local.
func TestStagingAhead(t *testing.T) {
	for name, tc := range map[string]struct {
		slots int
		local bool
		took  time.Duration
		size  int64
		want  []int
	}{
		"one for each slot": {2, true, time.Millisecond, 10, []int{3, 4}},
		"many slots":        {10, true, time.Millisecond, 10, []int{11, 12, 13, 14, 15, 16, 17, 18}},
		"long tasks":        {2, true, briefTask, 10, nil},
		"large shards":      {2, true, time.Millisecond, maxStagedAheadBytes + 1, nil},
		"remote pieces":     {2, false, time.Millisecond, 10, nil},
	} {
		c := newTestCore(tc.slots)
		c.SetPrefetchLimit(1 << 30)
		r := addPreparedRun(c, spec("r", func(s *Spec) { s.Shards, s.Stages, s.Local = true, true, tc.local }), 30, t0)
		c.Fetched(r, testShards(30, tc.size))
		fx := effects(c, t0)
		if len(fx.StageAhead) > 0 {
			t.Errorf("%s: got %v staged before any task has ended, want none", name, indexes(fx.StageAhead))
		}
		c.Staged(fx.Stage[0], t0)
		c.Exited(&driverpb.Exited{Execution: fx.Stage[0].ID, DurationMs: tc.took.Milliseconds()})
		if got := indexes(effects(c, t0).StageAhead); !slices.Equal(got, tc.want) {
			t.Errorf("%s: got %v staged ahead, want %v", name, got, tc.want)
		}
		retracted := c.Retract("r", 1, 30)
		cancelled := indexes(effects(c, t0).CancelPrefetch)
		slices.Sort(cancelled)
		if int(retracted.GetCount()[0]) != 30-tc.slots-1 || !slices.Equal(cancelled, tc.want) || c.prefetchBytes != 0 {
			t.Errorf("%s: got retracted %v, cancelled %v with %d bytes; want all that wait, and none",
				name, retracted, cancelled, c.prefetchBytes)
		}
	}
}

// A partition that is too large for the node fails without a staging, so the work that was done for it must be undone.
func TestPrefetchOfTooLargePartitionIsCancelled(t *testing.T) {
	c, r := newRemoteCore(30, 2)
	first := effects(c, t0).Stage[0]
	c.Staged(first, t0)
	exit(c, first)
	c.account.slots, c.account.total = 0, r.Need
	if fx := effects(c, t0); len(fx.Store) != 1 || !slices.Equal(indexes(fx.CancelPrefetch), []int{1}) || c.prefetchBytes != 0 {
		t.Errorf("got %d failures, cancelled %v with %d bytes; want 1, [1] and none",
			len(fx.Store), indexes(fx.CancelPrefetch), c.prefetchBytes)
	}
}
