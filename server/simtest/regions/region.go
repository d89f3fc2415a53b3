package regions

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/dispatch"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/leader/copier"
	"github.com/sheaf-run/agent/server/multiregion/share"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// region is a cluster: a log with its state machine, at most one leader, and two clients.
type region struct {
	w      *world
	name   string
	m      *fsm.Machine
	index  uint64
	leader *leader
	nodes  []*node
	saved  []byte // a snapshot that an operator may restore
	dead   bool
}

// leader is one term of a region's leader. Its state is lost with it.
type leader struct {
	*region
	alive           bool
	since           int64
	core            *dispatch.Core
	copier          *copier.Core
	workers         map[string]*session   // regions that run partitions for this one
	homes           map[string]*session   // regions for which this one runs partitions
	disconnectedAt  map[string]int64      // since when a region has no session here
	listRequestedAt map[sheaf.RunID]int64 // when a region's list of files was requested
	outages         map[string]outage
	inflight        []*proposal
}

// proposal is a command that is not in the log yet.
type proposal struct {
	cmd  *fsm.Command
	done bool
}

func newRegion(w *world, name string) *region {
	r := &region{w: w, name: name, m: fsm.New(state.New(&state.MemoryChunks{}))}
	r.apply(fsm.NewCommand(&fsm.Bootstrap{ClusterId: "cluster-" + name, Region: "global"}))
	raise := &fsm.RaiseLevel{Level: level.Newest}
	if w.out.Seed < firstCopyingSeed {
		raise.Level = level.Copies - 1
	}
	r.apply(fsm.NewCommand(raise))
	for i := range 2 {
		r.nodes = append(r.nodes, &node{region: r, id: sheaf.NodeID(fmt.Sprint(name, i+1)), running: map[execution]bool{}})
	}
	return r
}

func (r *region) snap() *state.Snapshot { return r.m.Store().Snapshot() }

// apply appends a command to the log.
func (r *region) apply(c *fsm.Command) fsm.Reply {
	c.TimeMs = r.w.now
	b, err := fsm.Encode(c)
	if err != nil {
		r.w.fail("a command cannot be encoded: %v", err)
	}
	before := r.snap()
	r.index++
	r.w.out.Commands++
	reply, err := r.m.Apply(r.index, b)
	if err != nil {
		r.w.fail("the machine of region %s halted: %v", r.name, err)
	}
	r.check(c, reply, before)
	return reply
}

// elect starts a term.
func (r *region) elect() {
	if r.dead {
		return
	}
	l := &leader{region: r, alive: true, since: r.w.now, core: dispatch.New(), workers: map[string]*session{}, homes: map[string]*session{},
		disconnectedAt: map[string]int64{}, listRequestedAt: map[sheaf.RunID]int64{}}
	r.leader, l.outages, l.copier = l, map[string]outage{}, copier.NewCore(l, outputGraceMs, 0)
	for _, n := range r.snap().Regions() {
		l.disconnectedAt[n.Remote] = r.w.now
	}
	for _, n := range r.nodes {
		n.register()
	}
	for _, other := range r.w.regions {
		if other != r {
			l.connect(other)
		}
	}
	l.tick()
}

// crash ends the term. Its pending commands may end up in the log or not.
func (r *region) crash(down int64) {
	l := r.leader
	if l == nil {
		return
	}
	r.w.out.Crashes++
	l.alive, r.leader = false, nil
	for _, p := range l.inflight {
		if !p.done && r.w.chance(2) {
			p.done = true
			r.apply(p.cmd)
		}
	}
	for _, list := range []map[string]*session{l.workers, l.homes} {
		for _, name := range sortedNames(list) {
			list[name].end()
		}
	}
	r.w.after(down, r.elect)
}

// save takes a snapshot for a later restore.
func (r *region) save() {
	var b bytes.Buffer
	if _, err := r.m.Image().WriteTo(&b); err != nil {
		r.w.fail("the snapshot cannot be written: %v", err)
	}
	r.saved = b.Bytes()
}

// restore replaces the state with a saved one. An operator accepts it in the other regions a little later.
func (r *region) restore() {
	if r.saved == nil || r.leader == nil {
		return
	}
	r.w.out.Restores++
	r.crash(r.w.between(100, 1000))
	var b bytes.Buffer
	if err := state.Adopt(&b, bytes.NewReader(r.saved), r.snap()); err != nil {
		r.w.fail("the snapshot cannot be adopted: %v", err)
	}
	if err := r.m.Restore(&b); err != nil {
		r.w.fail("the snapshot cannot be restored: %v", err)
	}
	r.index++
	for _, other := range r.w.regions {
		if other != r {
			r.w.after(acceptMs, func() { other.accept(r) })
			r.w.after(acceptMs, func() { r.accept(other) }) // it may have forgotten that
		}
	}
}

// accept has an operator accept the present state of another region.
func (r *region) accept(home *region) {
	homeState := state.Home{Region: home.name, Cluster: home.snap().Cluster().ID, Epoch: home.snap().Epoch()}
	if r.dead || home.dead || share.Accepted(r.snap(), homeState) {
		return
	}
	if r.leader != nil {
		r.leader.propose(fsm.NewCommand(&fsm.AcceptRegion{Region: homeState.Region,
			Cluster: homeState.Cluster, Epoch: homeState.Epoch}), nil)
	}
	r.w.after(500, func() { r.accept(home) })
}

// propose adds a command to the log, and calls reply once it is applied, unless the leader is gone.
func (l *leader) propose(c *fsm.Command, reply func(fsm.Reply)) {
	p := &proposal{cmd: c}
	l.inflight = append(l.inflight, p)
	l.w.after(l.w.between(1, 12), func() {
		if p.done || !l.alive {
			return
		}
		p.done = true
		l.inflight = slices.DeleteFunc(l.inflight, func(x *proposal) bool { return x == p })
		r := l.apply(c)
		if reply != nil {
			reply(r)
		}
		l.follow()
	})
}

// follow does what every leader does after a command: it reports to homes and sends work to regions.
func (l *leader) follow() {
	for _, name := range sortedNames(l.homes) {
		l.homes[name].report()
	}
	for _, name := range sortedNames(l.workers) {
		l.workers[name].pump()
	}
}

// tick does the work of all the leader's loops.
func (l *leader) tick() {
	if !l.alive {
		return
	}
	l.w.after(l.w.between(40, 120), l.tick)
	for _, name := range sortedNames(l.homes) {
		l.homes[name].copyFiles()
		l.homes[name].heartbeat()
	}
	l.expireLeases()
	l.copy()
	snap := l.snap()
	plan := &fsm.ApplyPlan{}
	for r := range snap.LiveRuns() {
		l.place(plan, r)
		if r.Spread != nil {
			l.checkSilentRegions(r)
			l.list(r)
		}
		if r.Status == sheaf.RunMerging {
			l.invalidateLost(r, outputGraceMs)
		}
	}
	if len(plan.Placements) > 0 {
		l.propose(fsm.NewCommand(plan), func(reply fsm.Reply) {
			for i, p := range plan.Placements {
				l.placed(sheaf.NodeID(p.Node), reply.Placed[i].Executions)
			}
		})
	}
	for x := range snap.Tombstones() {
		if l.canReap(x) {
			l.propose(fsm.NewCommand(&fsm.ReapRuns{Runs: []string{string(x.Run)}}), nil)
		}
	}
}

// canReap reports whether no client or region keeps anything of a deleted run.
func (l *leader) canReap(x *state.Tombstone) bool {
	for _, n := range l.nodes {
		for e := range n.running {
			if e.run == string(x.Run) {
				return false
			}
		}
	}
	for _, n := range x.Regions {
		row := l.snap().NodeByNumber(n)
		if row == nil {
			continue
		}
		if s := l.workers[row.Remote]; s == nil || !s.open || s.stored[x.Run] {
			return false
		}
	}
	return true
}

// place adds placements for a run to a plan. Which node gets a partition is random.
func (l *leader) place(plan *fsm.ApplyPlan, r *state.Run) {
	need := r.Need(l.w.now)
	if need.Merge {
		n := l.nodes[l.w.rng.IntN(len(l.nodes))]
		plan.Placements = append(plan.Placements,
			&fsm.Placement{Run: string(r.ID), Kind: wire.Kind_KIND_MERGE, Node: string(n.id), Session: n.session})
		return
	}
	if need.Split {
		p := &fsm.Placement{Run: string(r.ID), Kind: wire.Kind_KIND_SPLIT}
		if region := r.Lister(); region != "" {
			if s := l.workers[region]; s == nil || !s.open || r.Excludes(l.snap().Node(s.node)) != "" {
				return
			}
			p.Node, p.Session = string(sheaf.RegionNode(region)), l.snap().Node(sheaf.RegionNode(region)).Session
		} else {
			n := l.nodes[l.w.rng.IntN(len(l.nodes))]
			p.Node, p.Session = string(n.id), n.session
		}
		plan.Placements = append(plan.Placements, p)
		return
	}
	if need.Ready == 0 {
		return
	}
	var to []*state.Node
	for _, n := range l.nodes {
		to = append(to, l.snap().Node(n.id))
	}
	for _, n := range l.snap().Regions() {
		if s := l.workers[n.Remote]; s != nil && s.open {
			to = append(to, n)
		}
	}
	for _, x := range r.Ready(l.w.now, 0, 12) {
		for i := x.First; i <= x.Last; i++ {
			n := to[l.w.rng.IntN(len(to))]
			if n == nil || r.Excludes(n) != "" || r.ExcludesPartition(i, n) != "" || l.snap().AssignedOn(r, n.Number) > 8 {
				continue
			}
			plan.Placements = append(plan.Placements,
				&fsm.Placement{Run: string(r.ID), Node: string(n.ID), Session: n.Session, First: []uint32{uint32(i)}, Count: []uint32{1}})
		}
	}
}

// placed hands executions to a client, or to the session of a region.
func (l *leader) placed(id sheaf.NodeID, e *wire.Executions) {
	if e == nil {
		return
	}
	if sheaf.IsRegionNode(id) && e.Kind == wire.Kind_KIND_SPLIT {
		return // tick requests the files
	}
	if sheaf.IsRegionNode(id) {
		l.core.Placed(id, e)
		return
	}
	for _, n := range l.nodes {
		if n.id == id {
			n.start(e)
		}
	}
}

// checkSilentRegions proposes RegionSilent for regions that a run needs and that have been silent for longer than the grace period. The
// time counts from the beginning of this leader's term at the earliest.
func (l *leader) checkSilentRegions(r *state.Run) {
	for _, x := range r.Job.Multiregion.Regions {
		if !l.snap().SilenceMatters(r, x.Name) {
			continue
		}
		c := &fsm.RegionSilent{Run: string(r.ID), Region: x.Name}
		if n := l.snap().Node(sheaf.RegionNode(x.Name)); n != nil {
			since, away := l.disconnectedAt[n.Remote]
			if fsm.PlantedFault == faultEarly {
				since = l.w.contact[pair(l.name, n.Remote)]
			}
			if !away || l.w.now-since < graceMs {
				continue
			}
			l.w.checkSilence(l, n.Remote)
			c.Session = n.Session
		} else if !r.WasRemoved(l.snap(), x.Name) && l.w.now-max(l.since, r.SubmittedMs) < graceMs {
			continue
		}
		l.propose(fsm.NewCommand(c), nil)
	}
}

// blockRegion acts as if a region had had no usable client for longer than the grace period.
func (l *leader) blockRegion(region string) {
	n := l.snap().Node(sheaf.RegionNode(region))
	for r := range l.snap().LiveRuns() {
		if n == nil || r.Spread == nil {
			continue
		}
		c := &fsm.RegionSilent{Run: string(r.ID), Region: region, Session: n.Session, Blocked: true}
		l.propose(fsm.NewCommand(c), func(reply fsm.Reply) {
			after, row := l.snap().Run(r.ID), l.snap().Node(n.ID)
			if reply.Err != nil || row == nil || row.Session != c.Session || after.Status.Terminal() {
				return
			}
			l.w.out.Blocked++
			if after.HasFixedShare(region) {
				l.w.fail("run %s keeps the share of the blocked region %s: the leader would log it forever", r.ID, region)
			}
		})
	}
}

// faultEarly is a planted fault: the silence of a region counts from its last message, even if no leader tried to reach it since.
const faultEarly = "early"
