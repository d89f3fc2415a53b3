package leader

import (
	"context"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/standing/periodic"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// standingAtOnce is how many starts the leader proposes together, so that the log writes them as one batch.
	standingAtOnce = 64
	// standingLookedAt is how long to wait at most before looking again: the wall clock may be corrected meanwhile.
	standingLookedAt = time.Minute
)

// keepStanding starts the runs of standing jobs when they are due.
func (t *Term) keepStanding(ctx context.Context) error {
	for {
		snap := t.Store.Snapshot()
		changed := snap.WatchStanding()
		var due <-chan time.Time
		if wait, some := t.startStanding(ctx, snap, time.UnixMilli(t.accessMs())); some {
			due = time.After(min(wait, standingLookedAt))
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-changed:
		case <-snap.Abandoned():
		case <-due:
		}
	}
}

// startStanding starts all standing jobs that are due, and returns how long it is until the next start, if there is one.
func (t *Term) startStanding(ctx context.Context, snap *state.Snapshot, now time.Time) (wait time.Duration, some bool) {
	if t.clockStops(ctx, snap) {
		return wrongClockChecked, true
	}
	pace := t.newStartPace()
	var starts errgroup.Group
	starts.SetLimit(standingAtOnce)
	defer func() { _ = starts.Wait() }()
	for x := range snap.Due() {
		if wait := time.UnixMilli(x.NextMs).Sub(now); wait > 0 {
			return wait, true
		}
		if ctx.Err() != nil {
			return 0, false
		}
		some = true
		pace.wait(ctx)
		starts.Go(func() error {
			if err := t.startOne(ctx, snap, x, now, pace); err != nil && ctx.Err() == nil {
				t.Logger.Warn("cannot start a standing job", "namespace", x.Namespace, "job", x.Name, "error", err)
			}
			return nil
		})
	}
	return retryPause, some // if some start failed or waits for an earlier run
}

func (t *Term) startOne(ctx context.Context, snap *state.Snapshot, x *state.Standing, now time.Time, pace *startPace) error {
	c, err := periodic.Due(snap, x, now)
	if c == nil || err != nil {
		return err
	}
	if len(c.JobJson) > 0 {
		c.Run, c.Home = string(sheaf.NewRunID(x.Name)), t.Home
		if t.Watch(x.Namespace, x.Name) != nil {
			if job, err := periodic.RunOf(x.Job(), now); err == nil {
				c.Data = t.DataOf(ctx, x, job)
			}
		}
	}
	reply, err := t.Apply(ctx, &fsm.Command{Body: &fsm.Command_StartStanding{StartStanding: c}})
	if err == nil && reply.Err == nil && c.Run != "" {
		pace.started(sheaf.RunID(c.Run))
	}
	if err == nil && reply.Err != nil && sheaf.ClassOf(reply.Err) != sheaf.Conflict { // it waits, or was changed meanwhile
		err = reply.Err
	}
	return err
}
