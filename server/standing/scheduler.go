// Package standing starts the runs of standing jobs while this server leads. A Scheduler starts them on schedule, and a Poller when
// their inputs change. Packages periodic, trigger and chain make the decisions; the log ensures that each start happens once.
package standing

import (
	"context"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sheaf-run/agent/server/clock"
	"github.com/sheaf-run/agent/server/control"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/scheduler"
	"github.com/sheaf-run/agent/server/standing/periodic"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// maxConcurrentStarts is how many starts are proposed together, so that the log writes them as one batch.
	maxConcurrentStarts = 64
	// maxCheckInterval bounds the wait for the next start: the wall clock may be corrected meanwhile.
	maxCheckInterval = time.Minute
)

// Scheduler starts the runs of jobs with a schedule.
type Scheduler struct {
	control.Env

	skew       *clock.SkewDetector // suspends all starts while this server's clock disagrees with the others
	poller     *Poller
	hasRunning func(sheaf.RunID) bool
}

// NewScheduler returns the scheduler of a term. hasRunning reports whether a client is known to execute a run.
func NewScheduler(env control.Env, skew *clock.SkewDetector, poller *Poller, hasRunning func(sheaf.RunID) bool) *Scheduler {
	return &Scheduler{env, skew, poller, hasRunning}
}

// Run starts runs when they are due, until ctx is done.
func (s *Scheduler) Run(ctx context.Context) error {
	for {
		snap := s.Snapshot()
		changed := snap.WatchStanding()
		if err := control.Await(ctx, min(s.startDue(ctx, snap), maxCheckInterval), changed, snap.Abandoned()); err != nil {
			return err
		}
	}
}

// startDue starts all jobs that are due, and returns the time until the next check; 0 if no job has a schedule.
func (s *Scheduler) startDue(ctx context.Context, snap *state.Snapshot) (next time.Duration) {
	var now time.Time
	limiter := &startLimiter{snapshot: s.Snapshot, hasRunning: s.hasRunning}
	var starts errgroup.Group
	starts.SetLimit(maxConcurrentStarts)
	defer func() { _ = starts.Wait() }()
	for x := range snap.Due() {
		if now.IsZero() {
			if s.skew.Check(ctx) != 0 {
				return clock.SkewRecheck
			}
			now = time.Now()
		}
		if delay := time.UnixMilli(x.NextMs).Sub(now); delay > 0 || ctx.Err() != nil {
			return scheduler.Sooner(next, delay)
		}
		next = control.RetryDelay // the start may fail, or wait for an earlier run
		limiter.wait(ctx)
		starts.Go(func() error {
			if err := s.start(ctx, snap, x, now, limiter); err != nil && ctx.Err() == nil {
				s.Logger.Warn("cannot start a standing job", "namespace", x.Namespace, "job", x.Name, "error", err)
			}
			return nil
		})
	}
	return next
}

func (s *Scheduler) start(ctx context.Context, snap *state.Snapshot, x *state.Standing, now time.Time, limiter *startLimiter) error {
	var job *sheaf.Job
	var slice *fsm.SliceRecord
	c, err := periodic.Due(snap, x, now, func(_ *sheaf.Job, start time.Time) (_ *sheaf.Job, err error) {
		job, slice, err = s.poller.Prepare(x, Start{Time: start})
		return job, err
	})
	if c == nil || err != nil {
		return err
	}
	if len(c.JobJson) > 0 {
		c.Run, c.Home = string(sheaf.NewRunID(x.Name)), s.poller.home
		c.Slice, c.Data = slice, s.poller.InputDigests(ctx, x, job)
	}
	c.Missed = s.missedSlices(snap, x, c)
	c.StillBlocked = s.poller.StaysBlocked(x)
	reply, err := s.Propose(ctx, c)
	if err == nil && c.Run != "" {
		limiter.add(sheaf.RunID(c.Run))
	}
	if sheaf.ClassOf(reply.Err) == sheaf.Conflict {
		return nil // the start waits, or the job was changed meanwhile
	}
	return err
}

// missedSlices returns the slices of the starts that a command skips. A follower gets its slices from the jobs above, and misses none.
func (s *Scheduler) missedSlices(snap *state.Snapshot, x *state.Standing, c *fsm.StartStanding) (missed []*fsm.MissedSlice) {
	if len(x.Job().Follows()) > 0 {
		return nil
	}
	for _, due := range periodic.Missed(x.Job(), c) {
		job, err := periodic.JobForRun(x.Job(), due, s.poller.regionName())
		if err != nil {
			continue // that start would have failed
		}
		if slice := snap.SliceReader(x.Namespace).Derive(&state.Run{Job: job}); slice.HasValues() {
			missed = append(missed, &fsm.MissedSlice{Slice: fsm.NewSliceRecord(slice.Values, nil), DueMs: due.UnixMilli()})
		}
	}
	return missed
}
