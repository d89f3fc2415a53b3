package httpapi

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/server/state/table"
	"github.com/sheaf-run/agent/sheaf"
)

// Limits of a timeline: as much as a page can draw, in a response of a few megabytes.
const (
	defaultExact       = 2_000
	timelineLanes      = 500
	timelineBuckets    = 240    // buckets
	maxSlowestAttempts = 10     // of a lane
	medianSample       = 10_000 // durations from which the median is taken
	slowFactor         = 3      // times the median
)

func (a *API) timeline(ctx context.Context, in *struct {
	RunParams
	ReadParams
	Exact int `query:"exact" minimum:"0" maximum:"20000" doc:"list each ended partition if the run has at most this many; default: 2000"`
}) (*Body[api.Timeline], error) {
	snap, r, headers, err := a.lookup(ctx, in.ReadParams, in.RunParams)
	if err != nil {
		return nil, err
	}
	return &Body[api.Timeline]{headers, buildTimeline(snap, r, cmp.Or(in.Exact, defaultExact))}, nil
}

// lane is a lane under construction.
type lane struct {
	api.TimelineLane
	steps []int // by bucket: the change in the number of running executions
}

// buildTimeline builds the timeline of ended partitions in two passes: one finds its span, one fills it.
func buildTimeline(snap *state.Snapshot, r *state.Run, exact int) api.Timeline {
	out := api.Timeline{Lanes: []api.TimelineLane{}}
	if r.Partitions == nil {
		return out
	}
	ended, start, end := 0, int64(0), int64(0)
	forEachEnded := func(f func(i int, row table.Row)) {
		for _, s := range [...]sheaf.PartitionState{sheaf.PartitionSucceeded, sheaf.PartitionFailed} {
			for i, row := range r.Partitions.In(s) {
				if row.StartedMs > 0 && row.Node != 0 {
					f(i, row)
				}
			}
		}
	}
	var sample []uint32
	counts := r.Counts()
	stride := (counts.Succeeded+counts.Failed)/medianSample + 1
	forEachEnded(func(_ int, row table.Row) {
		if ended%stride == 0 {
			sample = append(sample, row.DurationMs)
		}
		if last := row.StartedMs + int64(row.DurationMs); ended == 0 {
			start, end = row.StartedMs, last
		} else {
			start, end = min(start, row.StartedMs), max(end, last)
		}
		ended++
	})
	if ended > exact {
		out.BucketMs = max(1, (end-start+timelineBuckets)/timelineBuckets)
	}
	if ended > 0 {
		first, last := time.UnixMilli(start).UTC(), time.UnixMilli(end).UTC()
		out.Start, out.End = &first, &last
		slices.Sort(sample)
		out.SlowMs = slowFactor * int64(max(sample[len(sample)/2], 1))
	}
	lanes := map[uint32]*lane{}
	getLane := func(number uint32) *lane {
		l := lanes[number]
		if l == nil && len(lanes) < timelineLanes {
			l = &lane{}
			if n := snap.NodeByNumber(number); n != nil {
				l.Node, l.Name = n.ID, displayName(n)
			}
			lanes[number] = l
		}
		return l
	}
	if !r.Stopping() {
		for _, c := range r.NodeCounts() {
			if c.Assigned == 0 {
				continue
			}
			if l := getLane(c.Node); l != nil {
				l.Now = int(c.Assigned)
			}
		}
	}
	forEachEnded(func(i int, row table.Row) {
		slow := int64(row.DurationMs) > out.SlowMs
		if slow {
			out.Slow++
		}
		l := getLane(row.Node)
		if l == nil {
			out.Others++
			return
		}
		l.add(i, row, start, out.BucketMs, slow)
	})
	for _, l := range lanes {
		out.Lanes = append(out.Lanes, l.done())
	}
	slices.SortFunc(out.Lanes, func(a, b api.TimelineLane) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Node, b.Node))
	})
	return out
}

func (l *lane) add(i int, row table.Row, start, bucketMs int64, slow bool) {
	failed := row.State == sheaf.PartitionFailed
	l.Ended++
	if failed {
		l.Failed++
	}
	from := row.StartedMs - start
	attempt := api.TimelineTry{Partition: i, StartMs: from, DurationMs: int64(row.DurationMs), Failed: failed}
	if bucketMs == 0 {
		l.Tries = append(l.Tries, attempt)
		return
	}
	if slow {
		pos, _ := slices.BinarySearchFunc(l.Slowest, attempt, func(a, b api.TimelineTry) int {
			return cmp.Compare(b.DurationMs, a.DurationMs)
		})
		l.Slowest = slices.Insert(l.Slowest, pos, attempt)[:min(len(l.Slowest)+1, maxSlowestAttempts)]
	}
	if l.steps == nil {
		l.steps = make([]int, timelineBuckets+1)
	}
	l.steps[from/bucketMs]++
	l.steps[(from+int64(row.DurationMs))/bucketMs+1]--
}

func (l *lane) done() api.TimelineLane {
	slices.SortFunc(l.Tries, func(a, b api.TimelineTry) int {
		return cmp.Or(cmp.Compare(a.StartMs, b.StartMs), cmp.Compare(a.Partition, b.Partition))
	})
	running := 0
	for _, s := range l.steps {
		running += s
		l.Busy = append(l.Busy, running)
	}
	if len(l.Busy) > timelineBuckets {
		l.Busy = l.Busy[:timelineBuckets]
	}
	return l.TimelineLane
}
