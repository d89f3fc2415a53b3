package copier

import (
	"cmp"
	"maps"
	"slices"

	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// freshPackMs is how long a pack is copied like the output of a live run.
	freshPackMs = 600_000
	// deliveryMs is how long after its end a run whose command fetches the outputs is copied. By then the nodes know which are placed.
	deliveryMs = 60_000
	// runsPerMs paces the searches of the backlog: one that has looked at so many runs delays the next by a millisecond.
	runsPerMs = 20
)

// pass is one look at a snapshot.
type pass struct {
	*Core
	snap       *state.Snapshot
	protection state.Protection
	nowMs      int64
	plan       Plan
	fits       jobFit
}

func (c *Core) newPass(snap *state.Snapshot, nowMs int64) *pass {
	c.refreshNodes(snap, nowMs)
	return &pass{Core: c, snap: snap, protection: snap.Protection(), nowMs: nowMs}
}

// isBefore reports whether a time is still to come. Then the next pass is no later.
func (p *pass) isBefore(ms int64) bool {
	if ms > p.nowMs && (p.plan.NextMs == 0 || ms < p.plan.NextMs) {
		p.plan.NextMs = ms
	}
	return ms > p.nowMs
}

// backlog has the finished runs that may need copies.
type backlog struct {
	runs    []sheaf.RunID // the most important last
	sinceMs map[sheaf.RunID]int64
	isStale bool // any run may belong in it
	isDue   bool // something may have become possible
	dueMs   int64
	restsMs int64 // until when it is not searched
}

func (b *backlog) add(id sheaf.RunID, nowMs int64) {
	if b.isDue = true; b.sinceMs[id] == 0 {
		b.runs, b.sinceMs[id] = append(b.runs, id), nowMs
	}
}

// Plan decides what to do next. snap must have the commands of all finished steps.
func (c *Core) Plan(snap *state.Snapshot, nowMs int64) Plan {
	before := c.nodes.untilMs
	p := c.newPass(snap, nowMs)
	c.backlog.isDue = c.backlog.isDue || before == 0
	for _, n := range c.nodes.lasting {
		if n.role == away {
			p.isBefore(max(n.LostMs+c.graceMs, c.nodes.untilMs))
		}
	}
	p.expire()
	p.relieveAll()
	p.visitActive()
	p.visitBacklog()
	p.plan.Steps, c.steps = c.steps, nil
	return p.plan
}

// purposeOf returns why a run's outputs are copied.
func (p *pass) purposeOf(r *state.Run) purpose {
	switch {
	case p.peek(r.ID).waiters > 0:
		return forSuccess
	case r.IsPack() && p.nowMs < r.EndedMs+freshPackMs:
		return forLiveRun
	case r.Status.Terminal(), r.OneCopy != "":
		return forRepair
	case r.Share != nil, (r.Status == sheaf.RunMerging || r.Status == sheaf.RunReducing) && r.WouldSucceed():
		return forSuccess
	}
	return forLiveRun
}

// visitActive visits the runs that have changed. Of equal ones, that which has waited longest for a batch comes first.
func (p *pass) visitActive() {
	type entry struct {
		*state.Run
		why purpose
	}
	var list []entry
	for id := range p.active {
		if r := p.snap.Run(id); r != nil {
			list = append(list, entry{r, p.purposeOf(r)})
			continue
		}
		delete(p.active, id)
		p.forget(id)
	}
	slices.SortFunc(list, func(a, b entry) int {
		return cmp.Or(cmp.Compare(a.why, b.why), cmp.Compare(p.peek(a.ID).servedMs, p.peek(b.ID).servedMs),
			cmp.Compare(a.Created, b.Created))
	})
	for _, r := range list {
		switch {
		case r.why == forRepair && r.Status.Terminal():
			p.work(r.ID).seal = nil
			p.backlog.add(r.ID, p.nowMs)
		case p.visit(r.Run, r.why):
			if r.IsPack() {
				p.isBefore(r.EndedMs + freshPackMs)
			}
			continue
		case p.peek(r.ID).seal == nil:
			p.forget(r.ID)
		}
		delete(p.active, r.ID)
	}
}

// visitBacklog visits finished runs until no slot is left for them.
func (p *pass) visitBacklog() {
	b := &p.backlog
	if !b.isStale && !b.isDue && (b.dueMs == 0 || p.isBefore(b.dueMs)) || p.isBefore(b.restsMs) {
		return
	}
	visited := 0
	if b.isStale {
		visited = p.fillBacklog()
	}
	nextMs := p.plan.NextMs
	p.plan.NextMs = 0
	i, kept := len(b.runs), []sheaf.RunID(nil)
	for ; i > 0 && p.hasFreeSlot(); i-- {
		visited++
		id := b.runs[i-1]
		if r := p.snap.Run(id); r != nil && r.Status.Terminal() && p.visit(r, forRepair) {
			kept = append(kept, id)
			continue
		}
		delete(b.sinceMs, id)
		if !p.active[id] {
			p.forget(id)
		}
	}
	slices.Reverse(kept)
	b.runs, b.isDue, b.dueMs, b.restsMs = append(b.runs[:i], kept...), false, p.plan.NextMs, p.nowMs+int64(visited/runsPerMs)
	p.isBefore(nextMs)
}

// hasFreeSlot reports whether any node could begin a batch of the backlog, or a drain may have to drop copies.
func (p *pass) hasFreeSlot() bool {
	return p.nodes.isDraining || slices.ContainsFunc(p.nodes.lasting, func(n *node) bool {
		return n.isUsable && p.hasSlot(&p.trafficOf(n.ID).in, forRepair)
	})
}

// fillBacklog lists the runs anew, and returns how many it has looked at. Those on leaving nodes come first, then those that standing jobs
// need, and then the newest.
func (p *pass) fillBacklog() (visited int) {
	b := &p.backlog
	since := b.sinceMs
	b.runs, b.sinceMs, b.isStale = nil, map[sheaf.RunID]int64{}, false
	if len(p.nodes.lasting) < 2 {
		return 0
	}
	ranks, isNeeded := map[*state.Run]int{}, p.cluster.NeededRuns(p.snap)
	for r := range p.snap.Runs() {
		if visited++; r.Status.Terminal() && p.mayNeedWork(r) {
			isLeaving := slices.ContainsFunc(p.nodes.lasting, func(n *node) bool { return n.role == leaving && r.IsHeldOn(n.Number) })
			ranks[r] = bit(2, isLeaving) + bit(1, r.IsPack() || isNeeded(r))
		}
	}
	for _, r := range slices.SortedFunc(maps.Keys(ranks), func(a, b *state.Run) int {
		return cmp.Or(ranks[a]-ranks[b], cmp.Compare(a.Created, b.Created))
	}) {
		b.add(r.ID, cmp.Or(since[r.ID], p.nowMs))
	}
	return visited
}

// mayNeedWork is a quick test that most runs fail.
func (p *pass) mayNeedWork(r *state.Run) bool {
	if r.Counts().Failed > 0 || r.Carryovers > 0 {
		return true
	}
	for range r.Holdings(p.search(r)) {
		return true
	}
	return false
}
