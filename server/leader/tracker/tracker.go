// Package tracker holds what clients report and the log does not record: running executions, rates, durations and the condition of
// nodes. It starts empty with each term and fills within seconds.
package tracker

import (
	"maps"
	"sync"
	"time"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/leader/straggler"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// maxRunning limits how many running partitions of a run are tracked. A cluster of a thousand nodes with a hundred slots each
	// stays below it.
	maxRunning = 131_072
	// resultsHalfLife is the number of results on a node after which its counts of successes and failures are halved.
	resultsHalfLife = 64
	// maxSlowest is how many of the longest-running partitions are listed.
	maxSlowest = 3
)

// Tracker holds the reports of all clients. It is safe for concurrent use.
type Tracker struct {
	snapshot func() *state.Snapshot

	mu                sync.Mutex
	runs              map[sheaf.RunID]*runStats
	nodes             map[sheaf.NodeID]nodeReport
	committed, failed uint64 // results in this term
	preempted         uint64
	merges            []mergeReport // oldest first
}

// nodeReport is the latest heartbeat of a node.
type nodeReport struct {
	rejection   string           // why it takes no work at present
	cachedBytes map[string]int64 // of fetched data, by origin
	throttles   []Throttle
	preparing   map[sheaf.RunID]time.Time // since when
	fetching    []*wire.Fetching
}

// Throttle is a host that has asked a node to slow down. The node sends it no requests before Until.
type Throttle struct {
	Host, Reason string
	Until        time.Time
}

// runStats holds the reports about one run.
type runStats struct {
	rate      window
	durations straggler.Sketch
	nodes     map[sheaf.NodeID]*nodeStats
	running   map[uint32]execution // by partition, at most maxRunning; without backups

	// startOrder lists the attempts that started, oldest first. Entries that are no longer in running are skipped.
	startOrder []attemptID

	backups        map[uint32]execution // valid backups, as far as is known, by partition
	replaced       map[uint32]int       // backups that were replaced by another one, by unfinished partition
	backupReasons  map[uint32]string
	overlap        time.Duration // how long finished backups ran alongside their originals
	backupsStarted int           // in this term
	backupsWon     int           // finished before their originals
}

// nodeStats holds the progress of one run on one node.
type nodeStats struct {
	rate              window
	reportedRate      float64     // as measured by the client
	slots             int         // as measured by the client; 0 if unknown
	width             *wire.Width // what limits them, if the run has unstated resources
	succeeded, failed int         // recently
	totalMs           float64     // duration of the committed partitions
	samples           int         // their number

	// Only regions report these.
	busy, waiting int
	waitingSince  time.Time
}

// execution is an attempt on a node. For a backup, since is zero until the backup is known to run.
type execution struct {
	attempt uint32
	node    sheaf.NodeID
	since   time.Time
}

type attemptID struct{ partition, attempt uint32 }

// New returns a tracker that knows the backups in the state, and nothing else yet.
func New(snapshot func() *state.Snapshot) *Tracker {
	t := &Tracker{snapshot: snapshot, runs: map[sheaf.RunID]*runStats{}, nodes: map[sheaf.NodeID]nodeReport{}}
	snap := snapshot()
	for r := range snap.LiveRuns() {
		for b := range snap.Backups(r.ID) {
			if n := snap.NodeByNumber(b.Node); n != nil {
				t.BackupPlaced(r.ID, b, n.ID, "")
			}
		}
	}
	return t
}

// run returns the record of a run, which it creates if necessary. t.mu is held.
func (t *Tracker) run(id sheaf.RunID) *runStats {
	r := t.runs[id]
	if r == nil {
		r = &runStats{nodes: map[sheaf.NodeID]*nodeStats{}, running: map[uint32]execution{}}
		t.runs[id] = r
	}
	return r
}

func (r *runStats) node(id sheaf.NodeID) *nodeStats {
	n := r.nodes[id]
	if n == nil {
		n = &nodeStats{}
		r.nodes[id] = n
	}
	return n
}

// Started records that executions have started.
func (t *Tracker) Started(node sheaf.NodeID, e *wire.Executions, now time.Time) {
	if e == nil || e.Kind != wire.Kind_KIND_PARTITION || len(e.First) != len(e.Count) || len(e.First) != len(e.Attempt) {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	r := t.run(sheaf.RunID(e.Run))
	for i, first := range e.First {
		for p := range min(e.Count[i], maxRunning) {
			if len(r.running) >= maxRunning {
				return
			}
			r.start(first+p, execution{e.Attempt[i], node, now})
		}
	}
}

// Ended records the results of partitions with their verdicts.
func (t *Tracker) Ended(results *wire.Results, answers *wire.Answers, now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	r := t.run(sheaf.RunID(results.Run))
	n := r.node(sheaf.NodeID(results.RanOn()))
	committed, failed := 0, 0
	for i, verdict := range answers.Verdict {
		r.finish(results.Partition[i], results.Attempt[i], wire.Verdict(verdict) == wire.Verdict_VERDICT_COMMITTED, now)
		switch wire.Verdict(verdict) {
		case wire.Verdict_VERDICT_COMMITTED:
			committed++
			if len(results.DurationMs) > i {
				r.durations.Add(results.DurationMs[i])
				n.totalMs += float64(results.DurationMs[i])
				n.samples++
			}
		case wire.Verdict_VERDICT_RECORDED:
			if len(results.Failure) > i && sheaf.FailureKind(results.Failure[i]) == sheaf.FailPreempted {
				t.preempted++
			} else {
				failed++
			}
		}
	}
	t.committed += uint64(committed)
	t.failed += uint64(failed)
	r.rate.add(now, committed+failed)
	n.rate.add(now, committed+failed)
	n.succeeded += committed
	n.failed += failed
	for n.succeeded+n.failed > resultsHalfLife {
		n.succeeded /= 2
		n.failed /= 2
	}
}

// Heartbeat records a client's own measurements. It reports whether the node has started or stopped taking work, and for which runs
// its capacity has grown.
func (t *Tracker) Heartbeat(node sheaf.NodeID, p *wire.Pulse, now time.Time) (changed bool, grown []sheaf.RunID) {
	report := nodeReport{rejection: p.Error, fetching: p.Fetching}
	for _, x := range p.Pauses {
		report.throttles = append(report.throttles, Throttle{x.Host, x.Reason, now.Add(time.Duration(x.WaitMs) * time.Millisecond)})
	}
	if len(p.Preparing) > 0 {
		report.preparing = make(map[sheaf.RunID]time.Time, len(p.Preparing))
		for _, x := range p.Preparing {
			report.preparing[sheaf.RunID(x.Run)] = now.Add(-time.Duration(x.ElapsedMs) * time.Millisecond)
		}
	}
	if len(p.Held) > 0 {
		report.cachedBytes = make(map[string]int64, len(p.Held))
		for _, x := range p.Held {
			report.cachedBytes[x.Origin] = x.Bytes
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	changed = t.nodes[node].rejection != p.Error
	t.nodes[node] = report
	for _, x := range p.Runs {
		n := t.run(sheaf.RunID(x.Run)).node(node)
		if int(x.Slots) > n.slots || x.Rate > n.reportedRate*1.25 {
			grown = append(grown, sheaf.RunID(x.Run))
		}
		n.slots, n.width, n.reportedRate = int(x.Slots), x.Width, x.Rate
		if n.waiting == 0 {
			n.waitingSince = now
		}
		n.busy, n.waiting = int(x.Busy), int(x.Waiting)
	}
	return changed, grown
}

// NodeLost forgets a node and everything that ran on it.
func (t *Tracker) NodeLost(node sheaf.NodeID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.nodes, node)
	onNode := func(_ uint32, x execution) bool { return x.node == node }
	for _, r := range t.runs {
		delete(r.nodes, node)
		maps.DeleteFunc(r.running, onNode)
		maps.DeleteFunc(r.backups, onNode)
	}
}

// Forget drops all records of a run.
func (t *Tracker) Forget(run sheaf.RunID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.runs, run)
}
