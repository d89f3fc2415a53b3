package copier

import (
	"cmp"
	"iter"

	"github.com/sheaf-run/agent/internal/network/delivery"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/server/state/table"
	"github.com/sheaf-run/agent/sheaf"
)

// maxSkipped is how many outputs a search passes over for lack of a slot. The next pass leaves them out much faster.
const maxSkipped = 4096

// visit starts the batches of one run, and finds out what it waits for.
type visit struct {
	*pass
	run *state.Run
	why purpose
	// wantsTwo is false while only leaving holders are replaced.
	wantsTwo bool

	isUnfinished bool
	isUnderWay   bool     // something is being copied, or waits for its turn
	obstacle     obstacle // of something that is not
	choices      map[runTask]choice
	open         map[runTask]*batch
}

type runTask struct {
	run *state.Run
	task
}

func (p *pass) newVisit(r *state.Run, why purpose) *visit {
	v := &visit{pass: p, run: r, why: why, wantsTwo: p.snap.KeepsTwo(r), choices: map[runTask]choice{}, open: map[runTask]*batch{}}
	if _, isDelivered := delivery.ForJob(r.Job); !r.Status.Terminal() {
		v.wantsTwo = v.wantsTwo && !fsm.IsExempt(p.protection, r)
	} else if isDelivered && p.isBefore(r.EndedMs+deliveryMs) {
		v.wantsTwo, v.isUnfinished = false, true
	}
	return v
}

// visit does what a run needs now, and reports whether it needs another visit without changing.
func (p *pass) visit(r *state.Run, why purpose) bool {
	if r.Partitions == nil {
		return false
	}
	v := p.newVisit(r, why)
	if why == forSuccess && v.wantsTwo {
		v.copySeal()
	}
	s := p.search(r)
	s.Match = func(h table.Holders) bool { return v.canStart(r, h) }
	v.copy(r.Holdings(s))
	if why == forSuccess && v.wantsTwo {
		v.copy(p.protection.ExposedReused(r, v.canStart))
	}
	v.decide()
	if r.Counts().Failed > 0 {
		s.SkipsSucceeded, s.WithFailed = true, true
		v.copy(r.Holdings(s))
	}
	v.moveCheckpoints()
	v.dropUnmovable()
	return v.isUnfinished || p.peek(r.ID).batches > 0
}

// search returns the search for the outputs of a run that may need a task.
func (p *pass) search(r *state.Run) table.Search {
	s := p.protection.Exposure(r)
	for _, x := range p.pressure {
		if x.givesUp(r.ID) {
			s.SkipsCopied, s.SkipsSucceeded = false, false
		}
	}
	if !p.snap.KeepsTwo(r) {
		s.Match = func(h table.Holders) bool { return p.role(r, h.Node) == leaving }
		s.SkipsSucceeded = s.SkipsCopied
	}
	return s
}

// taskOf returns the task for outputs of the visited run, or of one whose outputs it reuses.
func (v *visit) taskOf(r *state.Run, h table.Holders) (task, bool) {
	t, ok := v.judge(r, h, v.snap.KeepsTwo(r), v.why == forSuccess)
	return t, ok && (v.wantsTwo || t.isMove)
}

// purposeOf returns why a task is done. A drain does not wait for the end of a run.
func (v *visit) purposeOf(t task) purpose {
	if t.isMove && v.nodes.byNumber[t.source].role == leaving {
		return min(v.why, forDrain)
	}
	return v.why
}

// canStart reports whether a batch could begin for outputs with some holders. If not, it notes why.
func (v *visit) canStart(r *state.Run, h table.Holders) bool {
	t, ok := v.taskOf(r, h)
	switch first := v.role(r, h.Node); {
	case ok:
		return v.choice(runTask{r, t}).target != nil
	case !v.wantsTwo || first == foreign:
	case first != good:
		// A merge waits until the node is back or its outputs are made again. Nothing else needs them.
		v.isUnfinished = v.isUnfinished || first == away
		if v.run.IsCopying() || v.run.Share != nil || v.run.IsPack() {
			v.obstacle = obstacle{sheaf.CopyDown, "the client that has stored them is down"}
		}
	case v.role(r, h.Copy) == away:
		v.isUnfinished = true
	}
	return false
}

// choice returns where a task can go now, and notes what that means for the run.
func (v *visit) choice(k runTask) choice {
	c, isKnown := v.choices[k]
	if !isKnown {
		c = v.choose(k.run, k.task, v.purposeOf(k.task))
		v.choices[k] = c
	}
	v.isUnfinished = true
	if c.target == nil {
		v.note(c.obstacle)
	}
	return c
}

// note records what outputs wait for: an obstacle, or else their turn.
func (v *visit) note(o obstacle) {
	v.obstacle, v.isUnderWay = cmp.Or(v.obstacle, o), v.isUnderWay || o == obstacle{}
}

// noteBatch is note for outputs that are being copied.
func (v *visit) noteBatch(b *batch) {
	if b.doubt != (obstacle{}) && !v.isBefore(b.startMs+probeMs) {
		v.note(b.doubt)
	} else {
		v.note(obstacle{})
	}
}

// copy puts holdings into batches.
func (v *visit) copy(holdings iter.Seq[state.Holding]) {
	skipped := 0
	for h := range holdings {
		t, _ := v.taskOf(h.Run, h.Holders())
		number, digest := h.Content()
		if !v.add(runTask{h.Run, t}, attempt{h.Partition, number}, digest) {
			if skipped++; skipped == maxSkipped {
				v.isUnderWay = true
				v.isBefore(v.nowMs + 1)
				return
			}
		}
	}
}

// add puts an attempt into a batch if it needs one, and returns false if it has found no slot.
func (v *visit) add(k runTask, a attempt, digest table.Digest) bool {
	w := v.work(k.run.ID)
	if b := w.busy[a.partition]; b != nil {
		v.noteBatch(b)
		return true
	}
	if f := w.unreadable[a]; f != nil && v.isBefore(f.untilMs) {
		if v.isUnderWay = v.isUnderWay || !f.isLasting; f.isLasting {
			v.note(f.obstacle)
		}
		return true
	}
	b := v.open[k]
	if b == nil {
		c := v.choice(k)
		if c.target == nil {
			return false
		}
		b = v.begin(k, c)
		v.open[k] = b
		clear(v.choices)
	}
	w.busy[a.partition] = b
	if !b.add(a.partition, a.number, digest, v.trafficOf(b.from).batchSize()) {
		delete(v.open, k)
	}
	v.noteBatch(b)
	return true
}

// begin orders an empty batch.
func (v *visit) begin(k runTask, c choice) *batch {
	source, w := v.nodes.byNumber[k.source], v.work(k.run.ID)
	v.lastID++
	b := &batch{
		run: k.run.ID, task: k.task, purpose: v.purposeOf(k.task), from: source.ID, to: c.target.ID, session: c.target.Session,
		sessions: source.Session + c.target.Session, startMs: v.nowMs, movedMs: v.nowMs, doubt: c.obstacle,
		fetch: &wire.Fetch{Id: v.lastID, Outputs: &wire.Executions{Run: string(k.run.ID), Generation: k.run.Generation},
			Bucket: delivery.Bucket(k.run.Job), Pull: true},
	}
	b.fetch.IsRepair = b.purpose == forRepair
	if f := v.links[link{b.from, b.to}]; f != nil {
		b.isTrial = v.cluster.HeardMs(b.from) > f.firstMs
	}
	v.batches[v.lastID] = b
	w.batches, w.servedMs = w.batches+1, v.nowMs
	v.trafficOf(b.from).out.add(b.purpose, 1)
	v.trafficOf(b.to).in.add(b.purpose, 1)
	v.isBefore(v.nowMs + stallMs)
	v.plan.Orders = append(v.plan.Orders, Order{To: c.target.Node, From: source.Node, Fetch: b.fetch})
	return b
}

// decide ends the wait of a run that has its copies, or has all that it can get.
func (v *visit) decide() {
	r, w := v.run, v.peek(v.run.ID)
	if r.Status.Terminal() || v.why != forSuccess && !r.IsCopying() || r.Status == sheaf.RunReducing || w.steps[""] {
		return
	}
	change := &fsm.ChangeCopies{Outputs: &wire.Executions{Run: string(r.ID)}, Generation: r.Generation}
	switch {
	case r.IsCopying() && !fsm.AwaitsCopies(v.protection, r): // a producer's copies have arrived, or a node has left
	case v.isUnderWay || v.obstacle == (obstacle{}) || !fsm.NeedsCopies(v.protection, r):
		v.isUnfinished = v.isUnfinished || r.IsCopying()
		return
	default:
		change.Waive = v.obstacle.text
	}
	v.work(r.ID).steps[""] = true
	v.steps = append(v.steps, &Step{Run: r.ID, Command: change})
}

// checkpoints yields the checkpoints of a run on nodes that are being drained.
func (p *pass) checkpoints(r *state.Run) iter.Seq2[runTask, *state.Carryover] {
	return func(yield func(runTask, *state.Carryover) bool) {
		if r.Carryovers == 0 || !p.nodes.isDraining {
			return
		}
		for c := range p.snap.Carryovers(r.ID) {
			n := p.nodes.byNumber[c.Checkpoint.Node]
			if n == nil || n.role != leaving {
				continue
			}
			if !yield(runTask{r, task{source: n.Number, isMove: true, drops: true, isCheckpoint: true}}, c) {
				return
			}
		}
	}
}

func (v *visit) moveCheckpoints() {
	for k, c := range v.checkpoints(v.run) {
		v.isUnfinished = true
		v.add(k, attempt{int(c.Partition), c.Checkpoint.Attempt}, c.Checkpoint.Digest)
	}
}

// dropUnmovable drops the copies on a draining node that have another holder and no target.
func (v *visit) dropUnmovable() {
	if !v.nodes.isDraining {
		return
	}
	for _, n := range v.nodes.lasting {
		if n.role != leaving {
			continue
		}
		v.drop(v.run, n, false, func(h table.Holders) bool {
			t, _ := v.taskOf(v.run, h)
			return t.source == n.Number && v.choose(v.run, t, forDrain).obstacle != obstacle{}
		})
	}
}
