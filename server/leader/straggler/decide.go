package straggler

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

// Limits of the work on the tail of a run. e2e/tails measures their effect.
const (
	// MaxExtra is the share of a run's work that may be done twice: the time in which two attempts at a partition run
	// side by side, relative to the time of all attempts.
	MaxExtra = 0.05
	// leastAge is how long a partition must have run before it can be slow. Below that, placing a second attempt
	// takes longer than it gains.
	leastAge = time.Second
	// slowShare is the share of a run's partitions that may still be running when slow ones are picked out. With more
	// of them running, only the quick ones have ended so far.
	slowShare = 0.25
	// timesTypical is how many times the typical duration (the median) a partition must have run before it can be
	// slow.
	timesTypical = 2
	// gain is how many times the duration of a second attempt the first one must still be expected to take.
	gain = 1.5
	// hopeless is the same factor while the run has other work to do, which the second attempt would displace.
	hopeless = 80
	// leastWait is how long executions must be expected to wait on a node before they are taken back.
	leastWait = 250 * time.Millisecond
	// maxTries limits the second attempts at one partition, one after the other. If several nodes are slow with it,
	// the partition itself is slow.
	maxTries = 3
	// MaxLooked is how many running partitions are considered, longest first.
	MaxLooked = 1024
)

// Running is a running attempt.
type Running struct {
	Partition int
	Attempt   uint32
	Node      sheaf.NodeID
	Age       time.Duration
	Class     uint8 // size class of its shard
	Doubled   bool  // the partition has a second valid attempt
	Second    Second
}

// Second is the second attempt at a partition, if it has one.
type Second struct {
	Node  sheaf.NodeID
	Age   time.Duration // 0 if it is not known to run
	Tried int           // second attempts that were given up before it
}

// Node is a node that may have work of the run.
type Node struct {
	ID       sheaf.NodeID
	Able     bool    // it can run the run's executions
	Slots    int     // how many of the run's executions it runs at once
	Assigned int     // valid executions of the run there
	Load     float64 // executions of all runs there, as a share of its capacity
	Slowness float64 // how long the run's partitions take there relative to all nodes; 0 if unknown
	Failed   int     // executions of the run that failed there recently
}

// idle returns how many more executions of the run would start there at once.
func (n *Node) idle() int {
	if !n.Able {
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
	Running   []Running // longest first, at most MaxLooked, without second attempts
	Under     int       // attempts under way, which may be more than Running lists
	// Doubles is how many partitions have two valid attempts. Extra is how long such pairs have run side by side so
	// far.
	Doubles int
	Extra   time.Duration
	// Nodes returns the nodes. It is called at most once, and only if something can be done.
	Nodes func() []Node
}

// Backup is a second attempt that is worthwhile.
type Backup struct {
	Partition int
	Node      sheaf.NodeID
	Instead   bool // it replaces the partition's current second attempt, which has to end
	Why       string
}

// TakeBack is how many executions that have not started a node should give back.
type TakeBack struct {
	Node sheaf.NodeID
	Most int
}

// Plan lists the actions to take now.
type Plan struct {
	Backups  []Backup
	TakeBack []TakeBack
	// Again is how long it is until a running partition may have become slow; 0 means never, as things stand.
	Again time.Duration
}

// Decide plans the actions for a run's tail. The same request always gives the same plan.
func Decide(r Request) Plan {
	var p Plan
	var list []slow
	if r.Backups {
		list, p.Again = slowest(&r)
	}
	if r.Durations.Len() == 0 || len(list) == 0 && r.Pending > 0 {
		return p
	}
	nodes := r.Nodes()
	free := spare(nodes)
	if r.Pending == 0 {
		p.TakeBack = takeBack(&r, nodes, free)
	}
	backups(&r, list, nodes, free, &p)
	return p
}

// spare returns the idle slots, as one node for each, best nodes first.
func spare(nodes []Node) []sheaf.NodeID {
	var able []*Node
	for i := range nodes {
		if nodes[i].idle() > 0 {
			able = append(able, &nodes[i])
		}
	}
	slices.SortFunc(able, better)
	var free []sheaf.NodeID
	for round := 0; len(able) > 0 && len(free) < MaxLooked; round++ {
		able = slices.DeleteFunc(able, func(n *Node) bool { return n.idle() <= round })
		for _, n := range able {
			free = append(free, n.ID)
		}
	}
	return free
}

// better orders nodes for work that must not be slow again.
func better(a, b *Node) int {
	slow := func(n *Node) float64 { return math.Round(4 * max(n.Slowness, 1)) } // in quarters: less is chance
	return cmp.Or(cmp.Compare(a.Failed, b.Failed), cmp.Compare(slow(a), slow(b)), cmp.Compare(a.Load, b.Load), cmp.Compare(a.ID, b.ID))
}

// takeBack takes waiting executions from busy nodes for idle ones, starting where they would wait the longest.
func takeBack(r *Request, nodes []Node, free []sheaf.NodeID) []TakeBack {
	typical := r.Durations.mean()
	if len(free) == 0 || typical == 0 {
		return nil
	}
	type queue struct {
		node    *Node
		waiting int
		each    float64 // ms until the next waiting execution starts
	}
	var queues []queue
	for i := range nodes {
		n := &nodes[i]
		waiting := n.Assigned - n.Slots
		each := typical * max(n.Slowness, 1) / float64(max(n.Slots, 1))
		if waiting <= 0 || n.Slots == 0 || each*float64(waiting) < float64(leastWait.Milliseconds()) {
			continue
		}
		queues = append(queues, queue{n, waiting, each})
	}
	taken := make([]int, len(queues))
	for range free {
		most, at := 0.0, -1
		for i, q := range queues {
			if left := float64(q.waiting-taken[i]) * q.each; left > most {
				most, at = left, i
			}
		}
		if at < 0 {
			break
		}
		taken[at]++
	}
	var out []TakeBack
	for i, q := range queues {
		if taken[i] > 0 {
			out = append(out, TakeBack{q.node.ID, taken[i]})
		}
	}
	return out
}

// mean returns the mean duration of all classes, in ms.
func (s *Sketch) mean() float64 {
	if s.n == 0 {
		return 0
	}
	return s.sumMs / float64(s.n)
}

// slow is a running partition, with its expected remaining time and the expected time of a second attempt.
type slow struct {
	*Running
	age, left, anew float64 // ms; for a pair, of its younger attempt
	// hopeless says that a second attempt is worthwhile even in place of other work.
	hopeless bool
}

// slowest lists the partitions that may get a second attempt, largest gain first. next is how long it is until others
// may.
func slowest(r *Request) (list []slow, next time.Duration) {
	if float64(r.Under-r.Doubles) > slowShare/(1-slowShare)*float64(r.Durations.Len()) {
		return nil, 0 // a partition that ends and changes this triggers another look
	}
	var known [classes]estimate
	var typical [classes]float64
	for i := range r.Running {
		x := &r.Running[i]
		age, ok := x.judged()
		if !ok {
			continue
		}
		c := min(x.Class, classes-1)
		if typical[c] == 0 {
			known[c] = r.Durations.of(c)
			typical[c] = max(known[c].quantile(0.5), 1)
		}
		e, anew := known[c], typical[c]
		if from := max(timesTypical*anew, float64(leastAge.Milliseconds())); age < from {
			next = lookAgain(next, from-age)
			continue
		}
		left := e.remaining(age)
		switch {
		case left >= hopeless*anew:
			list = append(list, slow{x, age, left, anew, true})
		case left >= gain*anew && r.Pending == 0:
			list = append(list, slow{x, age, left, anew, false})
		default:
			next = lookAgain(next, age/4) // its remaining time grows with its age, if it grows at all
		}
	}
	slices.SortStableFunc(list, func(a, b slow) int { return cmp.Compare(b.left/b.anew, a.left/a.anew) })
	return list, next
}

// judged returns the age in ms that decides whether another attempt is worthwhile: the age of the only attempt, or of
// the younger one of a pair. The first attempt of a pair is never given up: if the partition itself is slow, that
// attempt is nearest to its end.
func (x *Running) judged() (ms float64, ok bool) {
	if !x.Doubled {
		return float64(x.Age.Milliseconds()), true
	}
	return float64(min(x.Age, x.Second.Age).Milliseconds()), x.Second.Age > 0 && x.Second.Tried+1 < maxTries
}

// leastAgain limits how often a run is looked at only because time has passed.
const leastAgain = 250 * time.Millisecond

// lookAgain returns the earlier of next, where 0 means never, and a look after ms.
func lookAgain(next time.Duration, ms float64) time.Duration {
	d := max(milliseconds(ms), leastAgain)
	if next == 0 {
		return d
	}
	return min(d, next)
}

// backups places second attempts within the limit on extra work. It adds the time that pairs have cost so far and the
// expected cost of each pair that there will be. A first pair is always allowed, but replacing its second attempt is
// not.
func backups(r *Request, list []slow, nodes []Node, free []sheaf.NodeID, p *Plan) {
	work := r.Durations.SumMs()
	for i := range r.Running {
		work += float64(r.Running[i].Age.Milliseconds())
	}
	extra, doubles := float64(r.Extra.Milliseconds()), r.Doubles
	for _, x := range list {
		then := doubles + 1
		if x.Doubled {
			then = doubles
		}
		if doubles > 0 && extra+float64(then)*x.anew > MaxExtra*work {
			p.Again = lookAgain(p.Again, max(x.age/8, x.anew/2)) // unless a partition ends first
			return
		}
		var to sheaf.NodeID
		if to, free = elsewhere(x, nodes, free); to == "" {
			p.Again = lookAgain(p.Again, x.age/4) // unless a slot becomes free first
			continue
		}
		doubles = then
		p.Backups = append(p.Backups, Backup{Partition: x.Partition, Node: to, Instead: x.Doubled, Why: because(x)})
	}
}

// elsewhere returns another node that has a spare slot. For a hopeless attempt any other node will do.
func elsewhere(x slow, nodes []Node, free []sheaf.NodeID) (sheaf.NodeID, []sheaf.NodeID) {
	for i, n := range free {
		if x.elsewhere(n) {
			return n, slices.Delete(free, i, i+1)
		}
	}
	var best *Node
	for i := range nodes {
		if n := &nodes[i]; x.hopeless && n.Able && x.elsewhere(n.ID) && (best == nil || better(n, best) < 0) {
			best = n
		}
	}
	if best == nil {
		return "", free
	}
	return best.ID, free
}

// elsewhere reports whether the partition has no attempt on that node.
func (x *Running) elsewhere(n sheaf.NodeID) bool {
	return n != x.Node && !(x.Doubled && n == x.Second.Node)
}

func because(x slow) string {
	what, node, age := "it", x.Node, x.Age
	if x.Doubled {
		what, node, age = "the previous backup", x.Second.Node, x.Second.Age
	}
	return fmt.Sprintf("%s had been running for %v on node %s, and half of the similar partitions took under %v",
		what, rounded(float64(age.Milliseconds())), node, rounded(x.anew))
}

// rounded rounds a duration in ms for people.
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
