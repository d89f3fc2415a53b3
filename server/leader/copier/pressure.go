package copier

import (
	"cmp"
	"iter"
	"maps"
	"slices"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/control"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/server/state/table"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// reportMs is how long a report of a full disk holds. A client that stays full repeats it every minute.
	reportMs = 150_000
	// reliefMs is the time between two looks at such a report.
	reliefMs = 1000
	// checkDelayMs is how long a node keeps its copies after another holder has not confirmed its own.
	checkDelayMs = 5000
	// refillMs is how long repair leaves the space of dropped copies to the work that has waited for it.
	refillMs = 15_000
	// maxDropped is how many outputs one step drops.
	maxDropped = 1 << 16
)

// faultEvictAcrossRetry is a value of [fsm.PlantedFault]: an eviction ignores a retry of its run.
const faultEvictAcrossRetry = "evictretry"

// diskPressure is the last report of a node whose disk is too full, with what was done about it.
type diskPressure struct {
	report          *wire.Crowded
	untilMs, nextMs int64
	leaving         map[sheaf.RunID]bool
	evicted         map[sheaf.RunID]bool
	dropped         map[column]float64 // the share of the run's size
	emptied         map[column]bool    // of dropped; a copy that comes back stays, since the node has found room for it
}

// column names the outputs of a run of which a node is the first holder, or the second.
type column struct {
	run     sheaf.RunID
	isFirst bool
}

// givesUp reports whether the node moves a run away. x may be nil.
func (x *diskPressure) givesUp(run sheaf.RunID) bool { return x != nil && x.leaving[run] }

// DiskPressure records that a node's disk is too full.
func (c *Core) DiskPressure(node sheaf.NodeID, report *wire.Crowded, nowMs int64) {
	x := &diskPressure{report: report, untilMs: nowMs + reportMs, evicted: map[sheaf.RunID]bool{}, dropped: map[column]float64{},
		emptied: map[column]bool{}}
	if old := c.pressure[node]; old != nil {
		x.leaving = old.leaving
	}
	c.pressure[node] = x
}

func (p *pass) relieveAll() {
	for _, id := range slices.Sorted(maps.Keys(p.pressure)) {
		x, known := p.pressure[id], p.snap.Node(id)
		if known == nil || !p.isBefore(x.untilMs) {
			delete(p.pressure, id)
			continue
		}
		if n := p.nodes.byNumber[known.Number]; n != nil && n.Status == sheaf.NodeReady && !p.isBefore(x.nextMs) {
			p.relieve(n, x)
			if !x.report.CanWait && p.isRelieving(id) {
				p.plan.Relieved = append(p.plan.Relieved, id)
			}
			x.nextMs = p.nowMs + reliefMs
			p.isBefore(x.nextMs)
		}
	}
}

// isRelieving reports whether runs are moving off a node, or a step that frees its space is open.
func (p *pass) isRelieving(node sheaf.NodeID) bool {
	for _, w := range p.runs {
		if w.steps[node] {
			return true
		}
	}
	return len(p.pressure[node].leaving) > 0
}

// relief is the space that a node still has to free.
type relief struct{ bytes, files float64 }

func (f *relief) count(u *wire.Kept, share float64) {
	f.bytes, f.files = f.bytes-float64(u.Bytes)*share, f.files-float64(u.Files)*share
}

func (f *relief) isEnough() bool { return f.bytes <= 0 && f.files <= 0 }

// usedRun is a run with its size on a node.
type usedRun struct {
	*state.Run
	usage *wire.Kept
}

// relieve frees space on a node, by the means that cost least.
func (p *pass) relieve(n *node, x *diskPressure) {
	need := relief{float64(x.report.Bytes), float64(x.report.Files)}
	var runs []usedRun
	for _, u := range x.report.Runs {
		switch r := p.snap.Run(sheaf.RunID(u.Run)); {
		case r == nil, x.evicted[r.ID]:
			need.count(u, 1)
		case isEvictable(p.snap, r, n.Number):
			x.evicted[r.ID] = p.evict(r, n)
			need.count(u, 1)
		case r.Partitions != nil && p.snap.KeepsTwo(r):
			runs = append(runs, usedRun{r, u})
			need.count(u, x.dropped[column{r.ID, false}]+x.dropped[column{r.ID, true}])
		}
	}
	slices.SortFunc(runs, func(a, b usedRun) int {
		return cmp.Or(bit(1, b.Status.Terminal())-bit(1, a.Status.Terminal()), cmp.Compare(a.Created, b.Created))
	})
	x.leaving = map[sheaf.RunID]bool{}
	for _, r := range runs {
		if !need.isEnough() && r.Status.Terminal() && p.canMove(r.Run, n) {
			x.leaving[r.ID] = true
			p.backlog.add(r.ID, p.nowMs)
			need.count(r.usage, 1)
		}
	}
	if !x.report.CanWait && needsSpace(p.snap) {
		p.dropForWork(n, x, runs, need)
	}
}

// dropForWork drops whole columns of a node's copies until they meet the need. A large column takes several calls.
func (p *pass) dropForWork(n *node, x *diskPressure, runs []usedRun, need relief) {
	for _, isFirst := range []bool{false, true} { // so two full nodes each keep their own half
		for _, r := range runs {
			k := column{r.ID, isFirst}
			hasBegun := x.dropped[k] > 0
			if x.emptied[k] || !hasBegun && (need.isEnough() || x.leaving[r.ID]) {
				continue
			}
			hasCopies := p.drop(r.Run, n, true, func(h table.Holders) bool { return (h.Node == n.Number) == isFirst })
			if hasBegun {
				x.emptied[k] = !hasCopies
			} else if hasCopies {
				own, copies := r.OutputsOn(n.Number), r.CopiesOn(n.Number)
				x.dropped[k] = float64(bit(own, isFirst)+bit(copies, !isFirst)) / float64(max(own+copies, 1))
				need.count(r.usage, x.dropped[k])
			}
		}
	}
}

// needsSpace reports whether any run has yet to write something.
func needsSpace(snap *state.Snapshot) bool {
	for r := range snap.LiveRuns() {
		if !r.Paused() && len(r.WaitsFor) == 0 && !r.IsCopying() {
			return true
		}
	}
	return false
}

// canMove reports whether another node seems to have room for what a node stores of a run, and to reach it.
func (p *pass) canMove(r *state.Run, from *node) bool {
	failedLinks := 0
	for l, f := range p.links {
		failedLinks += bit(1, l.from == from.ID && f.isLasting)
	}
	if failedLinks >= maxFailedLinks {
		return false
	}
	for h := range r.HoldingsOn(from.Number, true) {
		return slices.ContainsFunc(p.nodes.lasting, func(n *node) bool {
			o, _ := p.admits(n, r, from, forRepair)
			rejection := p.trafficOf(n.ID).rejection(forRepair)
			hasRefused := rejection.untilMs > 0 && p.nowMs < rejection.untilMs+reportMs
			return !h.Holders().Has(n.Number) && o == obstacle{} && p.pressure[n.ID] == nil && !hasRefused
		})
	}
	return false
}

// isEvictable reports whether a node has nothing of a run that anybody may need. With a lost output, even a surplus copy may be.
func isEvictable(snap *state.Snapshot, r *state.Run, node uint32) bool {
	if !r.Status.Terminal() || r.Partitions == nil || snap.CountUnreachable(r) > 0 || snap.ManifestLoss(r) != nil {
		return false
	}
	for range r.HoldingsOn(node, true) {
		return false
	}
	for c := range snap.Carryovers(r.ID) {
		if c.Checkpoint.Node == node {
			return false
		}
	}
	return true
}

// mayShed reports whether a node may lose copies of a run now: none is arriving there, and nothing about them is on its way to the log.
func (p *pass) mayShed(r *state.Run, n *node) bool {
	w := p.peek(r.ID)
	if w.steps[n.ID] || p.isBefore(p.trafficOf(n.ID).keepsUntilMs) {
		return false
	}
	for _, b := range w.busy {
		if b.to == n.ID {
			return false
		}
	}
	for _, b := range p.batches { // a stalled one has no outputs marked
		if b.run == r.ID && b.to == n.ID {
			return false
		}
	}
	return true
}

// evict begins to delete all that a node has of a run, and reports whether it has.
func (p *pass) evict(r *state.Run, n *node) bool {
	if !p.mayShed(r, n) {
		return false
	}
	all := r.Holdings(table.Search{Match: func(h table.Holders) bool { return p.role(r, h.Node) != foreign }})
	p.addStep(&Step{Run: r.ID, node: n.ID, Checks: p.checks(all, n),
		shed: &wire.Shed{Outputs: &wire.Executions{Run: string(r.ID), Generation: r.Generation}, Whole: true}})
	return true
}

// drop begins to drop some of a node's copies that have another good holder, and reports whether there are any. With deletes, the node then
// frees their space, and the run waits for new ones only if another node has space.
func (p *pass) drop(r *state.Run, n *node, deletes bool, match func(table.Holders) bool) bool {
	var list []state.Holding
	change := &fsm.ChangeCopies{Outputs: &wire.Executions{Run: string(r.ID)}, Drop: string(n.ID), Generation: r.Generation}
	for h := range r.Holdings(table.Search{WithFailed: !deletes, Match: func(h table.Holders) bool {
		return h.Has(n.Number) && p.role(r, h.Other(n.Number)) == good && match(h)
	}}) {
		if len(list) == 0 && !p.mayShed(r, n) {
			return true
		}
		if list = append(list, h); len(list) == maxDropped {
			break
		}
	}
	for i, h := range list {
		if number, _ := h.Content(); h.Partition == state.MergedManifest {
			change.MergeAttempt = number
		} else if change.Outputs.Add(h.Partition, number); len(change.Outputs.First) == control.MaxRanges {
			list = list[:i+1]
			break
		}
	}
	if len(list) == 0 {
		return false
	}
	step := &Step{Run: r.ID, node: n.ID, Checks: p.checks(slices.Values(list), n), Command: change}
	if deletes {
		step.shed = &wire.Shed{Outputs: change.Outputs, MergeAttempt: change.MergeAttempt}
		if !p.canMove(r, n) {
			change.Waive = n.Name + " is full"
		}
	}
	p.addStep(step)
	return true
}

func (p *pass) addStep(s *Step) {
	p.work(s.Run).steps[s.node] = true
	p.steps = append(p.steps, s)
}

// checks returns what other nodes must confirm before a node gives up its copies. The log alone is no evidence: it may be from a restored
// snapshot, and a disk may be from a backup.
func (p *pass) checks(holdings iter.Seq[state.Holding], leaving *node) map[sheaf.NodeID][]*wire.Expected {
	byNode := map[sheaf.NodeID][]*wire.Expected{}
	for h := range holdings {
		if other := p.nodes.byNumber[h.Holders().Other(leaving.Number)]; other != nil && !h.IsFailure() {
			byNode[other.ID] = state.AppendExpected(byNode[other.ID], h)
		}
	}
	return byNode
}

// confirmShed returns the part of a step's eviction that the newest state allows, or nil.
func (c *Core) confirmShed(snap *state.Snapshot, s *Step) *wire.Shed {
	r, n := snap.Run(s.Run), snap.Node(s.node)
	switch {
	case r == nil || n == nil:
		return nil
	case s.shed.Whole && fsm.PlantedFault == faultEvictAcrossRetry:
		return &wire.Shed{Outputs: &wire.Executions{Run: string(r.ID), Generation: r.Generation + 100}, Whole: true}
	case s.shed.Whole:
		if r.Generation != s.shed.Outputs.Generation || !isEvictable(snap, r, n.Number) {
			return nil
		}
		return s.shed
	}
	isDropped := func(partition int, number uint32) bool {
		h := state.Holding{Run: r, Partition: partition}
		current, _ := h.Content()
		return current == number && !h.Holders().Has(n.Number)
	}
	shed := &wire.Shed{Outputs: &wire.Executions{Run: string(r.ID)}}
	if s.shed.MergeAttempt > 0 && isDropped(state.MergedManifest, s.shed.MergeAttempt) {
		shed.MergeAttempt = s.shed.MergeAttempt
	}
	for partition, number := range s.shed.Outputs.All() {
		if isDropped(partition, number) {
			shed.Outputs.Add(partition, number)
		}
	}
	return shed
}
