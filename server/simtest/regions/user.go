package regions

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// user submits jobs to all regions, and retries and deletes finished runs. Sometimes another run gets the ID of a deleted one.
type user struct {
	w    *world
	runs int
}

func (u *user) start() {
	for range 6 {
		u.w.after(u.w.between(500, chaosMs-20_000), func() { u.submit(fmt.Sprint("run", u.runs)); u.runs++ })
	}
}

// submit registers a run, and retries until it is acknowledged.
func (u *user) submit(id string) {
	w := u.w
	home := w.regions[w.rng.IntN(len(w.regions))]
	j := sheaf.Job{
		Name: "job", Type: sheaf.JobBatch, Namespace: sheaf.DefaultNamespace, Priority: 50, Task: sheaf.Task{Driver: "mock"},
		Meta:        map[string]string{"token": fmt.Sprint(id, " ", w.rng.Uint64())},
		Outputs:     []sheaf.Output{{Name: "out", Path: "/out", Merge: sheaf.MergeUnion}},
		Retry:       sheaf.Retry{Attempts: 3, Delay: sheaf.Duration(100 * time.Millisecond)},
		Failure:     sheaf.Failure{Tolerate: sheaf.Threshold{Percent: 100}},
		Multiregion: &sheaf.Multiregion{Grace: sheaf.Duration(graceMs * time.Millisecond)},
	}
	j.Multiregion.Unreachable = []string{sheaf.UnreachableMove, sheaf.UnreachableMove, sheaf.UnreachableWait, sheaf.UnreachableSkip,
		sheaf.UnreachableFail}[w.rng.IntN(5)]
	fixed := w.chance(2)
	regions := w.regions
	if w.chance(4) { // the home only coordinates
		regions = slices.DeleteFunc(slices.Clone(regions), func(r *region) bool { return r == home })[:1+w.rng.IntN(2)]
	}
	for _, r := range regions {
		x := sheaf.RegionCount{Name: r.name}
		if fixed {
			x.Count = 1 + w.rng.IntN(20)
			j.Count += x.Count
		}
		j.Multiregion.Regions = append(j.Multiregion.Regions, x)
	}
	if !fixed {
		j.Count = 10 + w.rng.IntN(60)
	}
	if !fixed && w.chance(2) {
		w.addInputs(&j)
	}
	b, err := json.Marshal(j)
	if err != nil {
		panic(err)
	}
	var register func()
	register = func() {
		if home.dead || slices.ContainsFunc(regions, func(r *region) bool { return r.dead }) {
			return // a job must name known regions
		}
		if home.leader == nil {
			w.after(200, register)
			return
		}
		home.leader.propose(fsm.NewCommand(&fsm.RegisterJob{Run: id, JobJson: b,
			Home: home.name}), nil)
		w.after(700, func() {
			switch r := home.snap().Run(sheaf.RunID(id)); {
			case (r == nil || r.Share != nil) && !w.faultsStopped:
				register()
			case r != nil && r.Share == nil:
				u.watch(home, id)
			}
		})
	}
	register()
}

// watch deletes a run some time after its end, and then may use its ID again.
func (u *user) watch(home *region, id string) {
	w := u.w
	w.after(w.between(500, 3000), func() {
		r := home.snap().Run(sheaf.RunID(id))
		switch {
		case w.faultsStopped || home.dead || r == nil || r.Share != nil:
		case !r.Status.Terminal() || home.leader == nil:
			u.watch(home, id)
		case w.chance(2):
			w.after(w.between(0, 3*graceMs), func() { // a region that was unreachable may be back by then
				if home.leader != nil && !w.faultsStopped {
					home.leader.retry(r.ID, []fsm.RetryRun_Which{fsm.RetryRun_WHICH_FAILED, fsm.RetryRun_WHICH_LOST}[w.rng.IntN(2)])
				}
				u.watch(home, id)
			})
		case w.chance(2):
			home.leader.propose(fsm.NewCommand(&fsm.DeleteRun{Run: id}), nil)
			w.after(w.between(100, 4000), func() {
				if !w.faultsStopped {
					w.out.ReusedIDs++
					u.submit(id)
				}
			})
		}
	})
}

// checkSilence compares a leader's decision about a region with the messages between them.
func (w *world) checkSilence(l *leader, region string) {
	if quiet := w.now - w.contact[pair(l.name, region)]; quiet < graceMs-1000 {
		w.fail("region %s counts as silent in %s %d ms after its last message", region, l.name, quiet)
	}
	if tried := w.now - l.since; tried < graceMs {
		w.fail("region %s counts as silent in %s, whose leader has tried to reach it for %d ms", region, l.name, tried)
	}
}

// check compares what a command has changed with the rules.
func (r *region) check(c *fsm.Command, reply fsm.Reply, before *state.Snapshot) {
	if reply.Err != nil {
		return
	}
	after := r.snap()
	if b := c.GetRegionSilent(); b != nil && !b.Blocked {
		old, current := before.Run(sheaf.RunID(b.Run)), after.Run(sheaf.RunID(b.Run))
		if len(current.Spread.Silent) > len(old.Spread.Silent) {
			r.w.out.Silent++
		}
		if n := after.Node(sheaf.RegionNode(b.Region)); (n == nil && b.Session == 0 || n != nil && n.Session == b.Session) &&
			!current.Status.Terminal() && after.SilenceMatters(current, b.Region) && current.Stop == old.Stop {
			r.w.fail("the silence of region %s still matters for run %s: the leader would log it forever", b.Region, b.Run)
		}
	}
	for run := range after.Runs() {
		if run.Modified != after.Index() || run.Spread == nil || run.Partitions == nil {
			continue
		}
		old := before.Run(run.ID)
		for _, x := range run.Ranges(sheaf.PartitionSucceeded) {
			for i := x.First; i <= x.Last; i++ {
				row := run.Row(i)
				if n := after.NodeByNumber(row.Node); n != nil {
					if p := run.Spread.PartAt(i); p.Bound && p.Region != run.Spread.NodeRegion(n) {
						r.w.fail("partition %d of run %s has files of region %s and ran in %s",
							i, run.ID, p.Region, run.Spread.NodeRegion(n))
					}
				}
				if old != nil && old.Partitions != nil && old.Row(i).State == sheaf.PartitionSucceeded && old.Row(i).Output == row.Output {
					continue
				}
				if origin, ok := r.w.origins[row.Output]; !ok || origin != (output{run.Job.Meta["token"], i}) {
					r.w.fail("%s commits for partition %d of run %s (%s) the output of partition %d of %q",
						r.name, i, run.ID, run.Job.Meta["token"], origin.partition, origin.token)
				}
				if row.Fence%(1<<16) > 1 {
					r.w.out.Moved++
				}
			}
		}
	}
}

// final checks how the runs ended.
func (u *user) final() {
	for _, home := range u.w.liveRegions() {
		for r := range home.snap().Runs() {
			if r.Share != nil {
				continue
			}
			if r.Partitions == nil {
				if r.Stop != state.StopRegion {
					u.w.fail("run %s of region %s never had partitions, and is %s: %s", r.ID, home.name, r.Status, r.Error)
				}
				continue
			}
			u.w.out.Listed += int(r.Manifest.Partitions)
			for i, row := range r.Partitions.In(sheaf.PartitionSucceeded) {
				if n := home.snap().NodeByNumber(row.Node); n != nil && n.Remote != "" && !r.Lost.Contains(i) {
					if reason := u.w.find(n.Remote).checkOutput(r, i, row); reason != "" {
						u.w.fail("%s", reason)
					}
				}
			}
			c := r.Counts()
			c.Succeeded, c.Failed = c.Succeeded+countClashFailures(r), c.Failed-countClashFailures(r)
			if r.Generation > 1 { // a retry of lost outputs leaves cancelled partitions, which the job tolerates
				c.Succeeded += c.Cancelled
			}
			choice := r.Job.Multiregion.Unreachable
			complete := r.Status == sheaf.RunSucceeded && c.Succeeded == c.Total
			if complete || hasIDClash(r) || len(r.Spread.Removed) > 0 ||
				choice == sheaf.UnreachableSkip && r.Status == sheaf.RunSucceeded && c.Succeeded+c.Failed == c.Total ||
				choice == sheaf.UnreachableFail && r.Status == sheaf.RunFailed && r.Stop == state.StopRegion {
				continue
			}
			u.w.fail("run %s of region %s with unreachable %q is %s with %+v: %s", r.ID, home.name, choice, r.Status, c, r.Error)
		}
	}
}

// recover follows the advice forevery run. Unless a region is gone, that makes its result complete. A result is readable
// in any case.
func (u *user) recover() {
	w := u.w
	for _, which := range []fsm.RetryRun_Which{fsm.RetryRun_WHICH_FAILED, fsm.RetryRun_WHICH_LOST} {
		for _, home := range w.liveRegions() {
			for r := range home.snap().Runs() {
				home.leader.retry(r.ID, which)
			}
		}
		w.advance(100)
		w.finish()
	}
	for _, home := range w.liveRegions() {
		for r := range home.snap().Runs() {
			if r.Share != nil {
				continue
			}
			if c := r.Counts(); w.out.Destroyed == 0 && !hasIDClash(r) &&
				(r.Status != sheaf.RunSucceeded || c.Succeeded+countClashFailures(r) != c.Total) {
				w.fail("after a retry run %s of region %s is %s with %+v: %s", r.ID, home.name, r.Status, c, r.Error)
			}
			for _, x := range r.Committed(0, 0) {
				for i := x.First; i <= x.Last; i++ {
					if !home.readable(r, i, r.Row(i)) {
						w.fail("after a retry of lost outputs, partition %d of run %s of region %s cannot be read", i, r.ID, home.name)
					}
				}
			}
		}
	}
}

// hasIDClash reports whether a run has failed because all its regions have or had another run with its ID.
func hasIDClash(r *state.Run) bool { return r.Stop == state.StopPrepare && isClash(r.Error) }

func isClash(message string) bool {
	return strings.Contains(message, "another run") || strings.Contains(message, "was deleted")
}

// countClashFailures returns how many partitions have failed because the only region that has their files cannot run them: it has or had
// another run with that ID.
func countClashFailures(r *state.Run) int {
	n := 0
	for _, x := range r.Ranges(sheaf.PartitionFailed) {
		for i := x.First; i <= x.Last; i++ {
			if r.Spread.PartAt(i).Bound && r.Errors != nil && slices.ContainsFunc(r.Errors.Groups, func(g state.ErrorEntry) bool {
				return g.Group.Partitions.Contains(i) && isClash(g.Group.Message)
			}) {
				n++
			}
		}
	}
	return n
}
