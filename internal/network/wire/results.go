package wire

import (
	"cmp"

	"iter"

	"github.com/sheaf-run/agent/sheaf"
)

// RanOn returns the node that ran the executions. It differs from Node if they were pushed.
func (r *Results) RanOn() string { return cmp.Or(r.Executor, r.Node) }

// Slice returns the items lo to hi of r. It shares their columns.
func (r *Results) Slice(lo, hi int) *Results {
	p := &Results{
		Run: r.Run, Generation: r.Generation, Kind: r.Kind, Node: r.Node, Session: r.Session, Executor: r.Executor, Restarts: r.Restarts,
		Partition: r.Partition[lo:hi], Attempt: r.Attempt[lo:hi], Outcome: r.Outcome[lo:hi], Failure: r.Failure[lo:hi],
		ExitCode: r.ExitCode[lo:hi], StartedMs: r.StartedMs[lo:hi], DurationMs: r.DurationMs[lo:hi],
		CpuMs: r.CpuMs[lo:hi], PeakMemoryKib: r.PeakMemoryKib[lo:hi], Digest: r.Digest[32*lo : 32*hi],
	}
	if len(r.Content) > 0 {
		p.Content = r.Content[lo:hi]
	}
	for _, t := range r.Text {
		if int(t.Item) >= lo && int(t.Item) < hi {
			p.Text = append(p.Text, &Text{Item: t.Item - uint32(lo), Message: t.Message, Stderr: t.Stderr})
		}
	}
	return p
}

// MaxPush is the maximum number of results in a push. Their ranges fit in the header that carries its data token.
const MaxPush = 512

// Contains reports whether e lists an attempt at a partition. e may be nil; its columns must have the same length.
func (e *Executions) Contains(partition, attempt uint32) bool {
	for i, first := range e.GetFirst() {
		if partition >= first && partition-first < e.Count[i] && e.Attempt[i] == attempt {
			return true
		}
	}
	return false
}

// Check reports why results are malformed. The state machine answers malformed results without a verdict, so
// check them before they go into the log.
func (r *Results) Check() error {
	n := len(r.Partition)
	if len(r.Attempt) != n || len(r.Outcome) != n || len(r.Failure) != n || len(r.ExitCode) != n ||
		len(r.StartedMs) != n || len(r.DurationMs) != n || len(r.CpuMs) != n || len(r.PeakMemoryKib) != n || len(r.Digest) != 32*n ||
		len(r.Content) != n && len(r.Content) != 0 {
		return sheaf.Invalid.Errorf("results of run %s: the columns differ in length", r.Run)
	}
	for i, o := range r.Outcome {
		if o < byte(sheaf.OutcomeSucceeded) || o > byte(sheaf.OutcomeLost) {
			return sheaf.Invalid.Errorf("results of run %s: partition %d has outcome %d", r.Run, r.Partition[i], o)
		}
	}
	for _, t := range r.Text {
		if int(t.Item) >= n {
			return sheaf.Invalid.Errorf("results of run %s: a text belongs to item %d of %d", r.Run, t.Item, n)
		}
	}
	return nil
}

// IsEven reports whether the columns of e have the same length. e may be nil.
func (e *Executions) IsEven() bool {
	return len(e.GetFirst()) == len(e.GetCount()) && len(e.GetFirst()) == len(e.GetAttempt())
}

// Add appends an attempt at a partition, and extends the last range if possible.
func (e *Executions) Add(partition int, attempt uint32) {
	if n := len(e.First) - 1; n >= 0 && e.Attempt[n] == attempt && e.First[n]+e.Count[n] == uint32(partition) {
		e.Count[n]++
		return
	}
	e.First, e.Count, e.Attempt = append(e.First, uint32(partition)), append(e.Count, 1), append(e.Attempt, attempt)
}

// All yields each partition of e with its attempt. It yields nothing if e is nil or uneven.
func (e *Executions) All() iter.Seq2[int, uint32] {
	return func(yield func(int, uint32) bool) {
		for i := 0; i < len(e.GetFirst()) && e.IsEven(); i++ {
			for p := int(e.First[i]); p < min(int(e.First[i])+int(e.Count[i]), sheaf.MaxPartitions+1); p++ {
				if !yield(p, e.Attempt[i]) {
					return
				}
			}
		}
	}
}
