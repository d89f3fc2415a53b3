package executor

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/sheaf-run/agent/client/diskgc"
	"github.com/sheaf-run/agent/client/execution"
	"github.com/sheaf-run/agent/client/executor/loop"
	"github.com/sheaf-run/agent/client/executor/uplink"
	"github.com/sheaf-run/agent/client/results"
	"github.com/sheaf-run/agent/client/sandbox"
	"github.com/sheaf-run/agent/client/stored"
	"github.com/sheaf-run/agent/client/upstream"
	"github.com/sheaf-run/agent/data/cache"
	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/data/stage"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// stager creates the directories of executions, with their inputs.
type stager struct {
	cfg      *Config
	loop     *loop.Loop
	link     *uplink.Link
	workers  *workerPool
	builtins *builtins
}

// request describes the directories of a partition. full is its shard, or nil without a split.
func (s *stager) request(r *execution.Run, partition, attempt uint32, full *sheaf.Shard) sandbox.Request {
	d := runState(r)
	in, job := d.ensureInputs(), d.job
	req := sandbox.Request{
		Run: r.BaseID(), Partition: partition, Attempt: attempt, Store: d.store,
		Outputs: job.Outputs, Whole: true, Stager: in.stager, Reusable: !d.reduce, User: d.user,
		ShellDir: sandbox.NeedsShellDir(job), NamedDirs: d.task.NamedDirs(job, d.driver != nil && !d.driver.HostPaths),
	}
	req.BindFrom = d.bindFrom(attempt)
	req.Shard, req.Broadcasts = in.whole.CutBroadcasts(job)
	var own sheaf.Shard
	if full != nil {
		own, req.Broadcasts = full.CutBroadcasts(job)
		isRows := job.Split.Columns() != nil && job.Split.Listed == nil
		if job.HasSamples() {
			req.Shard, req.Whole = upstream.Shard(job, own), false
		} else if job.Split != nil && !isRows || job.Reuse { // other rows and counts read all inputs as they are
			req.Shard, req.Whole = own, false
			if isRows && job.Split.Batched() {
				req.Shard.Data = own.Data[:1] // the other rows have no files
			}
		}
	}
	if job.Task.Workspace != nil {
		id := sheaf.NewExecutionID(req.Run, int(partition), attempt)
		req.Workspace = d.task.Workspace(partition, attempt, string(id), &own)
	}
	if len(job.Inputs) > 0 && !d.reduce {
		req.Open = func(ctx context.Context) ([]stage.Input, error) {
			list, err := in.open(job, s.cfg.Sources)
			if err != nil || !job.IsDownstream() {
				return list, err
			}
			return upstream.Open(ctx, job, &own, list, s.cfg.Sources.For(job.Namespace))
		}
	}
	return req
}

// stage creates the directories of x off the loop.
func (s *stager) stage(x *execution.Execution) {
	if x.Prefetch != nil {
		if early, ok := x.Prefetch.Data.(*earlyStaging); ok {
			s.useEarlyStaging(x, early)
			return
		}
	}
	job := runState(x.Run).job
	req := s.request(x.Run, x.Partition, x.Attempt, x.Shard)
	if x.Worker != nil {
		req.Owner = s.workers.slot(x).space.Dir
	}
	if x.Kind == wire.Kind_KIND_REDUCE {
		m := s.builtins.newMerge(x)
		req.Gather = func(ctx context.Context, dir string) (*stage.Tree, error) {
			return gatherOutputs(ctx, m, job.Inputs, dir, req.BindFrom)
		}
	}
	ctx, cancel := context.WithCancel(cache.WithProgress(s.loop.Context(), runState(x.Run).downloads))
	ensureTask(x).unstage = cancel
	if x.Prefetch != nil { // the staging now waits for it, and nobody does afterwards
		context.AfterFunc(ctx, x.Prefetch.Stop)
	}
	wanted := expectedBytes(x)
	mayGetMore := !s.cfg.HasShell && !s.cfg.Transient
	hasPeers := mayGetMore
	create := func() {
		space, restored, err := s.create(ctx, req, job.Task.Checkpoint)
		for i := 0; i < maxDamagedCopies && errors.Is(err, stored.ErrDamaged); i++ { // now the other holder is read
			damage := err
			if space, restored, err = s.create(ctx, req, job.Task.Checkpoint); err != nil && !errors.Is(err, stored.ErrDamaged) {
				err = fmt.Errorf("%s; then: %w", damage.Error(), err) // without that, a lost input would have no cause
			}
		}
		if uplink.IsNoSpace(err) && s.cfg.Space.Reclaim(math.MaxInt64) > 0 {
			space, restored, err = s.create(ctx, req, job.Task.Checkpoint)
		}
		for i := 0; i < diskgc.MaxReliefs && uplink.IsNoSpace(err) && mayGetMore; i++ {
			s.cfg.Space.Reclaim(math.MaxInt64)  // what it has just fetched was not enough either
			mayGetMore = s.cfg.Space.Await(ctx) // if nothing has come, it may have come just before
			space, restored, err = s.create(ctx, req, job.Task.Checkpoint)
		}
		s.loop.Post(func() {
			cancel()
			switch {
			case err == nil:
				t := ensureTask(x)
				t.space, t.restored = space, restored
				s.loop.Core.Staged(x, s.loop.Now)
			case errors.Is(err, upstream.ErrDropped):
				runState(x.Run).tracing.noteNoTask(x)
				s.loop.Core.PassedOver(x, s.loop.Now)
			case errors.Is(err, source.ErrCredentials) && s.cfg.HasShell && !s.cfg.Transient: // each further item would fail too
				s.loop.Fail(err)
			case errors.Is(err, sandbox.ErrOutputs):
				s.loop.Core.StageFailed(x, sheaf.OutcomeFailed, sheaf.FailOutput, withHint(err))
			case uplink.IsNoSpace(err) && hasPeers: // another node may have the space
				s.loop.Core.StageFailed(x, sheaf.OutcomeLost, sheaf.FailStage, withHint(err))
			default:
				s.loop.Core.StageFailed(x, outcomeOf(err), sheaf.FailStage, withHint(err))
			}
		})
	}
	s.spawn(x, func() {
		if s.cfg.Space.Fits(wanted) || !mayGetMore {
			create()
			return
		}
		s.loop.Go(func() { // without a slot of the disk, which the work that frees space needs
			s.cfg.Space.MakeOrAwait(ctx, wanted, req.Attempt > 1)
			create()
		})
	})
}

// maxDamagedCopies is how many damaged inputs one staging gets past. Each is found only once it has been read to its end.
const maxDamagedCopies = 64

// outcomeOf returns how an execution ends that could not read its inputs. A fault of the cluster says nothing about the task, and must not
// use up its attempts.
func outcomeOf(err error) sheaf.Outcome {
	if errors.Is(err, results.ErrUnreachable) || errors.Is(err, stored.ErrDamaged) {
		return sheaf.OutcomeLost
	}
	return sheaf.OutcomeFailed
}

// expectedBytes returns how much the running executions of a run may still write, as far as that is known.
func expectedBytes(x *execution.Execution) int64 {
	d := runState(x.Run)
	each, stated := d.largestOutput, d.job.Task.Resources
	if !stated.IsUnstated("disk") && !slices.Contains(stated.Unlimited, "disk") {
		each = max(each, int64(stated.Disk))
	}
	return each * int64(max(x.Run.Holding(), 1))
}

// spawn runs the staging of x in the background. One that may wait for other machines does not take a slot of the local disk.
func (s *stager) spawn(x *execution.Execution, job func()) {
	d := runState(x.Run)
	restoresCheckpoint := d.job.Task.Checkpoint && x.Attempt > 1
	switch {
	case restoresCheckpoint, x.Kind == wire.Kind_KIND_REDUCE:
		s.loop.Go(job)
	case d.inputs.fetches != nil:
		s.loop.GoLimited(d.inputs.fetches, job)
	default:
		s.loop.GoDisk(job)
	}
}

// create runs off the loop.
func (s *stager) create(ctx context.Context, req sandbox.Request, withCheckpoint bool) (*sandbox.Space, checkpointOrigin, error) {
	space, err := s.cfg.Spaces.Create(ctx, req)
	if err != nil || !withCheckpoint {
		return space, checkpointOrigin{}, err
	}
	restorer := checkpointRestorer{link: s.link, peer: s.cfg.Peer, req: req}
	restored, err := restorer.restore(ctx, space)
	if err == nil {
		err = sandbox.Chown(req.User, space.CheckpointDir())
	}
	if err != nil {
		return nil, restored, errors.Join(err, s.cfg.Spaces.Release(space, false))
	}
	return space, restored, nil
}

// minReportedDownload is how long an execution must have waited for its inputs until the leader learns of it.
const minReportedDownload = time.Second

// reportDownloads lists the runs that wait for downloads.
func (s *stager) reportDownloads() (list []*wire.Fetching) {
	for r := range s.loop.Core.Runs {
		for x := range r.Executions {
			if t := findTask(x); t != nil && t.background != "" && !x.Exited {
				list = append(list, &wire.Fetching{Run: string(r.BaseID()),
					Background: fmt.Sprintf("partition %d, for %s", x.Partition, t.background)})
				break
			}
		}
		if !r.AwaitsInputs(s.loop.Now.Add(-minReportedDownload)) {
			continue
		}
		if d := runState(r).downloads.Downloads(); d.Done < d.Files {
			list = append(list, &wire.Fetching{Run: string(r.BaseID()), Files: uint64(d.Files), Done: uint64(d.Done),
				Bytes: uint64(d.Bytes)})
		}
	}
	return list
}

// forget closes the inputs of a run, and removes its directories.
func (s *stager) forget(r *execution.Run) {
	d := runState(r)
	d.inputs.close()
	d.inputs = nil
	s.removeSpaces(r.BaseID())
}

// removeSpaces removes the directories of a run's executions, off the loop.
func (s *stager) removeSpaces(run sheaf.RunID) {
	s.loop.GoDisk(func() {
		if err := s.cfg.Spaces.DropSpares(run); err != nil {
			s.loop.Log.Warn("cannot remove directories", "run", run, "error", err)
		}
		s.loop.Post(func() {
			// After a retry, executions may be creating their directories there.
			reduce := execution.RunKey(run, wire.Kind_KIND_REDUCE)
			if s.loop.Core.Run(run) == nil && s.loop.Core.Run(reduce) == nil {
				s.cfg.Spaces.ForgetRun(run)
			}
		})
	})
}
