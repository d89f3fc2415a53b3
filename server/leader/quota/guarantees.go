package quota

import (
	"maps"
	"slices"
	"time"

	"github.com/sheaf-run/agent/server/match"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// Run is a run with assigned executions, for [Claim].
type Run struct {
	ID        sheaf.RunID
	Namespace string
	Reduce    bool // its work is its reduce
	Resources sheaf.Resources
	Running   []Execution
	// Queued counts its other assigned executions. They wait, are being staged, or are too short to be reported.
	Queued map[sheaf.NodeID]int
	// Slots returns the nodes on which it may claim its guarantee, and how many of its executions each runs concurrently.
	Slots func() map[sheaf.NodeID]int

	// Covered is set by Claim: the executions on each node, running or not, that its guarantee covers.
	Covered map[sheaf.NodeID]int
	// Claimed is set by Claim: those of Covered that do not run yet. Where they exceed Queued, work has to move.
	Claimed map[sheaf.NodeID]int

	promised map[sheaf.NodeID]int // Covered of the previous pass, on the nodes that it claimed
}

// Continue makes r keep the claims of the same run in the previous pass, if any. These nodes may be stopping executions for it already.
func (r *Run) Continue(previous *Run) {
	if previous == nil || previous.Reduce != r.Reduce {
		return
	}
	r.promised = map[sheaf.NodeID]int{}
	for node := range previous.Claimed {
		r.promised[node] = previous.Covered[node]
	}
}

// HasQueued reports whether an assigned execution is not known to run.
func (r *Run) HasQueued() bool { return total(r.Queued) > 0 }

// Execution is a running execution.
type Execution struct {
	Node  sheaf.NodeID
	Since time.Time
}

type runningExecution struct {
	Execution
	run *Run
}

// nodeUse is the part of a node that running and claimed executions take.
type nodeUse struct {
	*sheaf.Node
	capacity, used state.Amounts
	executions     int
}

func newNodeUse(n *sheaf.Node) *nodeUse {
	u := &nodeUse{Node: n, used: state.Amounts{}}
	u.capacity = u.amounts(n.Resources)
	for _, d := range n.Devices() {
		u.capacity[d.Kind] += int64(d.Count)
	}
	return u
}

func (u *nodeUse) amounts(r sheaf.Resources) state.Amounts {
	a := state.Reservation(r)
	a[state.Cores], a["disk"], a["pids"] = int64(u.CPUFor(r)), int64(r.Disk), int64(r.Pids)
	return a
}

func (u *nodeUse) add(r *Run, n int) {
	u.used.Add(u.amounts(r.Resources), n)
	u.executions += n
}

// spare returns how many more executions of a run fit on the node, which has so many slots for it.
func (u *nodeUse) spare(r *Run, slots int) int {
	n, _ := u.capacity.Spare(u.used, u.amounts(r.Resources))
	switch fit, _ := match.Slots(u.Node, r.Resources); {
	case slots > fit: // the node counts executions instead of resources
		return slots - u.executions
	case slots < fit: // it counts both
		return min(n, slots-u.executions)
	}
	return n
}

// guaranteedNeed returns the part of an execution that counts against a guarantee: its devices, or its cores if it has none. So a
// guarantee of cores takes nobody's devices, and tasks without devices do not use up a guarantee of devices.
func guaranteedNeed(r sheaf.Resources) state.Amounts {
	need := state.Reservation(r)
	delete(need, state.Memory)
	if len(r.Devices) > 0 {
		delete(need, state.Cores)
	}
	return need
}

// spareGuarantee returns how many more executions with a need a guarantee covers.
func spareGuarantee(guarantee, used, need state.Amounts) int {
	for resource := range need {
		if guarantee[resource] == 0 {
			return 0
		}
	}
	n, _ := guarantee.Spare(used, need)
	return n
}

// Claim sets Covered and Claimed of the runs. A guarantee covers the oldest running executions of its namespace, and all others are
// borrowed. What is left of it is claimed for queued executions, of earlier runs first.
func Claim(quotas map[string]state.Quota, nodes []*sheaf.Node, runs []*Run) {
	use := make(map[sheaf.NodeID]*nodeUse, len(nodes))
	for _, n := range nodes {
		use[n.ID] = newNodeUse(n)
	}
	var running, borrowed []runningExecution
	covered, used := map[string]state.Amounts{}, map[string]state.Amounts{}
	for _, r := range runs {
		r.Covered, r.Claimed = map[sheaf.NodeID]int{}, map[sheaf.NodeID]int{}
		covered[r.Namespace], used[r.Namespace] = state.Amounts{}, state.Amounts{}
		for _, x := range r.Running {
			running = append(running, runningExecution{x, r})
		}
	}
	slices.SortStableFunc(running, func(a, b runningExecution) int { return a.Since.Compare(b.Since) })
	for _, x := range running {
		r, need := x.run, guaranteedNeed(x.run.Resources)
		use[x.Node].add(r, 1)
		used[r.Namespace].Add(need, 1)
		if spareGuarantee(quotas[r.Namespace].Guarantee, covered[r.Namespace], need) == 0 {
			borrowed = append(borrowed, x)
			continue
		}
		covered[r.Namespace].Add(need, 1)
		r.Covered[x.Node]++
	}
	slices.Reverse(borrowed)
	for _, r := range runs {
		need, queued := guaranteedNeed(r.Resources), 0
		for _, n := range r.Queued {
			queued += n
		}
		if owed := min(queued, spareGuarantee(quotas[r.Namespace].Guarantee, used[r.Namespace], need)); owed > 0 {
			used[r.Namespace].Add(need, owed-r.claim(owed, use, borrowed))
		}
	}
}

// claim finds nodes for owed executions, and returns how many get none. The claims of the previous pass come first. Then free capacity
// comes before that of borrowed executions, youngest first, and in both cases the nodes on which the run is queued come before the
// others. It clears the borrowed ones that it has used.
func (r *Run) claim(owed int, use map[sheaf.NodeID]*nodeUse, borrowed []runningExecution) int {
	slots := r.Slots()
	anywhere := func(node sheaf.NodeID) int {
		if slots[node] == 0 || use[node] == nil {
			return 0
		}
		return owed
	}
	queued := func(node sheaf.NodeID) int { return min(anywhere(node), r.Queued[node]-r.Claimed[node]) }
	promised := func(node sheaf.NodeID) int { return min(queued(node), r.promised[node]-r.Covered[node]) }
	take := func(node sheaf.NodeID, limit int) {
		if n := min(limit, use[node].spare(r, slots[node])); n > 0 {
			use[node].add(r, n)
			r.Covered[node] += n
			r.Claimed[node] += n
			owed -= n
		}
	}
	takeFree := func(usable func(sheaf.NodeID) int) {
		for _, node := range slices.Sorted(maps.Keys(slots)) {
			if limit := usable(node); limit > 0 {
				take(node, limit)
			}
		}
	}
	takeBorrowed := func(usable func(sheaf.NodeID) int) {
		for i, x := range borrowed {
			if limit := usable(x.Node); limit > 0 && x.run != nil {
				use[x.Node].add(x.run, -1)
				borrowed[i].run = nil
				take(x.Node, limit)
			}
		}
	}
	takeFree(promised)
	takeBorrowed(promised)
	takeFree(queued)
	takeFree(anywhere)
	takeBorrowed(queued)
	takeFree(anywhere) // a large borrowed execution may have left more than was queued there
	takeBorrowed(anywhere)
	return owed
}
