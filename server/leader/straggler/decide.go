package straggler

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

// Limits of the work on the tail of a run. e2e/cmd/tails measures their effect.
const (
	// MaxOverlap is the fraction of a run's work that may be done twice: the time in which two attempts at a partition overlap, relative to
	// the time of all attempts.
	MaxOverlap = 0.05
	// minAge is how long a partition must have run before it can be slow. Below that, placing a backup
	// takes longer than it gains.
	minAge = time.Second
	// maxRunningFraction is the fraction of a run's partitions that may still be running when slow ones are picked out. With more
	// of them running, only the quick ones have ended so far.
	maxRunningFraction = 0.25
	// medianFactor is how many times the typical duration (the median) a partition must have run before it can be
	// slow.
	medianFactor = 2
	// minGain is how many times the duration of a backup the first one must still be expected to take.
	minGain = 1.5
	// urgentGain is the same factor while the run has other work to do, which the backup would displace.
	urgentGain = 80
	// minQueueDelay is how long executions must be expected to wait on a node before they are retracted.
	minQueueDelay = 250 * time.Millisecond
	// maxBackups limits the backups at one partition, one after the other. If several nodes are slow with it,
	// the partition itself is slow.
	maxBackups = 3
	// MaxRunning is how many running partitions are considered, longest first.
	MaxRunning = 1024
)

// Running is a running attempt.
type Running struct {
	Partition int
	Attempt   uint32
	Node      sheaf.NodeID
	Age       time.Duration
	HasBackup bool // the partition has a backup
	Backup    BackupStatus
}

// BackupStatus is the backup at a partition, if it has one.
type BackupStatus struct {
	Node     sheaf.NodeID
	Age      time.Duration // 0 if it is not known to run
	Replaced int           // earlier backups that it has replaced
}

// Node is a node that may have work of the run.
type Node struct {
	ID       sheaf.NodeID
	Feasible bool    // it can run the run's executions
	Slots    int     // how many of the run's executions it runs concurrently
	Assigned int     // valid executions of the run there
	Load     float64 // executions of all runs there, as a fraction of its capacity
	Slowness float64 // how long the run's partitions take there relative to all nodes; 0 if unknown
	Failed   int     // executions of the run that failed there recently
}

// idle returns how many more executions of the run would start there immediately.
func (n *Node) idle() int {
	if !n.Feasible {
		return 0
	}
	busy := max(n.Load, float64(n.Assigned)/float64(max(n.Slots, 1)))
	return max(0, int(float64(n.Slots)*(1-busy)+0.001))
}

// Request describes the progress of one run.
type Request struct {
	Backups   bool // the job allows backups
	Pending   int  // partitions that are not placed yet
	Durations *Sketch
	Running   []Running // longest first, at most MaxRunning, without backups
	InFlight  int       // attempts in flight, which may be more than Running lists
	// ActiveBackups is how many partitions have a backup.
	ActiveBackups int
	Overlap       time.Duration // how long backups have run alongside their originals so far
	// Nodes returns the nodes. It is called at most once, and only if something can be done.
	Nodes func() []Node
}

// Backup is a backup that is worthwhile.
type Backup struct {
	Partition int
	Node      sheaf.NodeID
	Replaces  bool // it replaces the partition's current backup, which must be killed
	Reason    string
}

// Retraction is how many queued executions to take back from a node.
type Retraction struct {
	Node sheaf.NodeID
	Most int
}

// Plan lists the actions to take now.
type Plan struct {
	Backups     []Backup
	Retractions []Retraction
	// Recheck is how long it is until a running partition may have become slow; 0 means never, unless something changes.
	Recheck time.Duration
}

// Decide plans the actions for a run's tail. The same request always gives the same plan.
func Decide(r Request) Plan {
	var p Plan
	var list []candidate
	if r.Backups {
		list, p.Recheck = findCandidates(&r)
	}
	if r.Durations.Len() == 0 && len(r.Running) == 0 || len(list) == 0 && r.Pending > 0 {
		return p
	}
	nodes := r.Nodes()
	free := freeSlots(nodes)
	if r.Pending == 0 {
		p.Retractions = planRetractions(&r, nodes, free)
	}
	planBackups(&r, list, nodes, free, &p)
	return p
}

// freeSlots returns the idle slots, as one node for each, best nodes first.
func freeSlots(nodes []Node) []sheaf.NodeID {
	var idle []*Node
	for i := range nodes {
		if nodes[i].idle() > 0 {
			idle = append(idle, &nodes[i])
		}
	}
	slices.SortFunc(idle, compareNodes)
	var free []sheaf.NodeID
	for round := 0; len(idle) > 0 && len(free) < MaxRunning; round++ {
		idle = slices.DeleteFunc(idle, func(n *Node) bool { return n.idle() <= round })
		for _, n := range idle {
			free = append(free, n.ID)
		}
	}
	return free
}

// compareNodes orders nodes for work that must not be slow again.
func compareNodes(a, b *Node) int {
	slow := func(n *Node) float64 { return math.Round(4 * max(n.Slowness, 1)) } // in quarters: less is chance
	return cmp.Or(cmp.Compare(a.Failed, b.Failed), cmp.Compare(slow(a), slow(b)), cmp.Compare(a.Load, b.Load), cmp.Compare(a.ID, b.ID))
}

// planRetractions takes waiting executions from busy nodes for idle ones, starting where they would wait the longest.
func planRetractions(r *Request, nodes []Node, free []sheaf.NodeID) []Retraction {
	typical := r.Durations.mean()
	if r.Durations.Len() == 0 { // at least
		typical = float64(r.Running[0].Age.Milliseconds())
	}
	if len(free) == 0 || typical == 0 {
		return nil
	}
	type queue struct {
		node       *Node
		waiting    int
		intervalMs float64 // ms until the next waiting execution starts
	}
	var queues []queue
	for i := range nodes {
		n := &nodes[i]
		waiting := n.Assigned - n.Slots
		intervalMs := typical * max(n.Slowness, 1) / float64(max(n.Slots, 1))
		if waiting <= 0 || n.Slots == 0 || intervalMs*float64(waiting) < float64(minQueueDelay.Milliseconds()) {
			continue
		}
		queues = append(queues, queue{n, waiting, intervalMs})
	}
	retracted := make([]int, len(queues))
	for range free {
		longest, index := 0.0, -1
		for i, q := range queues {
			if left := float64(q.waiting-retracted[i]) * q.intervalMs; left > longest {
				longest, index = left, i
			}
		}
		if index < 0 {
			break
		}
		retracted[index]++
	}
	var out []Retraction
	for i, q := range queues {
		if retracted[i] > 0 {
			out = append(out, Retraction{q.node.ID, retracted[i]})
		}
	}
	return out
}

// candidate is a running partition, with its expected remaining time and the expected time of a backup.
type candidate struct {
	*Running
	ageMs, remainingMs, backupMs float64 // with a backup, of the younger attempt
	// urgent is set if a backup is worthwhile even in place of other work.
	urgent bool
}

// findCandidates lists the partitions that may get a backup, largest gain first. next is how long it is until others
// may.
func findCandidates(r *Request) (list []candidate, next time.Duration) {
	if float64(r.InFlight-r.ActiveBackups) > maxRunningFraction/(1-maxRunningFraction)*float64(r.Durations.Len()) {
		return nil, 0 // a partition that ends and changes this triggers another check
	}
	median := max(r.Durations.quantile(0.5), 1)
	for i := range r.Running {
		x := &r.Running[i]
		age, ok := x.effectiveAge()
		if !ok {
			continue
		}
		if threshold := max(medianFactor*median, float64(minAge.Milliseconds())); age < threshold {
			next = earlierRecheck(next, threshold-age)
			continue
		}
		left := r.Durations.residual(age, 0.5)
		switch {
		case left >= urgentGain*median:
			list = append(list, candidate{x, age, left, median, true})
		case left >= minGain*median && r.Pending == 0:
			list = append(list, candidate{x, age, left, median, false})
		default:
			next = earlierRecheck(next, age/4) // its remaining time grows with its age, if it grows at all
		}
	}
	slices.SortStableFunc(list, func(a, b candidate) int { return cmp.Compare(b.remainingMs/b.backupMs, a.remainingMs/a.backupMs) })
	return list, next
}

// effectiveAge returns the age in ms that decides whether another attempt is worthwhile: the age of the only attempt, or of
// the younger of two. The original is never killed: if the partition itself is slow, that
// attempt is nearest to its end.
func (x *Running) effectiveAge() (ms float64, ok bool) {
	if !x.HasBackup {
		return float64(x.Age.Milliseconds()), true
	}
	return float64(min(x.Age, x.Backup.Age).Milliseconds()), x.Backup.Age > 0 && x.Backup.Replaced+1 < maxBackups
}

// minRecheck limits how often a run is checked only because time has passed.
const minRecheck = 250 * time.Millisecond

// earlierRecheck returns the earlier of next, where 0 means never, and ms.
func earlierRecheck(next time.Duration, ms float64) time.Duration {
	d := max(milliseconds(ms), minRecheck)
	if next == 0 {
		return d
	}
	return min(d, next)
}

// planBackups places backups within the limit on extra work. It adds the time that backups have cost so far and the expected cost of each
// one that there will be. A first backup is always allowed, but replacing it is not.
func planBackups(r *Request, list []candidate, nodes []Node, free []sheaf.NodeID, p *Plan) {
	work := r.Durations.SumMs()
	for i := range r.Running {
		work += float64(r.Running[i].Age.Milliseconds())
	}
	overlap, active := float64(r.Overlap.Milliseconds()), r.ActiveBackups
	for _, x := range list {
		activeAfter := active + 1
		if x.HasBackup {
			activeAfter = active
		}
		if active > 0 && overlap+float64(activeAfter)*x.backupMs > MaxOverlap*work {
			p.Recheck = earlierRecheck(p.Recheck, max(x.ageMs/8, x.backupMs/2)) // unless a partition ends first
			return
		}
		var target sheaf.NodeID
		target, free = pickNode(x, nodes, free)
		if target == "" {
			p.Recheck = earlierRecheck(p.Recheck, x.ageMs/4) // unless a slot becomes free first
			continue
		}
		active = activeAfter
		p.Backups = append(p.Backups, Backup{Partition: x.Partition, Node: target, Replaces: x.HasBackup, Reason: backupReason(x)})
	}
}

// pickNode returns another node that has a spare slot. For an urgent candidate any other node will do.
func pickNode(x candidate, nodes []Node, free []sheaf.NodeID) (sheaf.NodeID, []sheaf.NodeID) {
	for i, n := range free {
		if x.notOn(n) {
			return n, slices.Delete(free, i, i+1)
		}
	}
	var best *Node
	for i := range nodes {
		if n := &nodes[i]; x.urgent && n.Feasible && x.notOn(n.ID) && (best == nil || compareNodes(n, best) < 0) {
			best = n
		}
	}
	if best == nil {
		return "", free
	}
	return best.ID, free
}

// notOn reports whether the partition has no attempt on that node.
func (x *Running) notOn(n sheaf.NodeID) bool {
	return n != x.Node && !(x.HasBackup && n == x.Backup.Node)
}

func backupReason(x candidate) string {
	subject, node, age := "it", x.Node, x.Age
	if x.HasBackup {
		subject, node, age = "the previous backup", x.Backup.Node, x.Backup.Age
	}
	return fmt.Sprintf("%s had been running for %v on node %s, and half of the similar partitions took under %v",
		subject, rounded(float64(age.Milliseconds())), node, rounded(x.backupMs))
}

// rounded rounds a duration in ms for display.
func rounded(ms float64) time.Duration {
	d := time.Duration(ms * float64(time.Millisecond))
	switch {
	case d >= time.Minute:
		return d.Round(time.Second)
	case d >= 10*time.Second:
		return d.Round(100 * time.Millisecond)
	}
	return d.Round(time.Millisecond)
}
