package regions

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/sheaf"
)

// standingOverRegions: a schedule starts one run in its region, not one in each. That run uses the clients of all regions.
func standingOverRegions(f *federation, t *testing.T) {
	const beforeMinute = 4 * time.Second // so that the test does not wait for the next one
	server := f.eu.Servers[0]
	now := time.Now()
	ahead := (2*time.Minute - beforeMinute - now.Sub(now.Truncate(time.Minute))) % time.Minute
	server.SetClock(ahead)
	due := now.Add(ahead).Truncate(time.Minute).Add(time.Minute)
	job := f.eu.Parse(`
job "spread" {
  periodic {
    cron = "* * * * *"
  }
  multiregion {
    region "us" {
      count = 2
    }
    region "eu" {
      count = 2
    }
    region "ap" {
      count = 2
    }
  }
  task "noop" {
    driver = "mock"
  }
}`)
	// Through another region, as from a laptop that is configured for it.
	remote := connect(f.us.Clients[0], "eu", f.rootToken)
	if _, err := harness.Call(func(ctx context.Context) (sheaf.Standing, error) { return remote.PutStanding(ctx, job) }); err != nil {
		t.Fatal(err)
	}
	var run sheaf.RunStub
	harness.WaitFor(t, "the run of "+due.Format(time.TimeOnly)+" has succeeded", func() bool {
		x, err := harness.Probe(func(ctx context.Context) (sheaf.Standing, error) { return remote.Standing(ctx, "", "spread") })
		if err != nil || x.Run == nil {
			return false
		}
		run = *x.Run
		return run.Status == sheaf.RunSucceeded
	})
	if run.Partitions.Succeeded != 6 {
		t.Errorf("got %+v, want 6 succeeded partitions", run)
	}
	for _, r := range f.regions() {
		c := r.Clients[0].API
		jobs, err := harness.Call(func(ctx context.Context) ([]sheaf.Standing, error) {
			jobs, _, err := c.AllStanding(ctx, "", api.Read{Params: map[string][]string{"filter": {`name == "spread"`}}})
			return jobs, err
		})
		if want := map[bool]int{true: 1}[r == f.eu]; err != nil || len(jobs) != want {
			t.Errorf("region %s: got standing jobs %+v (%v), want %d", r.name, jobs, err, want)
		}
		runs, err := harness.Call(func(ctx context.Context) ([]sheaf.RunStub, error) {
			runs, _, err := c.Runs(ctx,
				api.Read{Params: map[string][]string{"filter": {fmt.Sprintf(`name == "spread" && id != %q`, run.ID)}}})
			return runs, err
		})
		if err != nil || len(runs) > 0 {
			t.Errorf("region %s: got other runs %+v (%v), want none", r.name, runs, err)
		}
	}
	if _, err := harness.Call(func(ctx context.Context) (struct{}, error) {
		return struct{}{}, remote.DeleteStanding(ctx, "", "spread")
	}); err != nil {
		t.Error(err)
	}
	server.SetClock(0)
}
