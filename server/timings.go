package server

import (
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

var (
	metricWait = prometheus.NewDesc("sheaf_partition_wait_seconds",
		"How long partitions waited for their first node, since their run was submitted and the runs before it had ended. "+
			"Counted by the leader.",
		nil, nil)
	metricDuration = prometheus.NewDesc("sheaf_run_duration_seconds",
		"How long runs took until they first ended, since they were submitted and the runs before them had ended. "+
			"Counted by the leader.",
		[]string{"status"}, nil)
	metricPlaced = prometheus.NewDesc("sheaf_partition_placements_total",
		"Partitions placed on nodes: for the first time, again after a failure or loss, or as a backup of a slow one. "+
			"Counted by the leader.",
		[]string{"kind"}, nil)
	metricAttempts = prometheus.NewDesc("sheaf_partition_attempts_total",
		"Ended attempts at partitions by the outcome that clients reported. Counted by the leader.", []string{"outcome"}, nil)
)

// outcomeLabels names the outcomes of attempts in metrics.
var outcomeLabels = map[sheaf.Outcome]string{sheaf.OutcomeSucceeded: "succeeded", sheaf.OutcomeFailed: "failed", sheaf.OutcomeLost: "lost"}

// timingBuckets are the upper bounds of waits and durations in seconds: from a short task to a day.
var timingBuckets = [...]float64{0.1, 0.5, 1, 5, 15, 60, 300, 900, 3600, 4 * 3600, 24 * 3600}

// histogram counts durations. Adding many equal ones costs as much as adding one.
type histogram struct {
	counts [len(timingBuckets)]uint64 // not cumulative; longer ones are only in total
	total  uint64
	sum    float64
}

func (h *histogram) add(d time.Duration, n uint64) {
	s := max(d.Seconds(), 0)
	h.total += n
	h.sum += s * float64(n)
	for i, limit := range timingBuckets {
		if s <= limit {
			h.counts[i] += n
			return
		}
	}
}

func (h *histogram) metric(d *prometheus.Desc, labels ...string) prometheus.Metric {
	buckets, below := make(map[float64]uint64, len(timingBuckets)), uint64(0)
	for i, limit := range timingBuckets {
		below += h.counts[i]
		buckets[limit] = below
	}
	return prometheus.MustNewConstHistogram(d, h.total, h.sum, buckets, labels...)
}

// timings measures the runs of this region from the entries of the log that this server applies as leader. So the sum
// over all servers counts everything once. An entry costs as much as it has ranges of partitions or results.
type timings struct {
	mu                     sync.Mutex
	waits                  histogram
	runs                   map[sheaf.RunStatus]*histogram
	first, retries, backup uint64 // placed partitions
	ended                  [int(sheaf.OutcomeLost) + 1]uint64
}

func newTimings() *timings {
	return &timings{runs: map[sheaf.RunStatus]*histogram{sheaf.RunSucceeded: {}, sheaf.RunFailed: {}, sheaf.RunCancelled: {}}}
}

// observe counts an entry. Shares of other regions' runs count there.
func (t *timings) observe(a fsm.AppliedEntry) {
	if a.Reply.Err != nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	switch c := a.Command.Body.(type) {
	case *fsm.Command_ApplyPlan:
		for i, p := range c.ApplyPlan.Placements {
			t.countPlacements(a.After, p.Backup, a.Reply.Placed[i].Executions)
		}
	case *fsm.Command_CommitPartitions:
		for i, r := range c.CommitPartitions.Results {
			t.countResults(a.After, r, a.Reply.Answers[i])
		}
	}
	for _, c := range a.Changes {
		before, _ := c.Before.(*state.Run)
		after, _ := c.After.(*state.Run)
		if before == nil || after == nil || after.Share != nil || before.Status.Terminal() || !after.Status.Terminal() ||
			after.Generation > 1 {
			continue
		}
		if h := t.runs[after.Status]; h != nil {
			h.add(time.Duration(after.EndedMs-runnableMs(a.After, after))*time.Millisecond, 1)
		}
	}
}

func (t *timings) countPlacements(snap *state.Snapshot, backup bool, e *wire.Executions) {
	if e == nil || e.Kind != wire.Kind_KIND_PARTITION {
		return
	}
	r := snap.Run(sheaf.RunID(e.Run))
	if r == nil || r.Share != nil {
		return
	}
	for i, n := range e.Count {
		switch {
		case backup:
			t.backup += uint64(n)
		case e.Attempt[i] == 1:
			t.first += uint64(n)
			t.waits.add(time.Duration(snap.TimeMs()-runnableMs(snap, r))*time.Millisecond, uint64(n))
		default:
			t.retries += uint64(n)
		}
	}
}

func (t *timings) countResults(snap *state.Snapshot, x *wire.Results, a *wire.Answers) {
	r := snap.Run(sheaf.RunID(x.Run))
	if r == nil || r.Share != nil || x.Kind != wire.Kind_KIND_PARTITION || len(a.Verdict) != len(x.Outcome) {
		return
	}
	for i, v := range a.Verdict {
		if o := int(x.Outcome[i]); o < len(t.ended) &&
			(wire.Verdict(v) == wire.Verdict_VERDICT_COMMITTED || wire.Verdict(v) == wire.Verdict_VERDICT_RECORDED) {
			t.ended[o]++
		}
	}
}

// runnableMs returns the cluster time in ms from which a run could start: its submission, or the end of the last run that it
// comes after.
func runnableMs(snap *state.Snapshot, r *state.Run) int64 {
	ms := r.SubmittedMs
	for _, id := range r.After {
		if before := snap.Run(id); before != nil {
			ms = max(ms, before.EndedMs)
		}
	}
	return ms
}

func (*timings) Describe(out chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{metricWait, metricDuration, metricPlaced, metricAttempts} {
		out <- d
	}
}

func (t *timings) Collect(out chan<- prometheus.Metric) {
	t.mu.Lock()
	defer t.mu.Unlock()
	out <- t.waits.metric(metricWait)
	for status, h := range t.runs {
		out <- h.metric(metricDuration, string(status))
	}
	for kind, n := range map[string]uint64{"new": t.first, "again": t.retries, "backup": t.backup} {
		out <- prometheus.MustNewConstMetric(metricPlaced, prometheus.CounterValue, float64(n), kind)
	}
	for outcome, name := range outcomeLabels {
		out <- prometheus.MustNewConstMetric(metricAttempts, prometheus.CounterValue, float64(t.ended[outcome]), name)
	}
}
