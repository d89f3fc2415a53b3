package swarm

import (
	"cmp"
	"slices"
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

// maxUploads and maxDownloads are the concurrent transfers of a file that a node sends and receives. A second one hides the round trips
// of the first, and more would only delay each block.
const maxUploads, maxDownloads = 2, 3

// member is a reader of the file, or stands for its holders.
type member struct {
	node      sheaf.NodeID // empty for the holders
	has       blockSet
	wants     blockSet // neither there nor under way
	uploads   int      // that are on time
	downloads []*transfer
	avoided   []*member // peers that have failed it
	// isSlow is set while its downloads succeed late. It sends nothing then, and its downloads are late from the start, so that it
	// delays nobody else.
	isSlow bool
	// The time of a block in its downloads; 0 before the first. Links differ, so each reader compares them for itself.
	lastFromHolder, slowestFromPeer time.Duration
}

// prefersHolder reports whether sparing an idle holder may cost the reader much time. One that has come late tries the holder once.
func (p *plan) prefersHolder(m *member) bool {
	if m.lastFromHolder > 0 {
		return m.slowestFromPeer > lateFactor*m.lastFromHolder
	}
	return m.wants.len() > m.has.len() && !slices.ContainsFunc(m.downloads, p.isFromHolder)
}

func (p *plan) isFromHolder(t *transfer) bool { return t.from == &p.holder }

// transfer is a range of blocks under way.
type transfer struct {
	from, to     *member
	first, count int
	started      time.Time
	timeout      time.Duration
	isLate       bool // it takes no slot of its sender, and nobody waits for its blocks
}

func (t *transfer) blocks() blockSet { return blockRange(t.first, t.count) }

// plan decides the transfers of one swarm. It has no clock and no lock.
type plan struct {
	holder  member
	members []*member
	copies  [maxBlocks]int // of each block among the members, with those under way that are on time
	pace    pace
	// swarms is how many the holder leads now. Their files fill the links together, so each needs fewer and longer transfers.
	swarms int
}

func newPlan(blocks int) *plan {
	return &plan{holder: member{has: blockRange(0, blocks)}, pace: pace{span: 1}}
}

func (p *plan) join(node sheaf.NodeID, stored blockSet, roundTrip time.Duration) *member {
	m := &member{node: node, has: stored.intersect(p.holder.has), wants: p.holder.has.without(stored)}
	p.members = append(p.members, m)
	p.count(m.has, 1)
	p.pace.addRoundTrip(roundTrip)
	return m
}

func (p *plan) leave(m *member) {
	for _, t := range m.downloads {
		p.markLate(t)
	}
	p.count(m.has, -1)
	m.has, m.downloads = blockSet{}, nil
	p.members = slices.DeleteFunc(p.members, func(other *member) bool { return other == m })
}

func (p *plan) count(blocks blockSet, delta int) {
	for b := range blocks.all() {
		p.copies[b] += delta
	}
}

func (p *plan) markLate(t *transfer) {
	if !t.isLate {
		t.isLate = true
		t.from.uploads--
		p.count(t.blocks(), -1)
	}
}

// finish ends the download that begins with a block.
func (p *plan) finish(m *member, first int, failed bool, now time.Time) {
	i := slices.IndexFunc(m.downloads, func(t *transfer) bool { return t.first == first })
	if i < 0 {
		return
	}
	t := m.downloads[i]
	m.downloads = slices.Delete(m.downloads, i, i+1)
	p.markLate(t)
	if failed {
		m.wants = m.wants.union(t.blocks())
		if !slices.Contains(m.avoided, t.from) {
			m.avoided = append(m.avoided, t.from)
		}
		return
	}
	m.has = m.has.union(t.blocks())
	p.count(t.blocks(), 1)
	elapsed := now.Sub(t.started)
	p.pace.addTransfer(t.count, elapsed, p.isFromHolder(t))
	if p.isFromHolder(t) {
		m.lastFromHolder = elapsed / time.Duration(t.count)
	} else {
		m.slowestFromPeer = max(m.slowestFromPeer, elapsed/time.Duration(t.count))
	}
	limit := p.pace.lateTime(t.count)
	if m.isSlow { // it has had its link for this download alone
		limit /= 2
	}
	m.isSlow = elapsed > limit && !t.from.isSlow
}

// schedule returns the transfers to start now. The holder sends what a reader can get from no peer, and the peers send the rest.
func (p *plan) schedule(now time.Time) (started []*transfer) {
	var readers, slow []*member
	for _, m := range p.members {
		for _, t := range m.downloads {
			if now.Sub(t.started) > p.pace.lateTime(t.count) {
				p.markLate(t)
			}
		}
		if !m.wants.isEmpty() {
			readers = append(readers, m)
		}
		if m.isSlow {
			slow = append(slow, m)
		}
	}
	fill := func(from *member, offer func(to *member) blockSet) {
		for from.uploads < maxUploads {
			to := nextReader(readers, from, offer)
			if to == nil {
				return
			}
			started = append(started, p.start(from, to, offer(to), now))
		}
	}
	fill(&p.holder, func(to *member) blockSet { return p.missingFromPeers(to, slow) })
	fill(&p.holder, func(to *member) blockSet {
		if !p.prefersHolder(to) {
			return blockSet{}
		}
		return to.wants
	})
	for _, from := range p.members {
		if !from.isSlow {
			fill(from, func(to *member) blockSet { return to.wants.intersect(from.has) })
		}
	}
	return started
}

// missingFromPeers returns the blocks that a reader wants, and that no peer it would use has or is about to have.
func (p *plan) missingFromPeers(m *member, slow []*member) (missing blockSet) {
	copies := p.copies
	for i, peer := range slices.Concat(slow, m.avoided) {
		if i >= len(slow) && peer.isSlow {
			continue
		}
		blocks := peer.has
		for _, t := range peer.downloads {
			if !t.isLate {
				blocks = blocks.union(t.blocks())
			}
		}
		for b := range blocks.all() {
			copies[b]--
		}
	}
	for b := range m.wants.all() {
		if copies[b] <= 0 {
			missing.add(b)
		}
	}
	return missing
}

// nextReader returns the least busy reader to which a member has something to offer, and among equals the one that is furthest behind.
func nextReader(readers []*member, from *member, offer func(to *member) blockSet) (best *member) {
	for _, m := range readers {
		if len(m.downloads) >= maxDownloads || m.isSlow && len(m.downloads) > 0 {
			continue
		}
		if best != nil && cmp.Or(len(m.downloads)-len(best.downloads), m.has.len()-best.has.len()) >= 0 {
			continue
		}
		if !offer(m).isEmpty() && !slices.Contains(m.avoided, from) {
			best = m
		}
	}
	return best
}

// start begins the transfer of the rarest of some blocks, and of those after it that are as rare.
func (p *plan) start(from, to *member, blocks blockSet, now time.Time) *transfer {
	t := &transfer{from: from, to: to, first: -1, count: 1, started: now}
	for b := range blocks.all() {
		if t.first < 0 || p.copies[b] < p.copies[t.first] {
			t.first = b
		}
	}
	span := max(p.pace.span, min(p.swarms, maxSpan))
	for t.count < span && blocks.has(t.first+t.count) && p.copies[t.first+t.count] == p.copies[t.first] {
		t.count++
	}
	t.timeout = p.pace.timeout(t.count)
	to.wants, to.downloads = to.wants.without(t.blocks()), append(to.downloads, t)
	from.uploads++
	p.count(t.blocks(), 1)
	if to.isSlow {
		p.markLate(t)
	}
	return t
}
