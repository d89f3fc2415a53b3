package copier

import (
	"cmp"
	"slices"

	"github.com/sheaf-run/agent/server/match"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// maxFailedLinks is how many nodes must have failed to copy from a source until a run waits for no further one.
	maxFailedLinks = 3
	// maxCandidates is how many idle nodes of the best rank are compared, so that a large cluster costs no more than a small one.
	maxCandidates = 8
)

// choice says where a task can go now. With neither a target nor an obstacle, it waits for its turn. With both, the target is a last try.
type choice struct {
	target   *node
	obstacle obstacle
}

// The bits of a target's rank, the least important first.
const (
	inSameDatacenter = 1 << iota
	onOtherHost
	fitsJob
	readsObjects
	hasNotFailed
	bestRank = 1<<iota - 1
)

// choose finds the target for a task. It waits for a busy node rather than taking a worse one.
func (p *pass) choose(r *state.Run, t task, why purpose) choice {
	source := p.nodes.byNumber[t.source]
	if p.trafficOf(source.ID).out.all >= slots && len(p.links) == 0 {
		return choice{}
	}
	var best *node
	var worst obstacle
	bestRankSeen, candidates, failedLinks, mayPass := -1, 0, 0, false
	for i := range p.nodes.lasting {
		// Each source begins with its successor, so that they spread.
		n := p.nodes.lasting[(i+int(t.source))%len(p.nodes.lasting)]
		if n.Number == t.source || n.Number == t.other && n.role >= leaving {
			continue
		}
		f := p.links[link{source.ID, n.ID}]
		if f != nil && f.isLasting {
			failedLinks++
		}
		o, isOpen := p.admits(n, r, source, why)
		if o.rank() > worst.rank() {
			worst = o
		}
		if mayPass = mayPass || o == (obstacle{}); !isOpen {
			continue
		}
		rank := p.rank(n, r, t)
		if rank > bestRankSeen {
			best, bestRankSeen = nil, rank
		}
		if in := &p.trafficOf(n.ID).in; rank < bestRankSeen || !p.hasSlot(in, why) {
			continue
		}
		if best == nil ||
			cmp.Or(p.trafficOf(best.ID).in.all-p.trafficOf(n.ID).in.all, cmp.Compare(n.Resources.Disk, best.Resources.Disk)) > 0 {
			best = n
		}
		if candidates++; candidates >= maxCandidates && rank == bestRank {
			break
		}
	}
	if !p.hasSlot(&p.trafficOf(source.ID).out, why) {
		best = nil
	}
	if mayPass && failedLinks < maxFailedLinks {
		return choice{target: best}
	}
	return choice{best, cmp.Or(worst, obstacle{sheaf.CopyNoClient, "there is no other client"})}
}

// rank orders obstacles by how much they tell a user.
func (o obstacle) rank() int {
	return slices.Index([]string{sheaf.CopyNoClient, sheaf.CopyDown, sheaf.CopyUnreachable, sheaf.CopyFull}, o.code)
}

// admits reports whether a node may be asked for a batch of a run, and what keeps the run from counting on it.
func (p *pass) admits(n *node, r *state.Run, source *node, why purpose) (o obstacle, isOpen bool) {
	rejection, tooLarge, f := p.trafficOf(n.ID).rejection(why), p.peek(r.ID).tooLarge[n.ID], p.links[link{source.ID, n.ID}]
	switch {
	case !n.isUsable:
		p.isBefore(p.nodes.untilMs)
		return n.obstacle, false
	case p.role(r, n.Number) == leaving, p.peek(r.ID).steps[n.ID]:
		return obstacle{sheaf.CopyFull, n.Name + " is full"}, false
	case p.trafficOf(n.ID).stalled >= slots:
		return obstacle{sheaf.CopyUnreachable, "the copies to " + n.Name + " have stalled"}, false
	case p.isBefore(rejection.untilMs):
		return rejection.obstacle, false
	case tooLarge != nil && p.isBefore(tooLarge.untilMs):
		return tooLarge.obstacle, false
	case f == nil:
		return o, true
	case f.isLasting:
		o = f.obstacle
	}
	return o, !p.isBefore(f.untilMs)
}

func (p *pass) hasSlot(u *use, why purpose) bool {
	return u.all < slots && (why != forRepair || u.repairs == 0 && !p.isBefore(u.restsUntilMs))
}

// rank returns how well a node suits the outputs of a task.
func (p *pass) rank(n *node, r *state.Run, t task) (rank int) {
	source := p.nodes.byNumber[t.source]
	staying := source
	if other := p.nodes.byNumber[t.other]; t.drops && other != nil {
		staying = other
	}
	if p.fits.run != r {
		p.fits = jobFit{r, match.ForJob(r.Job), map[*node]int{}}
	}
	rank, isKnown := p.fits.ranks[n]
	if !isKnown {
		rank = p.fits.rank(n, p.snap.Level())
		p.fits.ranks[n] = rank
	}
	return rank | bit(inSameDatacenter, n.Datacenter == source.Datacenter) | bit(onOtherHost, n.Host() != staying.Host()) |
		bit(hasNotFailed, p.links[link{source.ID, n.ID}] == nil)
}

// jobFit remembers the bits of ranks that depend on the job of a run.
type jobFit struct {
	run         *state.Run
	requirement *match.Requirement
	ranks       map[*node]int
}

func (f *jobFit) rank(n *node, logLevel uint32) int {
	job, reads := f.run.Job, true
	if job.Publish != nil && job.Publish.Direct {
		_, reads = match.Destination(&n.Node.Node, job.Publish.To, job.Namespace)
	}
	code, _ := f.requirement.Check(&n.Node.Node, logLevel)
	return bit(readsObjects, reads) | bit(fitsJob, code != match.Datacenter && code != match.Constraint)
}

func bit(value int, isSet bool) int {
	if isSet {
		return value
	}
	return 0
}
