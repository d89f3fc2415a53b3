package cluster

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/sheaf"
)

// beforeMinute is how long before a full minute the servers' clocks are set, so that no test waits for one.
const beforeMinute = 4 * time.Second

// firstJump is how far all clocks jump before the jobs are submitted: too far for a wait to hide a leader that ignores it.
const firstJump = 5 * time.Minute

// standingJobs: twenty jobs are due every minute, and around that moment their leader dies. Each starts exactly one run for each minute,
// by clocks that jump ahead together. A leader whose clock alone is an hour ahead starts none of them before their time.
func standingJobs(c *cluster, t *testing.T) {
	l := &schedules{cluster: c, jobs: 20, ahead: firstJump, due: map[sheaf.RunID]time.Time{}}
	l.advance()
	first := l.now().Truncate(time.Minute).Add(time.Minute)
	l.submit(50)
	for i := range harness.Scale(2, 20) {
		if i > 0 {
			l.advance()
		}
		due := l.now().Truncate(time.Minute).Add(time.Minute)
		leader := c.Leader()
		time.Sleep(due.Sub(l.now()) + time.Duration(rand.IntN(1000)-200)*time.Millisecond)
		leader.Crash()
		l.waitStarted(first, due)
		leader.Start()
		leader.SetClock(l.ahead)
	}

	l.advance()
	leader := c.Leader()
	due := l.now().Truncate(time.Minute).Add(time.Minute)
	leader.SetClock(l.ahead + time.Hour)
	l.submit(60) // computes the next starts by the median of the clocks
	harness.WaitFor(t, "a job reports why it is delayed", func() bool {
		x, err := harness.Probe(func(ctx context.Context) (sheaf.Standing, error) { return leader.API.Standing(ctx, "", l.name(0)) })
		return err == nil && strings.Contains(x.Delayed, "the leader's clock is 1h0m0s ahead of the servers' median")
	})
	time.Sleep(due.Sub(l.now()) + time.Second)
	if n := len(l.runsByTime()[due.UTC()]); n > 0 && harness.LeaderAmong(c.Servers...) == leader {
		t.Errorf("got %d jobs started by a leader whose clock is an hour ahead, want 0", n)
	}
	leader.SetClock(l.ahead)
	l.waitStarted(first, due)
	l.cleanUp()
}

// schedules are standing jobs that start every minute, by clocks that the test sets ahead.
type schedules struct {
	*cluster
	jobs  int
	ahead time.Duration // of the servers' clocks
	due   map[sheaf.RunID]time.Time
}

func (l *schedules) name(i int) string { return fmt.Sprintf("minutely-%d", i) }

func (l *schedules) now() time.Time { return time.Now().Add(l.ahead) }

// advance sets the servers' clocks so that a full minute comes soon.
func (l *schedules) advance() {
	l.ahead += (2*time.Minute - beforeMinute - l.now().Sub(l.now().Truncate(time.Minute))) % time.Minute
	for _, s := range l.Servers {
		s.SetClock(l.ahead)
	}
}

// submit has the cluster keep the jobs, or changes their priority.
func (l *schedules) submit(priority int) {
	l.T.Helper()
	for i := range l.jobs {
		job := l.noopJob
		job.Name, job.Priority, job.Periodic = l.name(i), priority, &sheaf.Periodic{Cron: "* * * * *", CatchUp: sheaf.CatchUpAll}
		harness.Query(l.Cluster, "put "+job.Name, func(ctx context.Context, a *harness.Agent) (sheaf.Standing, error) {
			return a.API.PutStanding(ctx, job)
		})
	}
}

// runsByTime returns the jobs with a run for each scheduled time, with the number of their runs.
func (l *schedules) runsByTime() map[time.Time]map[string]int {
	all := map[time.Time]map[string]int{}
	for _, r := range l.Runs() {
		if !strings.HasPrefix(r.Name, "minutely-") {
			continue
		}
		minute, known := l.due[r.ID]
		if !known {
			minute = l.scheduledTime(r.ID)
			l.due[r.ID] = minute
		}
		if all[minute] == nil {
			all[minute] = map[string]int{}
		}
		all[minute][r.Name]++
	}
	return all
}

// scheduledTime returns the time for which a run was started.
func (l *schedules) scheduledTime(id sheaf.RunID) time.Time {
	l.T.Helper()
	run := harness.Query(l.Cluster, "read run "+string(id), func(ctx context.Context, a *harness.Agent) (api.Run, error) {
		run, _, err := a.API.Run(ctx, string(id), api.Read{})
		return run, err
	})
	minute, err := time.Parse(time.RFC3339, run.Job.Task.Env["SHEAF_SCHEDULED_AT"])
	if err != nil {
		l.T.Fatal(err)
	}
	return minute
}

// standing returns the jobs as the servers see them.
func (l *schedules) standing() []sheaf.Standing {
	l.T.Helper()
	return harness.QueryAll(l.Cluster, "list the standing jobs",
		func(ctx context.Context, c *api.Client, r api.Read) ([]sheaf.Standing, api.Meta, error) {
			return c.AllStanding(ctx, "", r)
		})
}

// cleanUp deletes the jobs, and corrects the clocks.
func (l *schedules) cleanUp() {
	l.T.Helper()
	for i := range l.jobs {
		harness.Query(l.Cluster, "delete "+l.name(i), func(ctx context.Context, a *harness.Agent) (struct{}, error) {
			err := a.API.DeleteStanding(ctx, "", l.name(i))
			if sheaf.ClassOf(err) == sheaf.NotFound {
				err = nil // by a request whose response was lost
			}
			return struct{}{}, err
		})
	}
	for _, s := range l.Servers {
		s.SetClock(0)
	}
}

// waitStarted waits until each job has a run for the minute due, and fails the test unless it has one for each minute since the
// first, and no others.
func (l *schedules) waitStarted(first, due time.Time) {
	l.T.Helper()
	harness.WaitFor(l.T, fmt.Sprintf("all jobs have started for %s", due.Format(time.TimeOnly)), func() bool {
		n := 0
		for _, x := range l.standing() {
			if x.Next != nil && x.Next.After(due) {
				n++
			}
		}
		return n == l.jobs
	})
	byTime := l.runsByTime()
	for minute := first; !minute.After(due); minute = minute.Add(time.Minute) {
		for i := range l.jobs {
			if n := byTime[minute.UTC()][l.name(i)]; n != 1 {
				l.T.Errorf("%s: got %d runs for %s, want 1", l.name(i), n, minute.Format(time.TimeOnly))
			}
		}
	}
	for minute := range byTime {
		if minute.Before(first) || minute.After(l.now()) {
			l.T.Errorf("got runs of %d jobs for %s at %s, want none", len(byTime[minute]), minute, l.now())
		}
	}
}
