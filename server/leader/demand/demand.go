// Package demand computes how many nodes each pool should have. It is pure: the scheduler's filter is applied to each pool's template,
// and an execution takes one slot, as a fraction of a node.
package demand

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/server/match"
	"github.com/sheaf-run/agent/server/scheduler"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// epsilon absorbs the rounding of sums of fractions. It is far below the smallest slot.
const epsilon = 1e-6

// Work is the work of one run in its present phase.
type Work struct {
	Run      sheaf.RunID
	Job      *sheaf.Job // as in a [scheduler.Request]
	Kind     scheduler.Kind
	Pin      sheaf.NodeID
	Assigned map[sheaf.NodeID]int // executions on nodes, running or queued
	Ready    int                  // executions that may be placed now
	Solo     int                  // executions that need a whole node each
	Digest   string               // of its image, once that is pinned
	Blocked  string               // why it has none that are ready, if it waits for something other than nodes
	// Limit returns the run's parallelism with so many suitable nodes; 0 means no limit.
	Limit func(nodes int) int
	// PrepareError returns why the run gets no more nodes of a pool, or "".
	PrepareError func(pool string) string
	// Nodes describes the real nodes for this run.
	Nodes func() []scheduler.Node

	usable float64 // the share of the executions that fit which the nodes have settled on; 0 until one has
}

// measure sets usable. A width that still grows would launch nodes that are idle when they arrive.
func (w *Work) measure() {
	if w.Kind != scheduler.Partitions || len(w.Job.Task.Resources.Unstated) == 0 {
		return
	}
	var settled, fitting int
	for _, n := range w.Nodes() {
		if n.Width.IsSettled {
			fit, _ := match.Slots(n.Node, w.Job.Task.Resources)
			settled, fitting = settled+n.Slots, fitting+fit
		}
	}
	w.usable = float64(settled) / float64(max(fitting, 1))
}

// slots returns how many executions run on a node concurrently.
func (w *Work) slots(n *sheaf.Node) int {
	fit, _ := match.Slots(n, w.Job.Task.Resources)
	if w.usable == 0 || fit == 0 {
		return fit
	}
	return max(int(math.Round(float64(fit)*w.usable)), 1)
}

// Cluster is the input of [Compute].
type Cluster struct {
	Pools     []sheaf.Pool // by name
	Nodes     map[sheaf.NodeID]*sheaf.Node
	Retired   map[sheaf.NodeID]bool // ready nodes that take no further work
	Work      []Work
	HasHolder bool // a lasting client accepts results
	LogLevel  uint32
	Quotas    map[string]state.Quota          // by namespace
	Reports   map[string]sheaf.LauncherReport // of the launchers that are running, by pool
}

// Pool is the demand for one pool.
type Pool struct {
	Needed   int                     // nodes, without the pool's limit
	Counted  map[sheaf.RunID]bool    // runs whose waiting work counts for it
	Excluded map[sheaf.RunID]string  // other runs that wait, with the reason
	Mismatch map[sheaf.NodeID]string // its nodes that can take none of the work that counts
	Busy     map[sheaf.NodeID]bool   // its nodes that have work

	spec     sheaf.Pool
	template scheduler.Node
	load     float64
	shapes   []shapeLoad // of a pool of pods
	isProbed bool        // work has passed it over; it gets one more node, whose launch shows when it works again
	useful   map[sheaf.NodeID]bool
}

// NoHolder is the reason against all work while no node can store its results.
const NoHolder = "no lasting client accepts results"

// Template returns the template of a pool as the scheduler sees a node.
func Template(p sheaf.Pool, logLevel uint32) scheduler.Node {
	n := p.Template()
	n.Attributes[level.Attribute] = strconv.Itoa(level.Newest)
	return scheduler.Node{Node: n, Joined: true, LogLevel: logLevel, TimeLeft: time.Duration(p.Lifetime)}
}

type calculator struct {
	Cluster
	pools map[string]*Pool
	used  map[sheaf.NodeID]float64 // share of each node outside of the pools
	// reserved is what the executions that run, or that count for a node, take of the quota of each namespace.
	reserved map[string]state.Amounts
}

// Compute returns the demand by the name of the pool.
func Compute(cluster Cluster) map[string]*Pool {
	c := calculator{cluster, map[string]*Pool{}, map[sheaf.NodeID]float64{}, map[string]state.Amounts{}}
	for _, p := range c.Pools {
		c.pools[p.Name] = &Pool{Counted: map[sheaf.RunID]bool{}, Excluded: map[sheaf.RunID]string{}, Mismatch: map[sheaf.NodeID]string{},
			spec: p, template: Template(p, c.LogLevel), useful: map[sheaf.NodeID]bool{}, Busy: map[sheaf.NodeID]bool{}}
	}
	for i := range c.Work {
		c.Work[i].measure()
	}
	running := make([]int, len(c.Work))
	for i, w := range c.Work { // first, since only what it leaves is free
		running[i] = c.addRunning(w)
	}
	for i, w := range c.Work {
		c.addWaiting(w, running[i])
	}
	for id := range c.Retired { // its free part is of no use
		if p := c.poolOf(c.Nodes[id]); p != nil {
			p.load++
		}
	}
	for _, p := range c.pools {
		if c.HasHolder {
			p.Needed = int(math.Ceil(p.load - epsilon))
		}
		if p.isProbed {
			p.Needed++
		}
		maps.DeleteFunc(p.Mismatch, func(id sheaf.NodeID, _ string) bool { return p.useful[id] })
	}
	return c.pools
}

// poolOf returns the stored pool of a node, or nil.
func (c *calculator) poolOf(n *sheaf.Node) *Pool {
	if n.Transient == nil {
		return nil
	}
	return c.pools[n.Transient.Pool]
}

// addRunning accounts for the assigned executions that their nodes can run now, and returns their number. The others are queued.
func (c *calculator) addRunning(w Work) (running int) {
	for id, assigned := range w.Assigned {
		n := c.Nodes[id]
		if n == nil { // another region
			running += assigned
			continue
		}
		slots := w.slots(n)
		count := min(assigned, slots)
		if p := c.poolOf(n); p != nil {
			if !c.Retired[id] {
				p.addLoad(w, count)
			}
			p.useful[id], p.Busy[id] = true, true
		} else if w.Kind != scheduler.Split { // a split takes no slot
			count = c.take(id, slots, count)
		}
		c.reserve(w, count)
		running += count
	}
	return running
}

// reserve counts executions against the limit of their namespace, and returns how many of them fit.
func (c *calculator) reserve(w Work, count int) int {
	namespace := w.Job.Namespace
	limit := c.Quotas[namespace].Limit
	if len(limit) == 0 || w.Kind == scheduler.Split {
		return count
	}
	if c.reserved[namespace] == nil {
		c.reserved[namespace] = state.Amounts{}
	}
	need := state.Reservation(w.Job.Task.Resources)
	spare, _ := limit.Spare(c.reserved[namespace], need)
	c.reserved[namespace].Add(need, min(count, spare))
	return min(count, spare)
}

// take places up to count executions in the free part of a node, and returns how many fit.
func (c *calculator) take(id sheaf.NodeID, slots, count int) int {
	count = min(count, int((1-c.used[id])*float64(slots)+epsilon))
	c.used[id] += float64(count) / float64(slots)
	return count
}

// slots returns how many executions run on a new node of the pool.
func (p *Pool) slots(w Work) int {
	slots := w.slots(p.template.Node)
	if one := w.Limit(1); one > 0 && w.Limit(sheaf.MaxPoolNodes) > one { // the parallelism is per node
		return min(slots, one)
	}
	return slots
}

// addWaiting counts the executions of a run that are not running and have no room elsewhere for the first pool that suits them.
func (c *calculator) addWaiting(w Work, running int) {
	waiting := w.Ready - running
	for _, assigned := range w.Assigned {
		waiting += assigned
	}
	switch {
	case w.Blocked != "":
		c.exclude(w, w.Blocked)
		return
	case waiting == 0:
		return
	case !c.HasHolder:
		c.exclude(w, NoHolder)
		return
	}
	nodes := w.Nodes()
	slots, reasons := scheduler.Feasible(scheduler.Request{Job: w.Job, Kind: w.Kind, Pin: w.Pin, Nodes: nodes})
	p, failing := c.choosePool(w, nodes)
	if p == nil {
		return
	}
	others := slices.DeleteFunc(slices.Sorted(maps.Keys(slots)), func(id sheaf.NodeID) bool {
		return c.Nodes[id] == nil || c.poolOf(c.Nodes[id]) != nil
	})
	if limit := w.Limit(len(others) + p.spec.Max); limit > 0 {
		waiting = min(waiting, limit-running)
		if waiting <= 0 {
			c.exclude(w, fmt.Sprintf("its parallelism of %d is reached", limit))
			return
		}
	}
	waiting = c.reserve(w, waiting)
	if waiting == 0 {
		c.exclude(w, fmt.Sprintf("the quota of namespace %q allows no more", w.Job.Namespace))
		return
	}
	for _, id := range others {
		if w.Kind == scheduler.Split {
			waiting = 0
		}
		waiting -= c.take(id, w.slots(c.Nodes[id]), waiting)
	}
	if waiting == 0 {
		c.exclude(w, "other nodes have room for it")
		return
	}
	for _, other := range failing {
		other.Excluded[w.Run] = "its launches fail, so the run counts for pool " + p.spec.Name
		other.isProbed = !c.Reports[other.spec.Name].Paused
	}
	c.exclude(w, "it counts for pool "+p.spec.Name)
	delete(p.Excluded, w.Run)
	p.Counted[w.Run] = true
	p.addLoad(w, waiting)
	p.load += float64(min(w.Solo, waiting+running)) * (1 - 1/float64(p.slots(w)))
	for _, n := range nodes {
		if c.poolOf(n.Node) != p {
			continue
		}
		if reason, ok := reasons[n.ID]; ok && !slices.Contains(passingCodes, reason.Code) && !n.IsPod() {
			p.Mismatch[n.ID] = reason.Text
		} else {
			p.useful[n.ID] = true
		}
	}
}

// passingCodes are the reasons against a node that do not show that it differs from its template.
var passingCodes = []scheduler.Code{scheduler.Down, scheduler.Ineligible, scheduler.Joining, scheduler.Prepare}

// choosePool returns the first pool whose template suits the work, or nil. It passes over those whose launches fail, if a later one does
// better, and returns them too. It records the reasons against the pools that do not suit.
func (c *calculator) choosePool(w Work, nodes []scheduler.Node) (chosen *Pool, failing []*Pool) {
	req := scheduler.Request{Job: w.Job, Kind: w.Kind, Pin: w.Pin}
	if i := slices.IndexFunc(nodes, func(n scheduler.Node) bool { return n.ID == w.Pin }); i >= 0 {
		req.Nodes = append(req.Nodes, nodes[i])
	}
	for _, p := range c.Pools {
		req.Nodes = append(req.Nodes, c.pools[p.Name].template)
	}
	_, reasons := scheduler.Feasible(req)
	var suitable []*Pool
	for _, spec := range c.Pools {
		p := c.pools[spec.Name]
		reason, rejected := reasons[p.template.ID]
		switch {
		case !slices.Contains(spec.Namespaces, w.Job.Namespace):
			p.Excluded[w.Run] = fmt.Sprintf("the pool does not serve the namespace %q", w.Job.Namespace)
		case rejected:
			p.Excluded[w.Run] = "the template does not suit it: " + reason.Text
		case w.PrepareError(spec.Name) != "":
			p.Excluded[w.Run] = w.PrepareError(spec.Name)
		case spec.Max == 0:
			p.Excluded[w.Run] = "the pool's max is 0"
		default:
			suitable = append(suitable, p)
		}
	}
	if len(suitable) == 0 {
		return nil, nil
	}
	i := slices.IndexFunc(suitable, func(p *Pool) bool { return c.Reports[p.spec.Name].Failures == 0 && !c.Reports[p.spec.Name].Paused })
	if i < 0 {
		i = max(0, slices.IndexFunc(suitable, func(p *Pool) bool { return !c.Reports[p.spec.Name].Paused }))
	}
	return suitable[i], suitable[:i]
}

// exclude records a reason against the work for each pool that has none yet.
func (c *calculator) exclude(w Work, reason string) {
	for _, p := range c.pools {
		if p.Excluded[w.Run] == "" {
			p.Excluded[w.Run] = reason
		}
	}
}
