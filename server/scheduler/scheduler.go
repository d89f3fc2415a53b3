package scheduler

import (
	"cmp"
	"slices"
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

// Kind is the kind of execution to place.
type Kind uint8

// The kinds.
const (
	Partitions Kind = iota
	Split
	Merge
	Reduce
)

// Node is a node as one evaluation of one run sees it.
type Node struct {
	*sheaf.Node
	Joined       bool   // reconciled, so that it may get placements
	Suspected    bool   // gossip considers it dead
	Unreached    bool   // no server has connected to it yet
	ProbeError   string // why the latest attempt to do so has failed; empty before the first has ended
	RejectReason string // why its client takes no work at present; empty if it does
	Exclusion    string // why the leader keeps this run off it; empty if it does not
	PrepareError string // why this run cannot be prepared there; empty if it can
	Outdated     bool   // the run needs a newer version of the client
	LogLevel     uint32 // the level of the cluster's log
	// TimeLeft is the time until a transient client leaves, negative if it is overdue; 0 if that is unknown.
	TimeLeft time.Duration
	// Region is set if the node represents another region. Its own servers decide which of its nodes suit the job.
	Region bool
	// Claimed is set if the node has capacity for the run's guarantee, and needs work for it. It is filled first.
	Claimed bool

	Assigned    int     // valid executions of this run there
	Load        float64 // executions of all runs there, as a share of its capacity
	Busy        float64 // the same by the widths of runs with unstated resources; 0 if that is not higher
	Width       Width
	Slots       int     // how many of this run's executions it runs concurrently, as measured; 0 if not measured
	Rate        float64 // executions of this run that end there per second, recently
	Succeeded   int     // executions of this run that succeeded there recently
	Failed      int
	Committed   int   // outputs of this run that are stored there
	CachedBytes int64 // bytes there that were fetched from the origins of this run's inputs
	// DevicesInUse counts the devices that executions of other runs use there, by kind. It is nil for a job without devices.
	DevicesInUse map[string]int

	FailureRate float64       // of all runs, through the node's fault; 0 unless it is an outlier
	AvoidReason string        // explains FailureRate
	Cooldown    time.Duration // how long it gets no work that other nodes can take
}

// Retry is a range of partitions whose last attempt failed on a node.
type Retry struct {
	Range sheaf.Range
	Node  sheaf.NodeID
}

// SharedPin is the Pin of a run that follows the files of shared directories, and no particular node.
const SharedPin sheaf.NodeID = "(shared)"

// Request describes the needs of one run at one moment. For a reduce, Job is the result of sheaf.Job.Reducing.
type Request struct {
	Job  *sheaf.Job
	Kind Kind
	// Ready lists pending partitions that may be placed, in order. There may be more than are listed; list as many as
	// the nodes could take.
	Ready sheaf.Ranges
	// Local is nil unless partitions prefer nodes.
	Local *LocalRequest
	// Retries lists the partitions in Ready that failed before, ascending. With retry.other_node, they should go to another node.
	Retries []Retry
	// Bound names, for a run of type ops, the only node for each partition in Ready, in the same order. It is nil for
	// other runs. Nodes needs to contain only these nodes.
	Bound []sheaf.NodeID
	// Pin is the node whose listing of unshared files this run follows; empty if there is none yet.
	Pin sheaf.NodeID
	// WantsSameNode lets a reduce run where that of the job's last run probably did, whose cache has the outputs of other regions.
	WantsSameNode bool
	// Publish is the URL below which the merge publishes the result; empty if it does not. Writer is the node that has already written a
	// sealed result there; empty if none has.
	Publish string
	Writer  sheaf.NodeID
	// Nodes lists all nodes, in any order that is always the same for the same state.
	Nodes []Node
}

// Placement puts executions on a node. Partitions is empty for the other kinds of executions.
type Placement struct {
	Node       sheaf.NodeID
	Session    uint64
	Partitions sheaf.Ranges
}

// Plan is the result of scheduling a request.
type Plan struct {
	Placements []Placement // at most one per node
	Unplaced   int         // partitions of Ready that were not placed
	// RetryAfter is the time until a node's cooldown ends and it may get unplaced partitions; 0 means never.
	RetryAfter  time.Duration
	Explanation Explanation
}

// candidate is a node that passed the filter.
type candidate struct {
	*Node
	slots int
	fit   int    // by the reservations alone
	limit string // the resource that limits slots: cpu, memory, disk or pids
	// preference scores how well the node meets the job's affinities, from -1 to 1, plus a little for data that it already has.
	preference float64

	budget  int // executions of this run that it may hold, including queued ones
	planned int // executions that earlier steps of fillLocal have given it
	quota   int // executions that it gets
	placed  int // how many of those are in ranges already
	ranges  sheaf.Ranges
}

// assign adds the partitions first to last to the candidate, up to its quota. It returns how many it added.
func (c *candidate) assign(first, last int) int {
	n := min(c.quota-c.placed, last-first+1)
	c.placed += n
	c.ranges = append(c.ranges, sheaf.Range{First: first, Last: first + n - 1})
	return n
}

// spare returns how many more executions the node may get.
func (c *candidate) spare() int { return max(0, c.budget-c.Assigned-c.planned-c.quota) }

// Schedule places the executions of a request. It is deterministic.
func Schedule(r Request) Plan {
	candidates, explanation := filter(&r)
	plan := Plan{Explanation: explanation}
	switch r.Kind {
	case Split, Merge, Reduce:
		if best := pick(r.Kind, candidates); best != nil {
			if r.WantsSameNode {
				best = firstAsGood(best, candidates)
			}
			plan.Placements = []Placement{{Node: best.ID, Session: best.Session}}
		}
		return plan
	}
	if r.Bound != nil {
		plan.Placements, plan.Unplaced = placeBound(&r, candidates)
		return plan
	}
	full := &reasonSet{}
	cooldown := honorCooldown(candidates)
	for i := range candidates {
		c := &candidates[i]
		c.budget = budget(c)
		if cooldown && c.Cooldown > 0 && c.unreliable() {
			c.budget = c.Assigned
			plan.RetryAfter = Sooner(plan.RetryAfter, c.Cooldown)
			full.add(Failing, "is in a cooldown, because most recent executions there failed", c.ID)
			continue
		}
		// A node that has half of its lookahead left can wait: a few large plans cost less than many small ones.
		if c.Assigned >= c.slots+(c.budget-c.slots+1)/2 {
			c.budget = c.Assigned
			full.add(Full, "has as many of the run's executions as its "+cmp.Or(c.limit, "slots")+" and its lookahead allow", c.ID)
		}
	}
	plan.Explanation.Reasons = append(plan.Explanation.Reasons, full.reasons()...)
	isPerNode := r.Job.Parallelism != nil && r.Job.Parallelism.Coefficient > 0
	if r.Local != nil && len(candidates) > 1 && !isPerNode {
		plan.Unplaced = fillLocal(&r, candidates)
	} else {
		switch {
		case isPerNode:
			fillEvenly(candidates, r.Ready.Len())
		case slices.ContainsFunc(candidates, func(c candidate) bool { return c.Region }):
			fillHomeFirst(candidates, r.Ready.Len())
		default:
			fill(candidates, r.Ready.Len())
		}
		plan.Unplaced = assignRanges(candidates, r.Ready, r.Retries, r.Job.Retry.OtherNode).Len()
	}
	if plan.Unplaced == 0 {
		plan.RetryAfter = 0
	}
	for i := range candidates {
		if c := &candidates[i]; len(c.ranges) > 0 {
			plan.Placements = append(plan.Placements, Placement{Node: c.ID, Session: c.Session, Partitions: c.ranges})
		}
	}
	return plan
}

// BackupCandidates returns the nodes that can take a backup of the run, however busy they are, with their slots. It leaves out nodes on
// which most executions fail.
func BackupCandidates(r Request) map[sheaf.NodeID]int {
	return reliableNodes(r, func(c *candidate) int { return c.slots })
}

// ReservableSlots is [BackupCandidates] without the widths of unstated resources. Those limit one run, and not the node.
func ReservableSlots(r Request) map[sheaf.NodeID]int {
	return reliableNodes(r, func(c *candidate) int {
		if !c.Region && (c.Slots == 0 || c.Width.IsMeasured) {
			return c.fit
		}
		return c.slots
	})
}

func reliableNodes(r Request, slots func(*candidate) int) map[sheaf.NodeID]int {
	candidates, _ := filter(&r)
	feasible := make(map[sheaf.NodeID]int, len(candidates))
	for i := range candidates {
		if c := &candidates[i]; !c.unreliable() {
			feasible[c.ID] = slots(c)
		}
	}
	return feasible
}

// placeBound places each partition on the only node that may run it.
func placeBound(r *Request, candidates []candidate) (placements []Placement, left int) {
	feasible := make(map[sheaf.NodeID]*candidate, len(candidates))
	for i := range candidates {
		feasible[candidates[i].ID] = &candidates[i]
	}
	i := 0
	for _, x := range r.Ready {
		for p := x.First; p <= x.Last && i < len(r.Bound); p++ {
			if c := feasible[r.Bound[i]]; c != nil {
				placements = append(placements, Placement{Node: c.ID, Session: c.Session, Partitions: sheaf.Ranges{{First: p, Last: p}}})
			} else {
				left++
			}
			i++
		}
	}
	return placements, left
}

// pick chooses the node for a split, merge or reduce. Merges and reduces go where most of the outputs are stored; apart from that, the
// least busy node is chosen.
func pick(k Kind, candidates []candidate) *candidate {
	if len(candidates) == 0 {
		return nil
	}
	best := slices.MinFunc(candidates, func(a, b candidate) int {
		if a.unreliable() != b.unreliable() {
			return cmp.Compare(a.failureRate(), b.failureRate())
		}
		if k != Split && a.Committed != b.Committed {
			return cmp.Compare(b.Committed, a.Committed)
		}
		return cmp.Or(cmp.Compare(a.failureRate(), b.failureRate()), cmp.Compare(a.Failed, b.Failed),
			cmp.Compare(b.preference, a.preference),
			cmp.Compare(a.Load, b.Load), cmp.Compare(a.ID, b.ID))
	})
	return &best
}

// firstAsGood returns the candidate with the lowest ID that is not full, and suits the job as well as best does.
func firstAsGood(best *candidate, candidates []candidate) *candidate {
	first := best
	for i := range candidates {
		c := &candidates[i]
		isAsGood := c.failureRate() <= best.failureRate() && c.Failed <= best.Failed && c.preference >= best.preference-localityWeight
		if isAsGood && c.Load < 1 && c.ID < first.ID {
			first = c
		}
	}
	return first
}
