package api

import (
	"context"
	"net/url"
	"strconv"
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

// Timeline shows when and where a run's partitions ran. It covers the latest try of each ended partition, by the clock
// of its node. Small runs list every try; larger runs have counts per time bucket.
type Timeline struct {
	Start    *time.Time     `json:"start,omitempty"` // of the first try; absent until a try has ended
	End      *time.Time     `json:"end,omitempty"`   // of the last
	BucketMs int64          `json:"bucket_ms"`       // length of a bucket; 0 if lanes list their tries
	Lanes    []TimelineLane `json:"lanes"`           // by name of the node
	Others   int            `json:"others"`          // tries on nodes beyond the maximum number of lanes
	// SlowMs is three times the median duration, which is estimated for large runs. Slow counts the tries that took longer.
	SlowMs int64 `json:"slow_ms,omitempty"`
	Slow   int   `json:"slow,omitempty"`
}

// TimelineLane is the part of one node.
type TimelineLane struct {
	Node    sheaf.NodeID  `json:"node"`
	Name    string        `json:"name"`
	Ended   int           `json:"ended"`             // tries in the lane
	Failed  int           `json:"failed"`            // of those
	Now     int           `json:"now"`               // unfinished partitions that are assigned to the node
	Tries   []TimelineTry `json:"tries,omitempty"`   // by start time
	Busy    []int         `json:"busy,omitempty"`    // number of tries that ran within each bucket
	Slowest []TimelineTry `json:"slowest,omitempty"` // with buckets: the longest slow tries, at most 10, longest first
}

// TimelineTry is a try of a partition.
type TimelineTry struct {
	Partition  int   `json:"partition"`
	StartMs    int64 `json:"start_ms"` // after Timeline.Start
	DurationMs int64 `json:"duration_ms"`
	Failed     bool  `json:"failed,omitempty"`
}

// Timeline returns when and where a run's partitions ran. Runs with more than exact ended partitions come in buckets;
// 0 lets the agent choose the limit.
func (c *Client) Timeline(ctx context.Context, run string, exact int, r Read) (Timeline, Meta, error) {
	q := url.Values{}
	for k, v := range r.Params {
		q[k] = v
	}
	if exact > 0 {
		q.Set("exact", strconv.Itoa(exact))
	}
	r.Params = q
	var out Timeline
	m, err := c.get(ctx, runPath(run, "timeline"), r, &out)
	return out, m, err
}
