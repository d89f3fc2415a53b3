package leader

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/sheaf-run/agent/internal/wire"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/scheduler"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// lostAfter is how long a region must be silent before an event says so.
const lostAfter = 10 * time.Second

// Shares takes part in runs of other regions. Its methods must return quickly.
type Shares interface {
	// Changed reports that a command has changed something.
	Changed()
	// Started reports that executions of a share have started; home is the region of its run.
	Started(home string, e *wire.Executions)
	// NodesChanged reports that a node has come, gone or changed.
	NodesChanged()
	// DropLost drops outputs of a share that their node no longer has. It waits for the log.
	DropLost(ctx context.Context, r *state.Run, lost *wire.Executions) error
}

// regions tracks which other regions answer. The silence of a region counts from the beginning of this term at the
// earliest: before that, nobody here tried to reach it.
type regions struct {
	mu    sync.Mutex
	since map[string]time.Time // of regions without a session: when they were last heard from
	told  map[string]bool      // an event has said that the region is lost
	wake  chan struct{}        // of size 1

	seen map[generation]time.Time // when this term first saw each unfinished run; used by keepRegions alone
}

// generation identifies a generation of a run.
type generation struct {
	run    sheaf.RunID
	number uint32
}

func newRegions(snap *state.Snapshot) *regions {
	r := &regions{since: map[string]time.Time{}, told: map[string]bool{}, wake: make(chan struct{}, 1)}
	for _, n := range snap.Regions() {
		r.since[n.Remote] = time.Now()
	}
	return r
}

// heard records that a region has registered. If it has no session yet, its silence begins anew.
func (r *regions) heard(region string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, away := r.since[region]; away {
		r.since[region] = time.Now()
	}
}

// connected records that the session of a region has begun or ended.
func (r *regions) connected(region string, connected bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if connected {
		delete(r.since, region)
		delete(r.told, region)
	} else {
		r.since[region] = time.Now()
		poke(r.wake)
	}
}

// silence returns how long a region has been silent; 0 if it has a session.
func (r *regions) silence(region string) time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	since, away := r.since[region]
	if !away {
		return 0
	}
	return time.Since(since)
}

// tell reports whether an event has yet to say that a region is lost.
func (r *regions) tell(region string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	first := !r.told[region]
	r.told[region] = true
	return first
}

// renew grants a lease to a client. A region needs none: it is never declared lost.
func (t *Term) renew(node sheaf.NodeID, at time.Time) {
	if region, ok := sheaf.RegionOfNode(node); ok {
		t.regions.heard(region)
		return
	}
	t.watch.Renew(node, at)
}

// keepRegions applies the choices of jobs when a region has been silent for too long.
func (t *Term) keepRegions(ctx context.Context) error {
	return t.again(ctx, "cannot act on the silence of a region", t.regions.wake, t.mindRegions)
}

func (t *Term) mindRegions(ctx context.Context) (next time.Duration, err error) {
	snap := t.Store.Snapshot()
	for _, n := range snap.Regions() {
		silent := t.regions.silence(n.Remote)
		if silent == 0 {
			continue
		}
		if silent < lostAfter {
			next = scheduler.Sooner(next, lostAfter-silent)
		} else if t.regions.tell(n.Remote) {
			t.Logger.Warn("a region does not answer", "region", n.Remote, "for", silent.Round(time.Second))
			tell := &fsm.ChangeNode_Tell{Avoided: true, Reason: "it does not answer"}
			if _, err := t.propose(ctx,
				&fsm.Command{Body: &fsm.Command_ChangeNode{ChangeNode: &fsm.ChangeNode{Node: string(n.ID),
					Change: &fsm.ChangeNode_Tell_{Tell: tell}}}}); err != nil {
				return 0, err
			}
		}
	}
	seen := map[generation]time.Time{}
	defer func() { t.regions.seen = seen }()
	for r := range snap.LiveRuns() {
		if r.Spread == nil {
			continue
		}
		g := generation{r.ID, r.Generation}
		seen[g] = cmp.Or(t.regions.seen[g], time.Now())
		for _, x := range r.Job.Multiregion.Regions {
			left, merr := t.mindRegion(ctx, snap, r, x.Name, time.Since(seen[g]))
			next, err = scheduler.Sooner(next, left), errors.Join(err, merr)
		}
	}
	return next, err
}

// mindRegion applies the choice of a run's job if a region has been silent for too long, or returns the time until then.
// Each generation of a run gets the whole grace: age is how long this term has known it.
func (t *Term) mindRegion(
	ctx context.Context, snap *state.Snapshot, r *state.Run, region string, age time.Duration,
) (time.Duration, error) {
	c, silent := &fsm.RegionSilent{Run: string(r.ID), Region: region}, age
	if n := snap.Node(sheaf.RegionNode(region)); n != nil {
		away := t.regions.silence(region)
		if away == 0 {
			return 0, nil
		}
		c.Session, silent = n.Session, min(age, away)
	}
	if !snap.SilenceMatters(r, region) {
		return 0, nil
	}
	if left := time.Duration(r.Job.Multiregion.Grace) - silent; left > 0 && !r.WasRemoved(snap, region) {
		return left, nil
	}
	_, err := t.propose(ctx, &fsm.Command{Body: &fsm.Command_RegionSilent{RegionSilent: c}})
	if sheaf.ClassOf(err) == sheaf.NotFound {
		return 0, nil // deleted meanwhile
	}
	return 0, err
}

// noteSilence wakes keepRegions if a run has changed while one of its regions has no session.
func (t *Term) noteSilence(r *state.Run) {
	if r.Spread != nil && slices.ContainsFunc(r.Job.Multiregion.Regions, func(x sheaf.RegionCount) bool {
		return x.Name != r.Spread.Home && !t.hub.Connected(sheaf.RegionNode(x.Name))
	}) {
		poke(t.regions.wake)
	}
}

// cutOff returns the regions that have committed outputs of a run and do not answer.
func (t *Term) cutOff(snap *state.Snapshot, r *state.Run) []string {
	if r.Spread == nil {
		return nil
	}
	var names []string
	for _, n := range snap.Regions() {
		if r.OutputsOn(n.Number) > 0 && !t.hub.Connected(n.ID) {
			names = append(names, n.Remote)
		}
	}
	return names
}

// regionNodes describes the regions of a run for the scheduler. Each is like one large node.
func (t *Term) regionNodes(snap *state.Snapshot, r *state.Run) []scheduler.Node {
	if r == nil || r.Spread == nil {
		return nil
	}
	var list []scheduler.Node
	for _, n := range snap.Regions() {
		x := scheduler.Node{Node: &n.Node, Joined: n.Joined, Region: true, Blocked: r.Excludes(n)}
		if !t.hub.Connected(n.ID) {
			x.Refuses = "does not answer"
		}
		list = append(list, x)
	}
	return list
}

// schedule places a run. The partitions of a run over several regions go to the regions that may run them.
func (t *Term) schedule(snap *state.Snapshot, r *state.Run, req scheduler.Request) scheduler.Plan {
	if region := r.Lister(); region != "" && req.Kind == scheduler.Split {
		return placeListing(snap, region, req)
	}
	if r.Spread == nil || req.Kind != scheduler.Partitions {
		return scheduler.Schedule(req)
	}
	var all scheduler.Plan
	for _, region := range regionsOf(r.Spread) {
		part := req
		part.Ready = nil
		for _, p := range r.Spread.Parts {
			if p.Region == region {
				common(req.Ready, sheaf.Ranges{{First: int(p.First), Last: int(p.First+p.Count) - 1}}, func(x sheaf.Range) bool {
					part.Ready = append(part.Ready, x)
					return true
				})
			}
		}
		if len(part.Ready) == 0 {
			continue
		}
		part.Nodes = slices.DeleteFunc(slices.Clone(req.Nodes), func(n scheduler.Node) bool {
			row := snap.Node(n.ID)
			return row == nil || r.Excludes(row) != "" && !n.Region || region != "" && r.Spread.RegionOf(row) != region
		})
		plan := scheduler.Schedule(part)
		all.Placements = append(all.Placements, plan.Placements...)
		all.Left += plan.Left
		all.Again = scheduler.Sooner(all.Again, plan.Again)
		all.Explanation.Nodes += plan.Explanation.Nodes
		all.Explanation.Feasible += plan.Explanation.Feasible
		all.Explanation.Reasons = append(all.Explanation.Reasons, plan.Explanation.Reasons...)
		all.Explanation.Preferred = append(all.Explanation.Preferred, plan.Explanation.Preferred...)
		for _, p := range plan.Placements {
			i := slices.IndexFunc(req.Nodes, func(n scheduler.Node) bool { return n.ID == p.Node })
			req.Nodes[i].Assigned += p.Partitions.Len()
		}
	}
	return all
}

// regionsOf returns the regions that the parts of a run name, in order, and "" at the end: other regions get what is
// not for a region of its own.
func regionsOf(s *state.Spread) []string {
	var names []string
	for _, p := range s.Parts {
		if p.Region != "" && !slices.Contains(names, p.Region) {
			names = append(names, p.Region)
		}
	}
	return append(names, "")
}

// waitsForRegions lists in words what a run waits for in other regions.
func (t *Term) waitsForRegions(snap *state.Snapshot, r *state.Run) []string {
	if r.Spread == nil {
		return nil
	}
	var waits []string
	if n := snap.NodeByNumber(r.Split.Node); r.Split.Active && n != nil && n.Remote != "" {
		why := fmt.Sprintf("region %s lists its inputs", n.Remote)
		if problem := t.listings.problem(r.ID); problem != "" {
			why += "; at the latest try: " + problem
		}
		waits = append(waits, why)
	}
	if away := t.cutOff(snap, r); len(away) > 0 && (r.Status == sheaf.RunMerging || r.Status == sheaf.RunReducing) {
		waits = append(waits, "outputs lie in regions that do not answer: "+strings.Join(away, ", "))
	}
	for _, n := range snap.Regions() {
		if silent := t.regions.silence(n.Remote); silent > lostAfter && snap.AssignedOn(r, n.Number) > 0 {
			waits = append(waits, fmt.Sprintf("region %s has %d partitions of it and has not answered for %s",
				n.Remote, snap.AssignedOn(r, n.Number), silent.Round(time.Second)))
		}
	}
	for _, name := range absent(snap, r) {
		waits = append(waits, fmt.Sprintf("region %s has not taken part in runs of this region yet: `agent job plan` says why", name))
	}
	return waits
}

// absent returns the regions that are to run partitions of a run and have never registered.
func absent(snap *state.Snapshot, r *state.Run) (names []string) {
	if r.Spread == nil || r.Partitions == nil || r.Counts().Pending == 0 {
		return nil
	}
	for _, name := range regionsOf(r.Spread) {
		if name != "" && name != r.Spread.Home && snap.Node(sheaf.RegionNode(name)) == nil {
			names = append(names, name)
		}
	}
	return names
}

// Capacity returns how many executions of a run the nodes run at once, and how many end per second.
func (t *Term) Capacity(run sheaf.RunID) (slots int, rate float64) {
	snap := t.Store.Snapshot()
	r := snap.Run(run)
	if r == nil || r.Status.Terminal() {
		return 0, 0
	}
	for _, n := range scheduler.Able(scheduler.Request{Job: r.Job, Pin: pin(snap, r), Nodes: t.nodes(snap, r.Job, r, t.clock.nowMs())}) {
		slots += n
	}
	return slots, t.track.measures(run, time.Now()).Recent
}

// Waits returns why a run waits, if it does.
func (t *Term) Waits(run sheaf.RunID) []string {
	snap := t.Store.Snapshot()
	r := snap.Run(run)
	if r == nil {
		return nil
	}
	_, waits := t.Explain(snap, r)
	return waits
}

// passing lists reasons against a node that may soon be gone.
var passing = []scheduler.Code{
	scheduler.Down, scheduler.Ineligible, scheduler.Joining, scheduler.Outdated, scheduler.Unhealthy, scheduler.Refusing, scheduler.Prepare,
	scheduler.Full, scheduler.Pinned,
}

// Unable returns why no node of this region can run the pending partitions of a share, or "" if one can or soon may.
func (t *Term) Unable(run sheaf.RunID) string {
	snap := t.Store.Snapshot()
	r := snap.Run(run)
	if r == nil {
		return ""
	}
	now := t.clock.nowMs()
	need := r.Need(now)
	req, _, ok := t.request(snap, r, need, now)
	if !ok || need.Ready == 0 {
		return ""
	}
	e := scheduler.Schedule(req).Explanation
	switch {
	case e.Nodes == 0:
		return "it has no clients"
	case e.Placeable() || slices.ContainsFunc(e.Reasons, func(r scheduler.Reason) bool { return slices.Contains(passing, r.Code) }):
		return ""
	}
	return e.Text()
}
