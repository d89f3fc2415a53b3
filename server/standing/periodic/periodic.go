// Package periodic decides which starts of standing jobs are due. It is pure: the leader passes the time and carries out the
// decisions, and the log makes sure that each start happens once.
package periodic

import (
	"encoding/json"
	"fmt"
	"time"

	"github.com/sheaf-run/agent/internal/cron"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// lateThreshold is how late a start may be and still count as on time: an election takes seconds.
	lateThreshold = time.Minute
	// maxCatchUp is how many missed starts are caught up at most.
	maxCatchUp = 100
)

// Next returns the first start of a job on schedule after t.
func Next(job *sheaf.Job, t time.Time) (time.Time, error) {
	s, err := cron.Parse(job.Periodic.Cron, job.Periodic.TimeZone)
	if err != nil {
		return time.Time{}, err
	}
	next := s.Next(t)
	if next.IsZero() {
		return next, sheaf.Invalid.Errorf("cron %q has no start in the next 40 years", job.Periodic.Cron).WithField("periodic.cron").
			WithHint("correct the day or the month")
	}
	return next, nil
}

// Due returns the command for the next start of x, which is due at now. If it has a job, the caller adds the ID of the run. A
// late start waits for earlier runs: there is no command until they have ended. jobForRun is like [JobForRun].
func Due(
	snap *state.Snapshot, x *state.Standing, now time.Time, jobForRun func(*sheaf.Job, time.Time) (*sheaf.Job, error),
) (*fsm.StartStanding, error) {
	job := x.Job()
	s, err := cron.Parse(job.Periodic.Cron, job.Periodic.TimeZone)
	if err != nil {
		return nil, err
	}
	due := time.UnixMilli(x.NextMs)
	c := &fsm.StartStanding{Namespace: x.Namespace, Name: x.Name, Version: x.Version, DueMs: x.NextMs}
	start := due
	if now.Sub(due) > lateThreshold {
		start = catchUp(job.Periodic.CatchUp, s, due, now, c)
	}
	if c.LateMs > 0 && snap.HasLiveRun(x) {
		return nil, nil
	}
	after := start
	if start.IsZero() {
		after = now
	}
	if next := s.Next(after); !next.IsZero() {
		c.NextMs = next.UnixMilli()
	}
	if start.IsZero() {
		return c, nil
	}
	run, err := jobForRun(job, start)
	if err != nil { // the job was checked with other values when it was submitted
		if c.Skip != "" {
			c.Skip += "; "
		}
		c.Skip, c.Failed = c.Skip+err.Error(), true
		return c, nil
	}
	c.JobJson, err = json.Marshal(run)
	return c, err
}

// Missed returns the newest scheduled times that a command skips. It returns none if the job says which starts it wants made up for.
func Missed(job *sheaf.Job, c *fsm.StartStanding) (times []time.Time) {
	s, err := cron.Parse(job.Periodic.Cron, job.Periodic.TimeZone)
	if err != nil || job.Periodic.CatchUp != "" {
		return nil
	}
	for t := time.UnixMilli(c.DueMs); !t.IsZero() && t.UnixMilli() < c.LateMs; t = s.Next(t) {
		times = append(times[max(0, len(times)-maxCatchUp+1):], t)
	}
	return times
}

// catchUp returns the missed start that a run catches up; the zero time if none does. It records skipped starts in c.
func catchUp(rule string, s *cron.Schedule, due, now time.Time, c *fsm.StartStanding) time.Time {
	keep := 1
	switch rule {
	case sheaf.CatchUpNone:
		keep = 0
	case sheaf.CatchUpAll:
		keep = maxCatchUp
	}
	missed, latest := 0, []time.Time{} // the latest keep starts
	for t := due; !t.After(now) && !t.IsZero(); t = s.Next(t) {
		missed++
		latest = append(latest, t)
		if len(latest) > keep {
			latest = latest[1:]
		}
	}
	if skipped := missed - len(latest); skipped > 0 {
		c.Skip = fmt.Sprintf("%d missed while no leader could make them", skipped)
		if skipped == 1 {
			c.Skip = "missed while no leader could make it"
		}
	}
	if len(latest) == 0 {
		return time.Time{}
	}
	c.LateMs = latest[0].UnixMilli()
	return latest[0]
}
