package reuse

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/server/control"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// maxAdopted is how many partitions one command adopts. The state machine checks each of them, and the log's only writer waits for it.
const maxAdopted = 1 << 17

// Adopter is the leader's loop that compares newly split runs with earlier runs of their job, and has them adopt the outputs of
// identical partitions. Call Wake when a run waits for that.
type Adopter struct {
	control.Loop
	chunks Chunks
	nodes  func(context.Context, *state.Snapshot) Nodes
	probe  Prober
}

// Prober is [Nodes.Probe] for any job.
type Prober func(ctx context.Context, job *sheaf.Job, region string) (image string, programsMs int64, err error)

// NewAdopter returns the adopter of a term.
func NewAdopter(env control.Env, chunks Chunks, nodes func(context.Context, *state.Snapshot) Nodes, probe Prober) *Adopter {
	return &Adopter{control.NewLoop(env), chunks, nodes, probe}
}

// probeOnce returns the [Nodes.Probe] of a job, which asks each region once.
func (a *Adopter) probeOnce(ctx context.Context, job *sheaf.Job) func(string) (string, int64, error) {
	type result struct {
		image      string
		programsMs int64
		err        error
	}
	results := map[string]result{}
	return func(region string) (string, int64, error) {
		x, known := results[region]
		if !known {
			x.image, x.programsMs, x.err = a.probe(ctx, job, region)
			if results[region] = x; x.err != nil {
				a.Logger.Warn("cannot find out what a region would run; reusing none of its outputs", "job", job.Name, "region", region,
					"error", x.err)
			}
		}
		return x.image, x.programsMs, x.err
	}
}

// Run compares runs until ctx is done. Those over several regions wait for other regions, so each has a goroutine.
func (a *Adopter) Run(ctx context.Context) error {
	var background sync.WaitGroup
	defer background.Wait()
	var active sync.Map // has the IDs of those runs
	return a.Reconcile(ctx, "cannot reuse outputs of earlier runs", func(pass context.Context) (_ time.Duration, err error) {
		for r := range a.Snapshot().LiveRuns() {
			switch {
			case !r.Reuse.Pending || r.Stopping() || pass.Err() != nil:
			case r.Spread == nil:
				err = errors.Join(err, a.adoptOrPause(pass, r))
			default:
				if _, isActive := active.LoadOrStore(r.ID, true); isActive {
					continue
				}
				background.Go(func() {
					if err := a.adoptOrPause(ctx, r); err != nil && ctx.Err() == nil {
						a.Logger.Warn("cannot reuse outputs of earlier runs", "error", err)
					}
					active.Delete(r.ID)
					a.Wake() // it may have failed, or have been split again
				})
			}
		}
		return 0, err
	})
}

func (a *Adopter) adoptOrPause(ctx context.Context, r *state.Run) error {
	if err := a.adopt(ctx, r); err != nil {
		return errors.Join(fmt.Errorf("run %s: %w", r.ID, err), wait.Sleep(ctx, control.RetryDelay))
	}
	return nil
}

// adopt compares one run with earlier ones. Partitions that cannot be compared are executed. A returned error is the log's.
func (a *Adopter) adopt(ctx context.Context, r *state.Run) error {
	batch := &adoptionBatch{Env: a.Env, run: r}
	var logErr error
	snap := a.Snapshot()
	nodes := a.nodes(ctx, snap)
	nodes.Probe = a.probeOnce(ctx, r.Job)
	err := Compare(ctx, a.chunks, snap, nodes, r, func(matches []Match) error {
		for _, m := range matches {
			if logErr = batch.add(ctx, m); logErr != nil {
				return logErr
			}
		}
		return nil
	})
	if fatal := cmp.Or(logErr, ctx.Err()); fatal != nil {
		return fatal
	}
	if err != nil {
		a.Logger.Warn("cannot compare a run with earlier ones; executing the rest of it", "run", r.ID, "error", err)
	}
	if err := batch.flush(ctx, true); err != nil {
		return err
	}
	a.Logger.Info("run compared with earlier ones", "run", r.ID, "partitions", r.Manifest.Partitions, "reused", batch.adopted)
	return nil
}

// adoptionBatch collects the matches of a run into commands.
type adoptionBatch struct {
	control.Env
	run        *state.Run
	sources    []*fsm.AdoptOutputs_Source
	ranges     int
	partitions uint32
	adopted    int // by all commands so far
}

func (b *adoptionBatch) add(ctx context.Context, m Match) error {
	for m.Count > 0 {
		n := min(m.Count, maxAdopted-b.partitions)
		i := slices.IndexFunc(b.sources, func(s *fsm.AdoptOutputs_Source) bool { return s.Run == string(m.Source.ID) })
		if i < 0 {
			i = len(b.sources)
			b.sources = append(b.sources, &fsm.AdoptOutputs_Source{Run: string(m.Source.ID)})
		}
		s := b.sources[i]
		s.First, s.Count, s.MadeAs = append(s.First, m.First), append(s.Count, n), append(s.MadeAs, m.SourceFirst)
		b.ranges++
		b.partitions += n
		m.First, m.SourceFirst, m.Count = m.First+n, m.SourceFirst+n, m.Count-n
		if b.ranges >= control.MaxRanges || b.partitions >= maxAdopted {
			if err := b.flush(ctx, false); err != nil {
				return err
			}
		}
	}
	return nil
}

func (b *adoptionBatch) flush(ctx context.Context, done bool) error {
	reply, err := b.Propose(ctx,
		&fsm.AdoptOutputs{Run: string(b.run.ID), SplitAttempt: b.run.Manifest.Attempt, Sources: b.sources, Done: done})
	b.sources, b.ranges, b.partitions = nil, 0, 0
	b.adopted += reply.Adopted
	return control.IgnoreStale(err) // deleted or split again meanwhile
}
