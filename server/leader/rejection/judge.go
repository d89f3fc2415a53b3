package rejection

import (
	"slices"
	"sync"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// Judge keeps the tallies of one term. It is safe for concurrent use.
type Judge struct {
	snapshot func() *state.Snapshot
	feasible func(*state.Snapshot, *state.Run) []sheaf.NodeID

	mu      sync.Mutex
	tallies map[sheaf.RunID]*taskTally
}

// taskTally is a tally with the task that it is about.
type taskTally struct {
	*tally
	task taskKey
}

// taskKey changes when a run is retried, and when its reduce begins.
type taskKey struct {
	generation uint32
	isReduce   bool
}

func currentKey(r *state.Run) taskKey { return taskKey{r.Generation, r.Status == sheaf.RunReducing} }

// NewJudge returns a judge without tallies. feasible returns the nodes and regions that could take the current task of a run, if they
// were idle and had not failed to prepare it.
func NewJudge(snapshot func() *state.Snapshot, feasible func(*state.Snapshot, *state.Run) []sheaf.NodeID) *Judge {
	return &Judge{snapshot: snapshot, feasible: feasible, tallies: map[sheaf.RunID]*taskTally{}}
}

// Decide records a failed preparation. It returns the error to log, and whether that fails the run.
func (j *Judge) Decide(node sheaf.NodeID, p *wire.PrepareResult) (message string, isFinal bool) {
	snap := j.snapshot()
	r, n := snap.Run(sheaf.RunID(p.Run)), snap.Node(node)
	if r == nil || n == nil || r.Status.Terminal() || r.CurrentTask().Artifact() == "" ||
		(p.Kind == wire.Kind_KIND_REDUCE) != currentKey(r).isReduce {
		return p.Error, p.Invalid
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	t := j.current(r)
	if t == nil && !p.Invalid {
		return p.Error, false
	}
	if t == nil {
		t = newTally(holders(snap, r))
		j.tallies[r.ID] = &taskTally{t, currentKey(r)}
	}
	if p.Invalid {
		t.add(describe(n), p.Error)
	}
	delete(t.awaited, node)
	if t.awaitsAnswer(func(id sheaf.NodeID) bool {
		return snap.Node(id) != nil && snap.AssignedOn(r, snap.Node(id).Number) > 0
	}) {
		return p.Error, false
	}
	if !t.isConclusive(j.candidates(snap, r, n), r.IsPinned()) {
		return p.Error, false
	}
	return t.failure(), true
}

// current returns the tally of a run's current task, or nil. j.mu is held.
func (j *Judge) current(r *state.Run) *tally {
	if t := j.tallies[r.ID]; t != nil && t.task == currentKey(r) {
		return t.tally
	}
	return nil
}

// candidates returns the nodes that may still prepare a run, after the failure that reporter has just reported.
func (j *Judge) candidates(snap *state.Snapshot, r *state.Run, reporter *state.Node) []Node {
	nodes := holders(snap, r)
	for _, id := range j.feasible(snap, r) {
		if n := snap.Node(id); n != nil && !r.PrepareExhausted(n.Number) {
			nodes = append(nodes, describe(n))
		}
	}
	if r.PrepareFailures(reporter.Number)+1 >= r.Job.Retry.Attempts {
		return slices.DeleteFunc(nodes, func(n Node) bool { return n.ID == reporter.ID })
	}
	return nodes
}

// holders returns the nodes of this region that have executions of a run.
func holders(snap *state.Snapshot, r *state.Run) (nodes []Node) {
	for _, c := range r.NodeCounts() {
		if n := snap.NodeByNumber(c.Node); c.Assigned > 0 && n != nil && n.Remote == "" {
			nodes = append(nodes, describe(n))
		}
	}
	return nodes
}

func describe(n *state.Node) Node {
	return Node{ID: n.ID, Name: n.Name, Arch: n.Attributes["cpu.arch"]}
}

// NewWarnings returns the warnings that a run has not got yet. It has them once another node has resolved its image or module.
func (j *Judge) NewWarnings(run sheaf.RunID) []string {
	r := j.snapshot().Run(run)
	if r == nil || !r.IsPinned() {
		return nil
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	if t := j.current(r); t != nil {
		return t.newWarnings()
	}
	return nil
}

// MayBeRight reports whether a node has rejected an image or module that no node has resolved. That says nothing about its health.
func (j *Judge) MayBeRight(run sheaf.RunID, node sheaf.NodeID) bool {
	r := j.snapshot().Run(run)
	if r == nil || r.IsPinned() {
		return false
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	t := j.current(r)
	return t != nil && t.rejected[node]
}

// Forget drops the tally of a run.
func (j *Judge) Forget(run sheaf.RunID) {
	j.mu.Lock()
	defer j.mu.Unlock()
	delete(j.tallies, run)
}
