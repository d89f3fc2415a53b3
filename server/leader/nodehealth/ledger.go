// Package nodehealth finds the nodes that cause clearly more failures than the others, from the results of all runs, so that the scheduler
// can avoid them. Ledger is the pure core: it has no clock and no lock. Its weights halve in every HalfLife, so that its memory is bounded
// and a repaired node recovers. Monitor runs a Ledger during a term.
//
// A task that fails everywhere says nothing about a node. So a failure that may be the task's own (its exit code, its
// timeout, its limits) counts only once the same partition has succeeded on another node. Other failures are a node's
// rather than a task's: staging, the driver, outputs, preparing. One of these counts immediately for each run, and the
// others once anything of the run has succeeded on another node.
package nodehealth

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

const (
	// HalfLife is how long it takes until a result counts half.
	HalfLife = 5 * time.Minute
	// maxWeight limits the memory of a node: about that many of its newest results count.
	maxWeight = 256
	// lossWeight is the weight of the loss of a node, or of everything that ran there. One loss is a restart; two
	// within minutes are not.
	lossWeight = 2
	// minWeight is the weight below which a node counts as unknown.
	minWeight = 0.1
	// maxNodes limits how many nodes are remembered.
	maxNodes = 16_384
	// maxPending limits the failures, over all runs, that wait for their partition to succeed elsewhere. Further ones
	// count against no node.
	maxPending = 65_536
	// cacheTTL is how long the result of Avoided is cached. With a thousand nodes, computing it takes a tenth of a millisecond.
	cacheTTL = 100 * time.Millisecond
)

// Ledger records how executions ended. Create one with New. It is not safe for concurrent use.
type Ledger struct {
	nodes   map[sheaf.NodeID]*nodeStats
	runs    map[sheaf.RunID]*runStats
	pending int // entries in failed, over all runs

	charges uint64 // failures that counted against a node

	avoided  map[sheaf.NodeID]Record // cached at cachedAt
	cachedAt time.Time
}

// nodeStats holds the weights of a node's results, as of updated.
type nodeStats struct {
	ended, failed float64
	updated       time.Time
	lastKind      sheaf.FailureKind // of the newest failure that counted
	lastFailure   time.Time
	avoided       bool // it was an outlier at the last check
}

// runStats holds the records of a live run.
type runStats struct {
	// succeededOn holds the first two nodes on which anything of the run succeeded.
	succeededOn [2]sheaf.NodeID
	// deferred holds failures that count once the run has succeeded elsewhere. A node in this map has had one failure
	// counted already.
	deferred map[sheaf.NodeID]failures
	// failed holds, by partition, the nodes on which it failed in a way that may be the task's fault.
	failed map[uint32][]failure
}

type failures struct {
	n    float64
	kind sheaf.FailureKind
}

type failure struct {
	node sheaf.NodeID
	kind sheaf.FailureKind
}

// nodeFaults lists the kinds of failures that are a node's fault rather than a task's, if the same run does well
// elsewhere.
var nodeFaults = map[sheaf.FailureKind]bool{
	sheaf.FailPrepare: true, sheaf.FailStage: true, sheaf.FailOutput: true, sheaf.FailDriver: true,
}

// New returns an empty ledger.
func New() *Ledger {
	return &Ledger{nodes: map[sheaf.NodeID]*nodeStats{}, runs: map[sheaf.RunID]*runStats{}}
}

func (l *Ledger) node(node sheaf.NodeID, now time.Time) *nodeStats {
	a := l.nodes[node]
	if a == nil {
		if len(l.nodes) >= maxNodes {
			l.prune(now)
		}
		a = &nodeStats{updated: now}
		if len(l.nodes) < maxNodes {
			l.nodes[node] = a
		}
	}
	a.decay(now)
	return a
}

// prune forgets nodes whose records have decayed.
func (l *Ledger) prune(now time.Time) {
	for id, a := range l.nodes {
		a.decay(now)
		if a.ended < minWeight {
			delete(l.nodes, id)
		}
	}
}

func (a *nodeStats) decay(now time.Time) {
	if elapsed := now.Sub(a.updated); elapsed > 0 {
		f := math.Exp2(-elapsed.Seconds() / HalfLife.Seconds())
		a.ended, a.failed, a.updated = a.ended*f, a.failed*f, now
	}
}

func (a *nodeStats) add(ended, failed float64) {
	a.ended += ended
	a.failed += failed
	if a.ended > maxWeight {
		f := maxWeight / a.ended
		a.ended, a.failed = maxWeight, a.failed*f
	}
}

// charge counts failures against a node.
func (l *Ledger) charge(node sheaf.NodeID, n float64, kind sheaf.FailureKind, now time.Time) {
	a := l.node(node, now)
	a.add(n, n)
	a.lastKind, a.lastFailure = kind, now
	l.charges++
	l.cachedAt = time.Time{}
}

func (l *Ledger) run(id sheaf.RunID) *runStats {
	r := l.runs[id]
	if r == nil {
		r = &runStats{}
		l.runs[id] = r
	}
	return r
}

// succeededElsewhere reports whether anything of the run has succeeded on another node.
func (r *runStats) succeededElsewhere(node sheaf.NodeID) bool {
	return r.succeededOn[0] != "" && r.succeededOn[0] != node || r.succeededOn[1] != ""
}

// Succeeded records that n executions of a run were committed on a node.
func (l *Ledger) Succeeded(id sheaf.RunID, node sheaf.NodeID, n int, now time.Time) {
	if n <= 0 {
		return
	}
	l.node(node, now).add(float64(n), 0)
	r := l.run(id)
	switch {
	case r.succeededOn[1] != "" || r.succeededOn[0] == node:
		return
	case r.succeededOn[0] == "":
		r.succeededOn[0] = node
	default:
		r.succeededOn[1] = node
	}
	for other, h := range r.deferred {
		if r.succeededElsewhere(other) && h.n > 0 {
			l.charge(other, h.n, h.kind, now)
			r.deferred[other] = failures{}
		}
	}
}

// HasPending reports whether failures of a run wait for their partitions to succeed elsewhere. If not, there is no need to
// call PartitionSucceeded.
func (l *Ledger) HasPending(id sheaf.RunID) bool {
	r := l.runs[id]
	return r != nil && len(r.failed) > 0
}

// PartitionSucceeded records that a partition was committed on a node. Its failures on other nodes then count against them.
func (l *Ledger) PartitionSucceeded(id sheaf.RunID, partition uint32, node sheaf.NodeID, now time.Time) {
	r := l.runs[id]
	if r == nil {
		return
	}
	list, ok := r.failed[partition]
	if !ok {
		return
	}
	delete(r.failed, partition)
	l.pending -= len(list)
	for _, f := range list {
		if f.node != node {
			l.charge(f.node, 1, f.kind, now)
		}
	}
}

// Failed records that an execution of a partition failed on a node.
func (l *Ledger) Failed(id sheaf.RunID, partition uint32, node sheaf.NodeID, kind sheaf.FailureKind, now time.Time) {
	if nodeFaults[kind] {
		l.recordNodeFault(id, node, kind, now)
		return
	}
	if a := l.nodes[node]; a != nil && a.avoided { // the node has not shown yet that it does better
		a.lastFailure = now
		l.cachedAt = time.Time{}
	}
	if l.pending >= maxPending {
		return
	}
	r := l.run(id)
	if r.failed == nil {
		r.failed = map[uint32][]failure{}
	}
	r.failed[partition] = append(r.failed[partition], failure{node, kind})
	l.pending++
}

// PrepareFailed records that a run could not be prepared on a node.
func (l *Ledger) PrepareFailed(id sheaf.RunID, node sheaf.NodeID, now time.Time) {
	l.recordNodeFault(id, node, sheaf.FailPrepare, now)
}

func (l *Ledger) recordNodeFault(id sheaf.RunID, node sheaf.NodeID, kind sheaf.FailureKind, now time.Time) {
	r := l.run(id)
	h, before := r.deferred[node]
	if r.deferred == nil {
		r.deferred = map[sheaf.NodeID]failures{}
	}
	if !before || r.succeededElsewhere(node) {
		r.deferred[node] = h
		l.charge(node, 1, kind, now)
		return
	}
	r.deferred[node] = failures{min(h.n+1, maxWeight), kind}
}

// Lost records that a node was lost, or came back without its executions.
func (l *Ledger) Lost(node sheaf.NodeID, now time.Time) {
	l.charge(node, lossWeight, sheaf.FailLosses, now)
}

// Forget drops the pending failures of a run that has ended.
func (l *Ledger) Forget(id sheaf.RunID) {
	if r := l.runs[id]; r != nil {
		for _, list := range r.failed {
			l.pending -= len(list)
		}
		delete(l.runs, id)
	}
}

// Charges returns a number that rises whenever failures count against a node.
func (l *Ledger) Charges() uint64 { return l.charges }

// Avoided returns the nodes that are outliers. The caller must not change the map.
func (l *Ledger) Avoided(now time.Time) map[sheaf.NodeID]Record {
	if !l.cachedAt.IsZero() && now.Sub(l.cachedAt) < cacheTTL {
		return l.avoided
	}
	l.cachedAt, l.avoided = now, nil
	suspect := false
	for _, a := range l.nodes {
		a.decay(now)
		suspect = suspect || a.avoided || a.failed > minFailures
	}
	if !suspect {
		return nil
	}
	typical := l.baseline()
	l.avoided = map[sheaf.NodeID]Record{}
	for id, a := range l.nodes {
		r, outlier := a.record(typical)
		a.avoided = outlier
		if outlier {
			l.avoided[id] = r
		}
	}
	return l.avoided
}

// baseline describes the results of the better half of the nodes. So at most half of the nodes can be outliers, and a lone
// node cannot.
func (l *Ledger) baseline() baseline {
	known := make([]*nodeStats, 0, len(l.nodes))
	for _, a := range l.nodes {
		if a.ended >= minWeight {
			known = append(known, a)
		}
	}
	slices.SortFunc(known, func(a, b *nodeStats) int { return cmp.Compare(a.failed*b.ended, b.failed*a.ended) })
	var ended, failed float64
	for _, a := range known[:(len(known)+1)/2] {
		ended += a.ended
		failed += a.failed
	}
	return baseline{rate: failed / max(ended, minWeight), expected: (failed + 0.5) / (ended + 5)}
}
