package api

import (
	"context"
	"strconv"
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

// Timeline shows when and where a run's partitions ran. It covers the latest attempt of each ended partition, by the clock
// of its node, and the running ones, by the leader's. Small runs list every attempt; larger runs have counts per time bucket.
type Timeline struct {
	Start    *time.Time     `json:"start,omitempty"`   // of the first attempt; absent until one has started
	End      *time.Time     `json:"end,omitempty"`     // of the last
	BucketMs int64          `json:"bucket_ms"`         // length of a bucket; 0 if lanes list their attempts
	Lanes    []TimelineLane `json:"lanes"`             // by name of the node
	Others   int            `json:"others"`            // attempts on nodes beyond the maximum number of lanes
	Earlier  int            `json:"earlier,omitempty"` // with earlier: how many attempts are not the latest of their partition
	// SlowMs is three times the median duration, which is estimated for large runs, and at least a second.
	SlowMs   int64 `json:"slow_ms,omitempty"`
	MedianMs int64 `json:"median_ms,omitempty"` // the median duration of the ended attempts
	Slow     int   `json:"slow,omitempty"`      // number of attempts that took longer than SlowMs

	Idle         []TimelineGap `json:"idle,omitempty"`          // with fold: the periods without attempts, which all other times leave out
	Throughput   []int         `json:"throughput,omitempty"`    // number of partitions that ended within each period of throughput_ms
	ThroughputMs int64         `json:"throughput_ms,omitempty"` // length of a period of throughput
}

// TimelineGap is a period in which none of a timeline's attempts ran.
type TimelineGap struct {
	AtMs       int64 `json:"at_ms"`       // where it was left out, after the start of the timeline
	DurationMs int64 `json:"duration_ms"` // its length
}

// TimelineLane is the part of one node.
type TimelineLane struct {
	Node     sheaf.NodeID  `json:"node"`               // its ID
	Name     string        `json:"name"`               // of the node
	Ended    int           `json:"ended"`              // ended attempts in the lane
	Failed   int           `json:"failed"`             // of those
	Now      int           `json:"now"`                // unfinished partitions that are assigned to the node
	Tries    []TimelineTry `json:"tries,omitempty"`    // by start time
	Busy     []int         `json:"busy,omitempty"`     // number of attempts that ran within each bucket
	Slowest  []TimelineTry `json:"slowest,omitempty"`  // with buckets: the longest slow attempts, at most 10, longest first
	Failures []TimelineTry `json:"failures,omitempty"` // with buckets: the first failed attempts
}

// TimelineTry is an attempt of a partition.
type TimelineTry struct {
	Partition  int   `json:"partition"`         // its number, from 0
	StartMs    int64 `json:"start_ms"`          // after Timeline.Start
	DurationMs int64 `json:"duration_ms"`       // wall time
	Failed     bool  `json:"failed,omitempty"`  // the attempt did not succeed
	Running    bool  `json:"running,omitempty"` // it has not ended; its duration is that so far
}

// Timeline returns when and where a run's partitions ran. Runs with more than exact ended partitions come in buckets;
// 0 lets the agent choose the limit.
func (c *Client) Timeline(ctx context.Context, run string, exact int, r Read) (Timeline, Meta, error) {
	r.Params = r.values()
	if exact > 0 {
		r.Params.Set("exact", strconv.Itoa(exact))
	}

	return query[Timeline](ctx, c, runPath(run, "timeline"), r)
}
