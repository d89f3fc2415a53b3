package standing

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/standing/chain"
	"github.com/sheaf-run/agent/server/standing/periodic"
	"github.com/sheaf-run/agent/server/standing/trigger"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// poll is one check of a job with a trigger.
type poll struct {
	*Poller
	j    *polledJob
	snap *state.Snapshot
	x    *state.Standing
	spec *sheaf.Job
	plan chain.Plan
	// alarms are the times at which the job is due again, besides its regular polls.
	alarms []time.Time
}

// poll starts a run of a standing job if its inputs have changed.
func (p *Poller) poll(ctx context.Context, j *polledJob) {
	snap := p.Snapshot()
	x := snap.Standing(j.key.namespace, j.key.name)
	if x == nil { // deleted with its namespace
		p.JobChanged(j.key.namespace, j.key.name)
		return
	}
	q := &poll{Poller: p, j: j, snap: snap, x: x, spec: x.Job()}
	p.mu.Lock()
	wasStalled, isSuspended := j.IsStalled(), x.Paused || q.spec.Trigger == nil
	if isSuspended {
		j.Suspend()
		p.setRequest(j, chain.Request{})
	}
	p.mu.Unlock()
	if isSuspended {
		return
	}
	c := q.decide(ctx)
	if c != nil && ctx.Err() == nil {
		q.propose(ctx, c)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, t := range q.alarms {
		j.Wake(t)
	}
	if c != nil || j.IsStalled() != wasStalled {
		p.wakeWatchers(j.key)
	}
}

// propose logs a decision.
func (q *poll) propose(ctx context.Context, c *fsm.StartStanding) {
	c.Namespace, c.Name, c.Version, c.Changed = q.x.Namespace, q.x.Name, q.x.Version, true
	if q.snap.Level() >= level.Chains {
		c.Latest, c.StillBlocked = string(q.x.Run), q.plan.Blocked || q.plan.Drop != nil
	}
	reply, err := q.Propose(ctx, c)
	q.mu.Lock()
	defer q.mu.Unlock()
	snap, j := q.Snapshot(), q.j
	updated := snap.Standing(c.Namespace, c.Name)
	switch {
	case ctx.Err() != nil || updated == nil:
	case sheaf.ClassOf(reply.Err) == sheaf.Conflict: // another start came first, perhaps on other data
		j.Started()
		j.repoll = true
	case err != nil:
		q.Logger.Warn("cannot start a standing job whose data changed", "namespace", c.Namespace, "job", c.Name, "error", err)
		j.Failed(err.Error(), time.Now())
	case c.Run != "" && snap.Run(sheaf.RunID(c.Run)) == nil && len(updated.Skipped) > 0:
		j.Failed(updated.Skipped[len(updated.Skipped)-1].Reason, time.Now())
	case c.Run != "" || len(c.Reads) > 0:
		j.Started()
		j.repoll = j.repoll || snap.HasUnread(updated) || len(c.Reads) > 0 || j.request != nil || len(q.watchers[j.key]) > 0
	}
}

// decide returns the command that starts a run or records why there is none, or nil if there is nothing to log.
func (q *poll) decide(ctx context.Context) *fsm.StartStanding {
	q.plan = q.chainEnv(q.snap, q.j.key).Next(q.x, q.spec, q.lastRequest(q.x))
	if drop := q.plan.Drop; drop != nil {
		return &fsm.StartStanding{Reads: []string{string(drop.Run)}, Skip: drop.Reason, Failed: drop.Failed && q.notifiesSkips()}
	}
	if q.adoptPlan() { // the job stays due, for its other inputs
		return &fsm.StartStanding{Skip: q.plan.Waits, Failed: true}
	}
	if !q.plan.Ready {
		return q.notReady("")
	}
	job, err := q.jobOn(ctx, q.plan.Reads)
	if err != nil {
		return q.startFailed(ctx, err)
	}
	result, err := q.survey(ctx, q.spec.Trigger, job, q.j)
	switch {
	case err != nil:
		return q.surveyFailed(ctx, err)
	case result.empty && slices.ContainsFunc(q.plan.Reads, q.isUnread):
		if _, skipped := q.jobBehind(ctx); skipped != nil {
			return &fsm.StartStanding{Reads: skipped, Skip: "no file matches the split"}
		}
		return q.notReady(result.notReady)
	case result.notReady != "":
		return q.notReady(result.notReady)
	}
	return q.observe(job, result)
}

// adoptPlan publishes the plan to other jobs and to users. It reports whether the log must record that the job is blocked.
func (q *poll) adoptPlan() (record bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	now, plan := time.Now(), &q.plan
	q.setRequest(q.j, plan.Request)
	q.j.repeats = plan.Cause != ""
	if plan.Recheck > 0 {
		q.alarms = append(q.alarms, now.Add(plan.Recheck))
	}
	due := q.j.updated.Add(trigger.InitialDelay)
	if plan.Cause == sheaf.CauseCorrection && (now.Before(due) || q.j.Version != q.x.Version) { // a start with -now comes first
		plan.Cause, q.alarms = "", append(q.alarms, due)
	}
	switch recordAt := q.j.SetWait(plan.Waits, plan.Blocked, now); {
	case !plan.Blocked || q.snap.Level() < level.Recovery:
		return false
	case now.Before(recordAt):
		q.alarms = append(q.alarms, recordAt)
		return false
	}
	return !q.x.Unreadable || q.snap.Level() >= level.Chains && q.x.BlockedBy != fsm.StoredReason(plan.Waits)
}

// jobOn returns the job of a run on some results.
func (q *poll) jobOn(ctx context.Context, reads []*state.Run) (*sheaf.Job, error) {
	start := q.skew.Now(ctx)
	if r := q.snap.Run(q.plan.Replaces); r != nil && r.Job.ScheduledAt != nil && q.plan.Cause != "" {
		start = *r.Job.ScheduledAt
	}
	job, err := pin(q.snap, q.spec, reads)
	if err != nil {
		return nil, err
	}
	return periodic.JobForRun(job, start)
}

// observe decides whether the data that a survey has found start a run of job.
func (q *poll) observe(job *sheaf.Job, result surveyResult) *fsm.StartStanding {
	busy := q.Snapshot().HasLiveRun(q.x)
	q.mu.Lock()
	defer q.mu.Unlock()
	changed := q.j.Observe(q.x, result.digests, busy, time.Now())
	switch repeats := q.plan.Cause != ""; {
	case changed, repeats && !busy && !q.j.Pending():
		jobJSON, err := json.Marshal(job)
		if err != nil {
			q.j.Failed(fmt.Sprint("encode the job: ", err), time.Now())
			return nil
		}
		c := &fsm.StartStanding{Run: string(sheaf.NewRunID(q.x.Name)), Home: q.home, JobJson: jobJSON, Data: result.encode()}
		if repeats && (!changed || q.plan.Replaces != q.x.Run) {
			c.Cause, c.Replaces = q.plan.Cause, string(q.plan.Replaces)
		}
		return c
	case q.j.Pending():
		return nil
	case !repeats && q.plan.IsNew && q.snap.Level() >= level.Recovery: // they have the same files as the results before them
		return &fsm.StartStanding{Reads: q.readIDs()}
	}
	return q.unblock()
}

// notReady records that there is nothing to start on.
func (q *poll) notReady(reason string) *fsm.StartStanding {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.j.NotReady(reason, time.Now())
	return q.unblock()
}

// unblock returns the command that records that the job is no longer blocked, or nil.
func (q *poll) unblock() *fsm.StartStanding {
	if q.x.Unreadable && !q.plan.Blocked {
		return &fsm.StartStanding{}
	}
	return nil
}

// startFailed returns the command after the planned results have given no valid job, or nil. Waiting would not change their values.
func (q *poll) startFailed(ctx context.Context, err error) *fsm.StartStanding {
	if _, skipped := q.jobBehind(ctx); skipped != nil {
		return &fsm.StartStanding{Reads: skipped, Skip: err.Error(), Failed: q.notifiesSkips()}
	}
	return q.fail(err)
}

// surveyFailed returns the command after a failed survey, or nil.
func (q *poll) surveyFailed(ctx context.Context, err error) *fsm.StartStanding {
	q.mu.Lock()
	failing := q.j.Failing(time.Now())
	q.mu.Unlock()
	if !failing {
		return q.fail(err)
	}
	if later, skipped := q.jobBehind(ctx); skipped != nil {
		if _, laterErr := q.survey(ctx, q.spec.Trigger, later, q.j); laterErr == nil {
			return &fsm.StartStanding{Reads: skipped, Skip: err.Error(), Failed: q.notifiesSkips()}
		}
	}
	return q.fail(err)
}

// fail records a failed poll. It returns a command if the log must record it too.
func (q *poll) fail(err error) *fsm.StartStanding {
	q.Logger.Debug("cannot poll the inputs of a standing job", "namespace", q.x.Namespace, "job", q.x.Name, "error", err)
	q.mu.Lock()
	defer q.mu.Unlock()
	q.j.node = ""
	if !q.j.Failed(err.Error(), time.Now()) {
		return nil
	}
	return &fsm.StartStanding{Skip: err.Error(), Failed: q.snap.Level() >= level.Recovery}
}

// jobBehind returns the job of a run on results that wait behind the planned ones, and the results to skip for it; nil if there are none.
// A result that is empty, invalid or unreadable must not hold up later ones.
func (q *poll) jobBehind(ctx context.Context) (job *sheaf.Job, skipped []string) {
	if q.plan.Cause != "" {
		return nil, nil
	}
	for reads := range q.chainEnv(q.snap, q.j.key).Behind(q.x, q.spec, q.plan.Reads) {
		job, err := q.jobOn(ctx, reads)
		if err != nil {
			continue
		}
		for _, r := range q.plan.Reads {
			if !slices.Contains(reads, r) && (q.isUnread(r) || !q.plan.IsNew) {
				skipped = append(skipped, string(r.ID))
			}
		}
		return job, skipped
	}
	return nil, nil
}

// notifiesSkips reports whether skipping a result can notify a failure. A blocked job has done so already.
func (q *poll) notifiesSkips() bool { return !q.x.Unreadable && q.snap.Level() >= level.Chains }

func (q *poll) isUnread(r *state.Run) bool { return slices.Contains(q.x.Unread, r.ID) }

func (q *poll) readIDs() (ids []string) {
	for _, r := range q.plan.Reads {
		ids = append(ids, string(r.ID))
	}
	return ids
}
