package httpapi

import (
	"cmp"
	"context"
	"iter"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/server"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// Limits of a timeline: as much as a page can draw, in a response of a few megabytes.
const (
	defaultExact       = 2_000
	timelineLanes      = 500
	timelineBuckets    = 240    // buckets
	maxSlowestAttempts = 10     // of a lane
	maxFailedAttempts  = 50     // of a lane with buckets
	medianSample       = 10_000 // durations from which the median is taken
	slowFactor         = 3      // times the median
	minSlowMs          = 1000   // below that, nobody waits for a straggler
	maxPeriods         = 60     // of the throughput
	maxEarlierRequests = 128    // to nodes, for one timeline
	endsPerPeriod      = 3      // at least, on average, so that a small run's throughput is not noise
)

func (a *API) timeline(ctx context.Context, in *struct {
	RunParams
	ReadParams
	Exact   int  `query:"exact" minimum:"0" maximum:"20000" doc:"list each attempt if the run has at most this many; default: 2000"`
	Fold    bool `query:"fold" doc:"leave out the periods in which nothing ran, and list them in idle"`
	Earlier bool `query:"earlier" doc:"add the failed attempts of the first repeated partitions, which the nodes are asked for"`
}) (*Body[api.Timeline], error) {
	snap, r, headers, err := a.lookup(ctx, in.ReadParams, in.RunParams)
	if err != nil {
		return nil, err
	}
	var earlier []timedAttempt
	if in.Earlier {
		earlier = a.earlierAttempts(ctx, snap, r)
	}
	attempts := timedAttempts(snap, r, a.Server.RunningAttempts(r), time.Now(), earlier...)
	return &Body[api.Timeline]{headers, buildTimeline(snap, r, attempts, cmp.Or(in.Exact, defaultExact), in.Fold)}, nil
}

// earlierAttempts returns the failed attempts that the state no longer has, of as many partitions as maxEarlierRequests allows.
func (a *API) earlierAttempts(ctx context.Context, snap *state.Snapshot, r *state.Run) []timedAttempt {
	if r.Partitions == nil {
		return nil
	}
	var repeated []int
	limit := max(maxEarlierRequests/max(len(slices.Collect(snap.Nodes())), 1), 1)
	for _, s := range [...]sheaf.PartitionState{sheaf.PartitionAssigned, sheaf.PartitionFailed, sheaf.PartitionSucceeded} {
		for i, row := range r.Partitions.In(s) {
			if row.Attempt > 1 && len(repeated) < limit {
				repeated = append(repeated, i)
			}
		}
	}
	found := make([][]timedAttempt, len(repeated))
	var all sync.WaitGroup
	for k, i := range repeated {
		all.Go(func() {
			p := snap.Partition(r, i)
			for _, t := range a.attempts(ctx, snap, r, p).Tries {
				if n := snap.Node(t.Node); n != nil && t.Outcome == "failed" && t.Attempt != p.Attempt && t.Started.UnixMilli() > 0 {
					attempt := api.TimelineTry{Partition: i, StartMs: t.Started.UnixMilli(), DurationMs: t.DurationMs, Failed: true}
					found[k] = append(found[k], timedAttempt{TimelineTry: attempt, node: n.Number, isEarlier: true})
				}
			}
		})
	}
	all.Wait()
	return slices.Concat(found...)
}

// timedAttempt is an attempt whose start is in Unix milliseconds.
type timedAttempt struct {
	api.TimelineTry
	node      uint32
	isEarlier bool // than the latest of its partition
}

// timedAttempts iterates over some earlier attempts of a run, the running ones, and the latest ones of its ended partitions.
func timedAttempts(snap *state.Snapshot, r *state.Run, running []server.RunningAttempt, now time.Time,
	earlier ...timedAttempt) iter.Seq[timedAttempt] {
	return func(yield func(timedAttempt) bool) {
		for _, x := range earlier {
			if !yield(x) {
				return
			}
		}
		for _, x := range running {
			attempt := api.TimelineTry{Partition: x.Partition, StartMs: x.Since.UnixMilli(), Running: true}
			attempt.DurationMs = max(now.UnixMilli()-attempt.StartMs, 0)
			if n := snap.Node(x.Node); n != nil && !yield(timedAttempt{TimelineTry: attempt, node: n.Number}) {
				return
			}
		}
		for _, s := range [...]sheaf.PartitionState{sheaf.PartitionSucceeded, sheaf.PartitionFailed} {
			for i, row := range r.Partitions.In(s) {
				attempt := api.TimelineTry{Partition: i, StartMs: row.StartedMs, DurationMs: int64(row.DurationMs),
					Failed: s == sheaf.PartitionFailed}
				if row.StartedMs > 0 && row.Node != 0 && !yield(timedAttempt{TimelineTry: attempt, node: row.Holders().RanOn()}) {
					return
				}
			}
		}
	}
}

// lane is a lane under construction.
type lane struct {
	api.TimelineLane
	steps []int // by bucket: the change in the number of running executions
}

// buildTimeline passes over the attempts to find their span, then their gaps if it folds them, and then to fill the lanes.
func buildTimeline(snap *state.Snapshot, r *state.Run, attempts iter.Seq[timedAttempt], exact int, fold bool) api.Timeline {
	out := api.Timeline{Lanes: []api.TimelineLane{}}
	if r.Partitions == nil {
		return out
	}
	var sample []int64
	var gaps idleGaps
	total, start, end, counts := 0, int64(math.MaxInt64), int64(0), r.Counts()
	stride := (counts.Succeeded+counts.Failed)/medianSample + 1
	for x := range attempts {
		if !x.Running && !x.isEarlier && total%stride == 0 {
			sample = append(sample, x.DurationMs)
		}
		total, start, end = total+1, min(start, x.StartMs), max(end, x.StartMs+x.DurationMs)
	}
	if total > 0 {
		out.Start, out.End = new(time.UnixMilli(start).UTC()), new(time.UnixMilli(end).UTC())
		if fold {
			gaps = findIdleGaps(attempts, start, end)
			out.Idle = gaps.describe(start)
		}
		length := gaps.fold(end) - start
		if total > exact {
			out.BucketMs = length/timelineBuckets + 1
		}
		out.ThroughputMs = length/int64(min(total/endsPerPeriod+1, maxPeriods)) + 1
		out.Throughput = make([]int, length/out.ThroughputMs+1)
	}
	if len(sample) > 0 {
		slices.Sort(sample)
		out.MedianMs = max(sample[len(sample)/2], 1)
		out.SlowMs = max(slowFactor*out.MedianMs, minSlowMs)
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
	for x := range attempts {
		x.StartMs = gaps.fold(x.StartMs) - start
		if x.isEarlier {
			out.Earlier++
		} else if !x.Running {
			out.Throughput[(x.StartMs+x.DurationMs)/out.ThroughputMs]++
		}
		slow := out.SlowMs > 0 && x.DurationMs > out.SlowMs
		if slow {
			out.Slow++
		}
		if l := getLane(x.node); l != nil {
			l.add(x.TimelineTry, out.BucketMs, slow)
		} else {
			out.Others++
		}
	}
	for _, l := range lanes {
		out.Lanes = append(out.Lanes, l.done())
	}
	slices.SortFunc(out.Lanes, func(a, b api.TimelineLane) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Node, b.Node))
	})
	return out
}

func (l *lane) add(attempt api.TimelineTry, bucketMs int64, slow bool) {
	if !attempt.Running {
		l.Ended++
	}
	if attempt.Failed {
		l.Failed++
	}
	if bucketMs == 0 {
		l.Tries = append(l.Tries, attempt)
		return
	}
	if attempt.Failed && len(l.Failures) < maxFailedAttempts {
		l.Failures = append(l.Failures, attempt)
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
	l.steps[attempt.StartMs/bucketMs]++
	l.steps[(attempt.StartMs+attempt.DurationMs)/bucketMs+1]--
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
