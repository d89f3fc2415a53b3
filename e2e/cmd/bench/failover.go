package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// failovers is how often the leader is killed. A single time depends on when its successor got its last heartbeat.
	failovers      = 10
	failoverLength = 5 * time.Second // minimum length of a run during which the leader is killed
	failoverTarget = 3000            // ms
)

// failover kills one leader after another, each during a run, and reports the median time until work resumes.
func (b *bench) failover(ctx context.Context) error {
	s, err := b.startSimCluster(ctx)
	if err != nil {
		return err
	}
	defer s.stop()
	var times []time.Duration
	kills := max(2, b.scaled(failovers))
	for range kills {
		elapsed, err := b.killLeader(ctx, s)
		if err != nil {
			return err
		}
		times = append(times, elapsed)
	}
	slices.Sort(times)
	b.add(Figure{
		Key: "failover", Name: "work resumes after the leader's SIGKILL", Value: milliseconds((times[(kills-1)/2] + times[kills/2]) / 2),
		Unit: "ms", Target: failoverTarget, AtMost: true,
		Detail: fmt.Sprintf(
			"median of %d, from %.0f to %.0f ms, until the next leader has committed partitions of the run; %d simulated clients",
			kills, milliseconds(times[0]), milliseconds(times[kills-1]), b.fleetSize()),
	})
	return nil
}

// killLeader kills the leader during a run, measures the time until its successor has committed more partitions, and
// starts the killed server again.
func (b *bench) killLeader(ctx context.Context, s *simCluster) (time.Duration, error) {
	job, err := s.job(ctx, b.fleetSize()*fleetSlots*int(failoverLength/fleetMeanDuration))
	if err != nil {
		return 0, err
	}
	run, _, err := s.servers[0].runUntil(ctx, job, 0, func(run sheaf.RunSummary) bool { return run.Partitions.Succeeded >= job.Count/5 })
	if err != nil {
		return 0, err
	}
	id := string(run.ID)
	leader, err := s.findLeader(ctx)
	if err != nil {
		return 0, err
	}
	survivor := s.servers[(leader+1)%len(s.servers)]
	killed := time.Now()
	s.servers[leader].Kill()
	before := s.cpuTime()
	elapsed, err := survivor.timeToResume(ctx, id, killed)
	if err != nil {
		return 0, err
	}
	b.logf("the leader was killed: work resumed after %.0f ms, and %.0f ms of CPU time",
		milliseconds(elapsed), milliseconds(s.cpuTime()-before))
	if err := s.checkNoLosses(ctx, survivor, id, job.Count); err != nil {
		return 0, err
	}
	s.servers[leader].api.Close()
	s.servers[leader], err = b.startConfig(ctx, s.servers[leader].conf)
	return elapsed, err
}

// timeToResume returns how long after the leader's end its successor had committed more of a run.
func (p *process) timeToResume(ctx context.Context, id string, killed time.Time) (time.Duration, error) {
	first := -1 // the count that the new leader starts with
	for {
		sum, _, err := p.api.Summary(ctx, id, api.Read{})
		switch {
		case ctx.Err() != nil:
			return 0, context.Cause(ctx)
		case err != nil: // there is no leader yet
		case sum.Status.Terminal():
			return 0, errors.New("the run is too short: it ended before the next leader committed anything")
		case first < 0:
			first = sum.Partitions.Succeeded
		case sum.Partitions.Succeeded > first:
			return time.Since(killed), nil
		}
	}
}

// checkNoLosses waits until a run ends, and checks that no partition was lost.
func (s *simCluster) checkNoLosses(ctx context.Context, p *process, id string, count int) error {
	run, err := p.watch(ctx, id, 1, 0, harness.Finished)
	if err == nil {
		err = checkComplete(run, count)
	}
	if err != nil {
		return err
	}
	var lost []sheaf.Partition
	if err := p.retry(ctx, func() (err error) {
		lost, _, err = p.api.Partitions(ctx, id, api.Read{Params: map[string][]string{"filter": {"losses > 0"}, "per_page": {"10"}}})
		return err
	}); err != nil {
		return fmt.Errorf("list lost partitions: %w", err)
	}
	if len(lost) > 0 {
		return fmt.Errorf("the failover lost an execution of partition %d; a surviving server's log:\n%s",
			lost[0].Index, p.Tail())
	}
	return nil
}
