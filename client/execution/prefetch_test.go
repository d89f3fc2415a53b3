package execution

import (
	"slices"
	"testing"
	"time"

	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/sheaf"
)

// remote returns a core with one slot and a run whose shards have ten bytes each.
func remote(limit int64, count uint32) (*Core, *Run) {
	c := node(1)
	c.SetPrefetchLimit(limit)
	r := opened(c, spec("r", func(s *Spec) { s.Shards, s.Stages, s.Remote = true, true, true }), count, t0)
	c.Fetched(r, shardsOf(int(count), 10))
	return c, r
}

func shardsOf(count int, size int64) Shards {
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
	c, _ := remote(30, 6)
	fx := effects(c, t0)
	if len(fx.Stage) != 1 || fx.Stage[0].Prefetch != nil || !slices.Equal(indexes(fx.Prefetch), []int{1, 2, 3}) {
		t.Fatalf("%d staged, ahead %v; want one, and the 30 bytes of the next three", len(fx.Stage), indexes(fx.Prefetch))
	}
	first, next := fx.Stage[0], fx.Prefetch[0]
	if fx := effects(c, t0); len(fx.Prefetch) != 0 {
		t.Errorf("fetched twice: %v", indexes(fx.Prefetch))
	}
	c.Staged(first, t0)
	exit(c, first)
	fx = effects(c, t0)
	if len(fx.Stage) != 1 || fx.Stage[0].Prefetch != next || !slices.Equal(indexes(fx.Prefetch), []int{4}) || len(fx.CancelPrefetch) != 0 {
		t.Errorf("when one has begun: %d staged, ahead %v, left %v", len(fx.Stage), indexes(fx.Prefetch), indexes(fx.CancelPrefetch))
	}
}

// Partitions that are retracted, killed or of an ended run make room for others.
func TestFetchesAheadEnd(t *testing.T) {
	for name, leave := range map[string]func(*Core){
		"taken back": func(c *Core) { c.TakeBack("r", 1, 5) },
		"killed":     func(c *Core) { c.Kill(assign("r", 0, 6), t0) },
		"ended":      func(c *Core) { c.RunEnd("r", false, t0) },
	} {
		c, _ := remote(30, 6)
		effects(c, t0)
		leave(c)
		left := indexes(effects(c, t0).CancelPrefetch)
		slices.Sort(left)
		if !slices.Equal(left, []int{1, 2, 3}) || c.prefetchBytes != 0 {
			t.Errorf("%s: left %v with %d bytes, want 1 to 3 and none", name, left, c.prefetchBytes)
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
		"pieces from afar":  {2, false, time.Millisecond, 10, nil},
	} {
		c := node(tc.slots)
		c.SetPrefetchLimit(1 << 30)
		r := opened(c, spec("r", func(s *Spec) { s.Shards, s.Stages, s.Local = true, true, tc.local }), 30, t0)
		c.Fetched(r, shardsOf(30, tc.size))
		fx := effects(c, t0)
		if len(fx.StageAhead) > 0 {
			t.Errorf("%s: %v staged before any task has ended", name, indexes(fx.StageAhead))
		}
		c.Staged(fx.Stage[0], t0)
		c.Exited(&driverpb.Exited{Execution: fx.Stage[0].ID, DurationMs: tc.took.Milliseconds()})
		if got := indexes(effects(c, t0).StageAhead); !slices.Equal(got, tc.want) {
			t.Errorf("%s: %v staged ahead, want %v", name, got, tc.want)
		}
		back := c.TakeBack("r", 1, 30)
		left := indexes(effects(c, t0).CancelPrefetch)
		slices.Sort(left)
		if int(back.GetCount()[0]) != 30-tc.slots-1 || !slices.Equal(left, tc.want) || c.prefetchBytes != 0 {
			t.Errorf("%s: gave back %v, left %v with %d bytes", name, back, left, c.prefetchBytes)
		}
	}
}

// A partition that is too large for the node fails without a staging, so the work that was done for it must be undone.
func TestWorkAheadOfTooLargePartitionEnds(t *testing.T) {
	c, r := remote(30, 2)
	first := effects(c, t0).Stage[0]
	c.Staged(first, t0)
	exit(c, first)
	c.account.slots, c.account.total = 0, r.Need
	if fx := effects(c, t0); len(fx.Store) != 1 || !slices.Equal(indexes(fx.CancelPrefetch), []int{1}) || c.prefetchBytes != 0 {
		t.Errorf("%d failed, left %v with %d bytes", len(fx.Store), indexes(fx.CancelPrefetch), c.prefetchBytes)
	}
}
