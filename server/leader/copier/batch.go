package copier

import (
	"cmp"
	"fmt"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// A batch has at most so many outputs and ranges, which fit in the header that carries a token, and in a command. A source begins with
	// smaller ones: over a slow link, the list of what its two seconds cannot deliver would cost more than the data.
	maxOutputs, firstOutputs, minOutputs = 4096, 256, 16
	maxRanges                            = 512
	// slots is how many batches a node receives, and sends, concurrently. Repair gets one of them.
	slots = 2
	// stallMs is how long a batch may make no progress until another node is tried.
	stallMs = 30_000
	// probeMs is how long a run waits for another try over a link that is known to fail: until it would report progress.
	probeMs = 3000
	// After a failure, the next try follows after a delay that doubles between these.
	minRetryMs, maxRetryMs = 250, 30_000
	// The same for outputs that are too large or cannot be read.
	minSkipMs, maxSkipMs = 1000, 600_000
	// rejectionMs is how long a node that has refused a batch gets no other.
	rejectionMs = 5000
)

// purpose is why outputs are copied, in the order of precedence.
type purpose uint8

const (
	forSuccess purpose = iota // somebody waits for them
	forLiveRun
	forDrain
	forRepair
)

// String returns the label of the metric.
func (p purpose) String() string { return [...]string{"run", "run", "drain", "repair"}[p] }

// batch is one request to a node.
type batch struct {
	run      sheaf.RunID
	task     task
	purpose  purpose
	from, to sheaf.NodeID
	session  uint64 // of to
	sessions uint64 // see failure
	fetch    *wire.Fetch
	size     int  // of Outputs
	isSeal   bool // its manifest is not in the log yet

	startMs, movedMs int64
	bytes            uint64
	// isTrial says that the source was heard from after its link had begun to fail, so that it is not simply dead.
	isTrial bool
	// doubt is set while the link is not expected to work.
	doubt                 obstacle
	isStalled, isReleased bool
}

// traffic is the use of a node's slots.
type traffic struct {
	in, out      use
	stalled      int      // of in
	size         int      // of its next batch as a source; 0 before the first
	rejections   [2]block // for other purposes, and for repair
	keepsUntilMs int64    // it loses no copy before, since a check has failed
}

type use struct {
	all, repairs int
	restsUntilMs int64 // from repair
}

func (u *use) add(p purpose, n int) {
	if u.all += n; p == forRepair {
		u.repairs += n
	}
}

// block is an obstacle with an end.
type block struct {
	obstacle
	untilMs int64
}

func (c *Core) trafficOf(node sheaf.NodeID) *traffic {
	t := c.traffic[node]
	if t == nil {
		t = &traffic{}
		c.traffic[node] = t
	}
	return t
}

func (t *traffic) batchSize() int { return cmp.Or(t.size, firstOutputs) }

func (t *traffic) rejection(p purpose) *block {
	if p == forRepair {
		return &t.rejections[1]
	}
	return &t.rejections[0]
}

// link is the direction from one node to another.
type link struct{ from, to sheaf.NodeID }

// failure records that something has failed since it last worked.
type failure struct {
	block
	count   int
	firstMs int64
	// isLasting means that no run waits for it any more.
	isLasting bool
	sessions  uint64 // of a link: the sum of those of its nodes, which rises when either starts again
}

func (f *failure) repeat(o obstacle, nowMs, minMs, maxMs int64) *failure {
	if f == nil {
		f = &failure{firstMs: nowMs}
	}
	f.obstacle, f.untilMs = o, nowMs+min(minMs<<min(f.count, 20), maxMs)
	f.count++
	return f
}

// add appends an attempt, and reports whether the batch has room for more.
func (b *batch) add(partition int, number uint32, digest [32]byte, limit int) bool {
	if f := b.fetch; partition == state.MergedManifest {
		f.MergeAttempt, f.MergedDigest = number, digest[:]
	} else {
		f.Outputs.Add(partition, number)
		f.Digest = append(f.Digest, digest[:]...)
		b.size++
	}
	return b.size < limit && len(b.fetch.Outputs.First) < maxRanges
}

// vacate frees the slots of a batch. A later reply to it is ignored.
func (c *Core) vacate(b *batch) {
	delete(c.batches, b.fetch.Id)
	c.trafficOf(b.to).in.add(b.purpose, -1)
	if !b.isStalled {
		c.trafficOf(b.from).out.add(b.purpose, -1)
	} else {
		c.trafficOf(b.to).stalled--
	}
}

// release ends a batch whose outcome the log has, or never gets.
func (c *Core) release(b *batch) {
	c.unmark(b)
	c.work(b.run).batches--
}

// unmark lets other batches have the outputs of b.
func (c *Core) unmark(b *batch) {
	if b.isReleased {
		return
	}
	busy := c.work(b.run).busy
	for partition := range b.fetch.Outputs.All() {
		delete(busy, partition)
	}
	if b.fetch.MergeAttempt > 0 {
		delete(busy, state.MergedManifest)
	}
	b.isReleased, c.active[b.run], c.backlog.isDue = true, true, true
}

// Fetched records a message of a node about its batch.
func (c *Core) Fetched(snap *state.Snapshot, node sheaf.NodeID, reply *wire.Fetched, nowMs int64) {
	b := c.batches[reply.Id]
	if b == nil || b.to != node {
		return
	}
	c.count(b, reply.Bytes, nowMs)
	if reply.IsProgress {
		b.movedMs, b.doubt = nowMs, obstacle{}
		return
	}
	c.vacate(b)
	kept := intersect(b.fetch.Outputs, reply.Kept)
	hasResult := reply.Result && b.fetch.MergeAttempt > 0
	c.learn(snap, b, reply, kept, nowMs)
	if s := c.work(b.run).seal; b.isSeal && hasResult && s != nil && s.attempt == b.fetch.MergeAttempt {
		s.copy, s.session = b.to, b.session
	}
	if b.isSeal || len(kept.First) == 0 && !hasResult {
		c.release(b)
		return
	}
	change := &fsm.ChangeCopies{Outputs: kept, Add: string(b.to), AddSession: b.session, AreCheckpoints: b.task.isCheckpoint}
	if hasResult {
		change.MergeAttempt = b.fetch.MergeAttempt
	}
	if b.task.drops {
		change.Drop = string(b.from)
	}
	c.steps = append(c.steps, &Step{Run: b.run, Command: change, batch: b})
}

// intersect returns those of the requested executions that a node has listed.
func intersect(requested, listed *wire.Executions) *wire.Executions {
	isListed := map[attempt]bool{}
	for partition, number := range listed.All() {
		if isListed[attempt{partition, number}] = true; len(isListed) == maxOutputs {
			break
		}
	}
	both := &wire.Executions{Run: requested.Run}
	for partition, number := range requested.All() {
		if isListed[attempt{partition, number}] {
			both.Add(partition, number)
		}
	}
	return both
}

// count notes that a batch has received some bytes in all.
func (c *Core) count(b *batch, bytes uint64, nowMs int64) {
	if bytes <= b.bytes {
		return
	}
	added := bytes - b.bytes
	b.bytes = bytes
	c.work(b.run).rate.add(added, nowMs)
	if b.purpose == forRepair {
		c.repairRate.add(added, nowMs)
	}
	if c.OnCopied != nil {
		c.OnCopied(b.purpose.String(), added)
	}
}

// learn draws the lessons from the end of a batch.
func (c *Core) learn(snap *state.Snapshot, b *batch, reply *wire.Fetched, kept *wire.Executions, nowMs int64) {
	w, source, target := c.work(b.run), c.trafficOf(b.from), c.trafficOf(b.to)
	from, to := nodeName(snap, b.from), nodeName(snap, b.to)
	if b.purpose == forRepair && hasWork(snap) {
		source.out.restsUntilMs, target.in.restsUntilMs = 2*nowMs-b.startMs, 2*nowMs-b.startMs
	}
	var unreadable []attempt
	for partition, number := range intersect(b.fetch.Outputs, reply.Unreadable).All() {
		unreadable = append(unreadable, attempt{partition, number})
	}
	if reply.UnreadableResult {
		unreadable = append(unreadable, attempt{state.MergedManifest, b.fetch.MergeAttempt})
	}
	for _, a := range unreadable {
		// The first time, the source's own report is on its way, and the output is made again.
		f := w.unreadable[a].repeat(obstacle{sheaf.CopyUnreadable, from + " cannot read its copy"}, nowMs, minSkipMs, maxSkipMs)
		f.isLasting, w.unreadable[a] = f.count > 1, f
	}
	count := 0
	for _, n := range kept.Count {
		count += int(n)
	}
	switch full := (obstacle{sheaf.CopyFull, to + " " + sheaf.Shorten(reply.Refusal, 100)}); {
	case reply.IsTooLarge:
		w.tooLarge[b.to] = w.tooLarge[b.to].repeat(full, nowMs, rejectionMs, maxSkipMs)
	case reply.Refusal != "":
		*target.rejection(b.purpose), *target.rejection(forRepair) = block{full, nowMs + rejectionMs}, block{full, nowMs + rejectionMs}
	case len(unreadable) > 0:
	case count == 0 && (reply.Error != "" || !reply.Result):
		c.failLink(b, fmt.Sprintf("%s cannot copy from %s: %s", to, from, sheaf.Shorten(reply.Error, 400)), b.isTrial, nowMs)
	default:
		delete(c.links, link{b.from, b.to})
		for l, f := range c.links { // the source works, so a run may wait for its other links again
			if l.from == b.from {
				f.isLasting = false
			}
		}
		if count < b.size || count >= source.batchSize() { // it was cut short, or could have been larger
			source.size = min(max(2*count, minOutputs), maxOutputs)
		}
	}
}

func (c *Core) failLink(b *batch, text string, isLasting bool, nowMs int64) {
	l := link{b.from, b.to}
	f := c.links[l].repeat(obstacle{sheaf.CopyUnreachable, text}, nowMs, minRetryMs, maxRetryMs)
	f.isLasting, f.sessions, c.links[l] = f.isLasting || isLasting, b.sessions, f
}

// expire gives the outputs of stalled batches to others. Their targets keep one slot less until they reply or disconnect.
func (p *pass) expire() {
	for _, b := range p.batches {
		if b.isStalled || p.isBefore(b.movedMs+stallMs) {
			continue
		}
		p.trafficOf(b.from).out.add(b.purpose, -1)
		b.isStalled = true
		p.trafficOf(b.to).stalled++
		p.unmark(b)
		p.failLink(b, fmt.Sprintf("the copy from %s to %s has stalled", nodeName(p.snap, b.from), nodeName(p.snap, b.to)), true, p.nowMs)
		p.links[link{b.from, b.to}].untilMs = p.nowMs + maxRetryMs
	}
}

func nodeName(snap *state.Snapshot, id sheaf.NodeID) string {
	if n := snap.Node(id); n != nil && n.Name != "" {
		return n.Name
	}
	return string(id)
}

// hasWork reports whether any run has yet to end.
func hasWork(snap *state.Snapshot) bool {
	for r := range snap.LiveRuns() {
		if !r.Paused() {
			return true
		}
	}
	return false
}
