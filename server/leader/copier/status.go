package copier

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/sheaf-run/agent/internal/network/delivery"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/server/state/table"
	"github.com/sheaf-run/agent/sheaf"
)

// MakesCopies reports whether a region has what second copies need.
func MakesCopies(snap *state.Snapshot) bool {
	return snap.HasTwo(func(n *state.Node) bool { return n.IsLasting() && !snap.IsRemoved(n) })
}

// CountSingle returns how many of the outputs that a run needs have one copy, and one of them.
func CountSingle(snap *state.Snapshot, r *state.Run) (count int, example state.Holding) {
	p := snap.Protection()
	for example = range p.ExposedReused(r, func(_ *state.Run, h table.Holders) bool { return p.IsAtRisk(h) }) {
		count++
	}
	if own, h := countOwn(p, r); own > 0 {
		return count + own, h
	}
	return count, example
}

func countOwn(p state.Protection, r *state.Run) (int, state.Holding) {
	s := p.Exposure(r)
	s.Match = p.IsAtRisk
	for h := range r.Holdings(s) {
		return p.CountExposed(r), h
	}
	return 0, state.Holding{}
}

// Explain returns why a holding that is at risk has only one copy.
func (c *Core) Explain(snap *state.Snapshot, h state.Holding, nowMs int64) (code, reason string) {
	o := c.newPass(snap, nowMs).explain(h)
	return o.code, o.text
}

func (p *pass) explain(h state.Holding) obstacle {
	o := p.findObstacle(h)
	if o == beingMade {
		return cmp.Or(p.lastRejection(h.Run), o)
	}
	return o
}

var beingMade = obstacle{sheaf.CopyPending, "the second is being made"}

func (p *pass) findObstacle(h state.Holding) obstacle {
	v := p.newVisit(h.Run, p.purposeOf(h.Run))
	t, ok := v.taskOf(h.Run, h.Holders())
	number, _ := h.Content()
	switch f, second := p.peek(h.Run.ID).unreadable[attempt{h.Partition, number}], p.nodes.byNumber[h.Holders().Copy]; {
	case f != nil && f.isLasting:
		return f.obstacle
	case ok:
		return cmp.Or(p.choose(h.Run, t, v.purposeOf(t)).obstacle, beingMade)
	case second != nil && second.role == away:
		return second.obstacle
	}
	return obstacle{sheaf.CopyPending, "the second follows within a minute of the end of the run"}
}

// lastRejection returns the obstacle of a node that was full when it was last asked, unless a copy of the run is arriving. Otherwise the
// reason would flicker with each try.
func (p *pass) lastRejection(r *state.Run) obstacle {
	if p.peek(r.ID).rate.perSecond(p.nowMs) >= 1 {
		return obstacle{}
	}
	for _, n := range p.nodes.lasting {
		if b := p.trafficOf(n.ID).rejection(forRepair); b.untilMs > 0 && p.nowMs < b.untilMs+rejectionMs && !r.IsHeldOn(n.Number) {
			return b.obstacle
		}
	}
	return obstacle{}
}

// WaitReason returns what a run waits for if that is its copies, and otherwise "".
func (c *Core) WaitReason(snap *state.Snapshot, r *state.Run, nowMs int64) string {
	w := c.peek(r.ID)
	if !r.IsCopying() && (w.seal == nil || !r.Merge.Valid(w.seal.attempt, w.seal.node) || r.Result.Sealed) {
		return ""
	}
	reason := "copying the list of its files to a second client"
	if count, _ := CountSingle(snap, r); count > 0 {
		reason = "copying " + phrase.Count(count, "output") + " to a second client"
	} else if w.seal == nil || w.seal.isCopied(snap) {
		return ""
	}
	if rate := w.rate.perSecond(nowMs); rate > 0 {
		reason += fmt.Sprintf(", at %s/s", sheaf.Size(rate).Rounded())
	}
	return reason
}

// FindLosses returns the finished runs and the uploads that have no copy, and names all of those runs, the newest first. It reads every
// run, so it is no method of the [Core], whose lock it would hold.
func FindLosses(snap *state.Snapshot) (losses sheaf.Losses) {
	var runs []*state.Run
	for r := range snap.Runs() {
		isKept := r.Status.Terminal() && !r.IsPack() && !r.IsExpired() && delivery.Bucket(r.Job) == nil
		if isKept && (snap.CountUnreachable(r) > 0 || snap.ManifestLoss(r) != nil) {
			runs = append(runs, r)
		}
	}
	slices.SortStableFunc(runs, func(a, b *state.Run) int { return cmp.Compare(b.EndedMs, a.EndedMs) })
	for _, r := range runs {
		losses.Named = append(losses.Named, sheaf.RunName{ID: r.ID, Namespace: r.Job.Namespace})
	}
	losses.Runs = len(runs)
	for u := range snap.Uploads() {
		for i := range u.Len() {
			if _, n := snap.Pack(u.Namespace(), u.Pack(i)); n == nil || n.Status == sheaf.NodeDown {
				losses.Uploads++
				break
			}
		}
	}
	return losses
}

// Report describes the finished runs and the uploads that have only one copy.
func (c *Core) Report(snap *state.Snapshot, nowMs int64) sheaf.CopyReport {
	report := sheaf.CopyReport{IsActive: MakesCopies(snap), RepairRate: c.repairRate.perSecond(nowMs)}
	if !report.IsActive {
		return report
	}
	p, reasons, packs := c.newPass(snap, nowMs), map[string]sheaf.SingleCopies{}, map[string]bool{}
	ids := maps.Clone(c.backlog.sinceMs)
	for id := range c.active {
		ids[id] = cmp.Or(ids[id], nowMs)
	}
	for _, id := range slices.Sorted(maps.Keys(ids)) {
		r := snap.Run(id)
		if r == nil || !r.Status.Terminal() && r.OneCopy == "" || !snap.KeepsTwo(r) {
			continue
		}
		count, h := countOwn(p.protection, r)
		if count == 0 {
			continue
		}
		if r.IsPack() {
			packs[r.Job.Namespace+"/"+r.Job.Name] = true
		} else {
			report.Runs++
		}
		o := p.explain(h)
		reasons[o.code] = sheaf.SingleCopies{Outputs: reasons[o.code].Outputs + count, Code: o.code, Reason: o.text}
		report.Oldest = max(report.Oldest, sheaf.Duration(time.Duration(nowMs-ids[id])*time.Millisecond))
	}
	for u := range snap.Uploads() {
		for i := 0; i < u.Len() && len(packs) > 0; i++ {
			if packs[u.Namespace()+"/"+state.PackName(u.Pack(i))] {
				report.Uploads++
				break
			}
		}
	}
	report.Reasons = slices.SortedFunc(maps.Values(reasons), func(a, b sheaf.SingleCopies) int {
		return cmp.Or(b.Outputs-a.Outputs, cmp.Compare(a.Code, b.Code))
	})
	return report
}

// IsSettled reports whether a finished run has its copies, or has all that it can get at present.
func (c *Core) IsSettled(snap *state.Snapshot, r *state.Run, nowMs int64) bool {
	if !fsm.NeedsCopies(snap.Protection(), r) {
		return true
	}
	p := c.newPass(snap, nowMs)
	count, h := countOwn(p.protection, r)
	return count == 0 || p.findObstacle(h).code != sheaf.CopyPending
}

// Await changes how many callers wait for the copies of a finished run, which gives them precedence.
func (c *Core) Await(id sheaf.RunID, change int) {
	c.work(id).waiters += change
	c.active[id] = true
}

// Drainage is the state of the copies from a node that is being drained.
type Drainage struct {
	Targets []string // the names of the nodes that are copying
	Problem string   // why something that must move cannot
	// HasMore says that logs of failed attempts or checkpoints can still move. They do not hold up a drain otherwise.
	HasMore bool
}

// Drainage returns that of a node.
func (c *Core) Drainage(snap *state.Snapshot, n *state.Node, nowMs int64) (d Drainage) {
	c.NodesChanged() // the drain may have begun just now
	p := c.newPass(snap, nowMs)
	for _, b := range c.batches {
		if b.from == n.ID {
			d.Targets, d.HasMore = append(d.Targets, nodeName(snap, b.to)), d.HasMore || !b.isStalled
		}
	}
	if x := c.nodes.byNumber[n.Number]; x == nil || x.role != leaving {
		return d
	}
	problem := func(k runTask, a attempt) string {
		if f := p.peek(k.run.ID).unreadable[a]; f != nil && f.isLasting {
			return f.text
		}
		return p.choose(k.run, k.task, forDrain).obstacle.text
	}
	for r := range snap.Runs() {
		for k, x := range p.checkpoints(r) {
			d.HasMore = d.HasMore || k.source == n.Number && problem(k, attempt{int(x.Partition), x.Checkpoint.Attempt}) == ""
		}
		looked := 0
		for h := range r.HoldingsOn(n.Number, true) {
			t, _ := p.judge(r, h.Holders(), snap.KeepsTwo(r), false)
			number, _ := h.Content()
			switch text := problem(runTask{r, t}, attempt{h.Partition, number}); {
			case text == "":
				d.HasMore = true
			case !h.IsFailure() && p.role(r, t.other) != good:
				d.Problem = "its outputs cannot move: " + text
			}
			if looked++; d.HasMore || looked == maxOutputs {
				return d
			}
		}
	}
	return d
}
