// Package nodehealth remembers how executions of all runs ended on each node, and says which nodes stand out by failures
// that they caused. It is pure: results and their times go in, records come out, without a clock or concurrency. It
// counts in weights that halve in every HalfLife. So its memory is limited, and a repaired node is forgiven.
//
// A task that fails everywhere says nothing about a node. So a failure that may be the task's own (its exit code, its
// timeout, its limits) counts only once the same partition has succeeded on another node. Other failures are a node's
// rather than a task's: staging, the driver, outputs, preparing. One of these counts at once for each run, and the
// others once anything of the run has succeeded on another node.
package nodehealth

import (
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
	// faded is the weight below which a node counts as unknown.
	faded = 0.1
	// maxNodes limits how many nodes are remembered.
	maxNodes = 16_384
	// maxWaiting limits the failures, over all runs, that wait for their partition to succeed elsewhere. Further ones
	// count against no node.
	maxWaiting = 65_536
	// lookPause is how long an answer is reused. With a thousand nodes, a new one takes a tenth of a millisecond.
	lookPause = 100 * time.Millisecond
)

// Ledger is the memory of how executions ended. Make one with New. It is not safe for concurrent use.
type Ledger struct {
	nodes   map[sheaf.NodeID]*account
	runs    map[sheaf.RunID]*run
	waiting int // entries in failed, over all runs

	counted uint64 // failures that counted against a node

	avoided map[sheaf.NodeID]Record // result of the last look, at looked
	looked  time.Time
}

// account holds the weights of a node's results, as of at.
type account struct {
	ended, failed float64
	at            time.Time
	last          sheaf.FailureKind // of the newest failure that counted
	lastAt        time.Time
	avoided       bool // it stood out at the last look
}

// run holds the records of a live run.
type run struct {
	// good holds the first two nodes on which anything of the run succeeded.
	good [2]sheaf.NodeID
	// unjudged holds failures that count once the run has succeeded elsewhere. A node in this map has had one failure
	// counted already.
	unjudged map[sheaf.NodeID]failures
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

// nodesOwn lists the kinds of failures that are a node's fault rather than a task's, if the same run does well
// elsewhere.
var nodesOwn = map[sheaf.FailureKind]bool{
	sheaf.FailPrepare: true, sheaf.FailStage: true, sheaf.FailOutput: true, sheaf.FailDriver: true,
}

// New makes an empty ledger.
func New() *Ledger {
	return &Ledger{nodes: map[sheaf.NodeID]*account{}, runs: map[sheaf.RunID]*run{}}
}

func (l *Ledger) account(node sheaf.NodeID, now time.Time) *account {
	a := l.nodes[node]
	if a == nil {
		if len(l.nodes) >= maxNodes {
			l.prune(now)
		}
		a = &account{at: now}
		if len(l.nodes) < maxNodes {
			l.nodes[node] = a
		}
	}
	a.fade(now)
	return a
}

// prune forgets nodes whose records have faded.
func (l *Ledger) prune(now time.Time) {
	for id, a := range l.nodes {
		if a.fade(now); a.ended < faded {
			delete(l.nodes, id)
		}
	}
}

func (a *account) fade(now time.Time) {
	if past := now.Sub(a.at); past > 0 {
		f := math.Exp2(-past.Seconds() / HalfLife.Seconds())
		a.ended, a.failed, a.at = a.ended*f, a.failed*f, now
	}
}

func (a *account) add(ended, failed float64) {
	a.ended += ended
	a.failed += failed
	if a.ended > maxWeight {
		f := maxWeight / a.ended
		a.ended, a.failed = maxWeight, a.failed*f
	}
}

// count counts failures against a node.
func (l *Ledger) count(node sheaf.NodeID, n float64, kind sheaf.FailureKind, now time.Time) {
	a := l.account(node, now)
	a.add(n, n)
	a.last, a.lastAt = kind, now
	l.counted++
	l.looked = time.Time{}
}

func (l *Ledger) run(id sheaf.RunID) *run {
	r := l.runs[id]
	if r == nil {
		r = &run{}
		l.runs[id] = r
	}
	return r
}

// elsewhere reports whether anything of the run has succeeded on another node.
func (r *run) elsewhere(node sheaf.NodeID) bool {
	return r.good[0] != "" && r.good[0] != node || r.good[1] != ""
}

// Succeeded records that n executions of a run were committed on a node.
func (l *Ledger) Succeeded(id sheaf.RunID, node sheaf.NodeID, n int, now time.Time) {
	if n <= 0 {
		return
	}
	l.account(node, now).add(float64(n), 0)
	r := l.run(id)
	switch {
	case r.good[1] != "" || r.good[0] == node:
		return
	case r.good[0] == "":
		r.good[0] = node
	default:
		r.good[1] = node
	}
	for other, h := range r.unjudged {
		if r.elsewhere(other) && h.n > 0 {
			l.count(other, h.n, h.kind, now)
			r.unjudged[other] = failures{}
		}
	}
}

// Waits reports whether failures of a run wait for their partitions to succeed elsewhere. If not, there is no need to
// call SucceededAt.
func (l *Ledger) Waits(id sheaf.RunID) bool {
	r := l.runs[id]
	return r != nil && len(r.failed) > 0
}

// SucceededAt records that a partition was committed on a node. Its failures on other nodes then count against them.
func (l *Ledger) SucceededAt(id sheaf.RunID, partition uint32, node sheaf.NodeID, now time.Time) {
	r := l.runs[id]
	if r == nil {
		return
	}
	list, ok := r.failed[partition]
	if !ok {
		return
	}
	delete(r.failed, partition)
	l.waiting -= len(list)
	for _, f := range list {
		if f.node != node {
			l.count(f.node, 1, f.kind, now)
		}
	}
}

// Failed records that an execution of a partition failed on a node.
func (l *Ledger) Failed(id sheaf.RunID, partition uint32, node sheaf.NodeID, kind sheaf.FailureKind, now time.Time) {
	if nodesOwn[kind] {
		l.failedThere(id, node, kind, now)
		return
	}
	if a := l.nodes[node]; a != nil && a.avoided { // the node has not shown yet that it does better
		a.lastAt = now
		l.looked = time.Time{}
	}
	if l.waiting >= maxWaiting {
		return
	}
	r := l.run(id)
	if r.failed == nil {
		r.failed = map[uint32][]failure{}
	}
	r.failed[partition] = append(r.failed[partition], failure{node, kind})
	l.waiting++
}

// Unprepared records that a run could not be prepared on a node.
func (l *Ledger) Unprepared(id sheaf.RunID, node sheaf.NodeID, now time.Time) {
	l.failedThere(id, node, sheaf.FailPrepare, now)
}

func (l *Ledger) failedThere(id sheaf.RunID, node sheaf.NodeID, kind sheaf.FailureKind, now time.Time) {
	r := l.run(id)
	h, before := r.unjudged[node]
	if r.unjudged == nil {
		r.unjudged = map[sheaf.NodeID]failures{}
	}
	if !before || r.elsewhere(node) {
		r.unjudged[node] = h
		l.count(node, 1, kind, now)
		return
	}
	r.unjudged[node] = failures{min(h.n+1, maxWeight), kind}
}

// Lost records that a node was lost, or came back without its executions.
func (l *Ledger) Lost(node sheaf.NodeID, now time.Time) {
	l.count(node, lossWeight, sheaf.FailLosses, now)
}

// Forget drops the waiting failures of a run that is over.
func (l *Ledger) Forget(id sheaf.RunID) {
	if r := l.runs[id]; r != nil {
		for _, list := range r.failed {
			l.waiting -= len(list)
		}
		delete(l.runs, id)
	}
}

// Counted returns a number that rises whenever failures count against a node.
func (l *Ledger) Counted() uint64 { return l.counted }

// Avoided returns the nodes that stand out. The caller must not change the map.
func (l *Ledger) Avoided(now time.Time) map[sheaf.NodeID]Record {
	if !l.looked.IsZero() && now.Sub(l.looked) < lookPause {
		return l.avoided
	}
	l.looked, l.avoided = now, nil
	suspect := false
	for _, a := range l.nodes {
		a.fade(now)
		suspect = suspect || a.avoided || a.failed > least
	}
	if !suspect {
		return nil
	}
	usual := l.usual()
	l.avoided = map[sheaf.NodeID]Record{}
	for id, a := range l.nodes {
		if r, out := a.record(usual); out {
			a.avoided = true
			l.avoided[id] = r
		} else {
			a.avoided = false
		}
	}
	return l.avoided
}

// usual describes the results of the better half of the nodes. So at most half of the nodes can stand out, and a lone
// node cannot.
func (l *Ledger) usual() ordinary {
	known := make([]*account, 0, len(l.nodes))
	for _, a := range l.nodes {
		if a.ended >= faded {
			known = append(known, a)
		}
	}
	slices.SortFunc(known, func(a, b *account) int {
		switch x, y := a.failed*b.ended, b.failed*a.ended; {
		case x < y:
			return -1
		case x > y:
			return 1
		}
		return 0
	})
	var ended, failed float64
	for _, a := range known[:(len(known)+1)/2] {
		ended += a.ended
		failed += a.failed
	}
	return ordinary{share: failed / max(ended, faded), expected: (failed + 0.5) / (ended + 5)}
}
