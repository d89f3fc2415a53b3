package server

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/clock"
	"github.com/sheaf-run/agent/server/events"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/leader"
	"github.com/sheaf-run/agent/server/outputs"
	"github.com/sheaf-run/agent/server/reuse"
	"github.com/sheaf-run/agent/server/scheduler"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// Ready is closed once the server knows the leader of its cluster and, if it is the leader, accepts work.
func (s *Server) Ready() <-chan struct{} { return s.ready }

// Leader returns the RPC address of the leader, or "" if none is known, and whether this server leads.
func (s *Server) Leader() (string, bool) { return s.node.Leader() }

// Loading reports whether the server still reads its data directory, and so takes no part in raft yet.
func (s *Server) Loading() bool { return s.node.Loading() }

// LastContact returns the time since the last contact with the leader; 0 on the leader.
func (s *Server) LastContact() time.Duration { return s.node.LastContact() }

// Snapshot returns the latest state that this server has applied. A snapshot is immutable; its watches report
// newer states.
func (s *Server) Snapshot() *state.Snapshot { return s.store.Snapshot() }

// AccessMs returns the time by which tokens expire, in Unix milliseconds.
func (s *Server) AccessMs() int64 { return s.anchor.WallMs(clock.Now()) }

// Events returns the log of recent events that this server has applied.
func (s *Server) Events() *events.Log { return s.events }

// VerifyRead returns once Snapshot includes everything that was acknowledged before the call.
// A leader has applied everything that it acknowledged, so it only has to verify that it
// still leads.
func (s *Server) VerifyRead(ctx context.Context) error {
	if _, err := s.currentTerm(); err != nil {
		return err
	}
	return s.node.VerifyLeader(ctx)
}

// VerifyStale fails if this server has restarted and does not yet know what was committed: Snapshot may then be
// empty.
func (s *Server) VerifyStale(ctx context.Context) error { return s.node.AwaitCatchUp(ctx) }

// Members lists the servers of the region.
func (s *Server) Members() []Member {
	leader, _ := s.node.Leader()
	var list []Member
	index := map[string]int{}
	for _, p := range s.node.Peers() {
		index[p.ID] = len(list)
		list = append(list, Member{ID: p.ID, Address: p.Address, Voter: p.Voter, Leader: p.Address == leader, Alive: p.ID == s.config.ID})
	}
	if s.config.Gossip != nil {
		for _, m := range s.config.Gossip.Servers() {
			i, ok := index[m.Server]
			if !ok {
				i = len(list)
				list = append(list, Member{ID: m.Server, Address: m.Address})
			}
			list[i].Name, list[i].Alive, list[i].HTTP, list[i].Version = m.Name, true, m.HTTP, m.Version
		}
	}
	return s.withHealth(list)
}

// writeTimeout limits how long a user waits for a command to be committed. If the disks of the other servers are full,
// the leader stays leader but cannot commit anything.
const writeTimeout = 15 * time.Second

// change applies a command and returns the resulting state of the run.
func (s *Server) change(ctx context.Context, id sheaf.RunID, body fsm.Body) (fsm.Reply, RunResult, error) {
	return s.changeWith(ctx, id, func(ctx context.Context, t *leader.Term) (fsm.Reply, error) { return t.Propose(ctx, body) })
}

// changeWith is like change, for a function that applies the commands.
func (s *Server) changeWith(
	ctx context.Context, id sheaf.RunID, apply func(context.Context, *leader.Term) (fsm.Reply, error),
) (fsm.Reply, RunResult, error) {
	t, err := s.currentTerm()
	if err != nil {
		return fsm.Reply{}, RunResult{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	reply, err := apply(ctx, t)
	if err != nil {
		return reply, RunResult{}, err
	}
	done := RunResult{Index: reply.Index}
	if r := s.store.Snapshot().Run(id); r != nil {
		done.Run = r.Stub()
	}
	return reply, done, nil
}

// Submit creates a run of a complete job. If the run exists with the same job, it returns that run; if it has
// another job, it returns a Conflict.
func (s *Server) Submit(ctx context.Context, id sheaf.RunID, job sheaf.Job) (RunResult, error) {
	return s.SubmitWith(ctx, id, job, SubmitOptions{})
}

// SubmitWith is Submit with options.
func (s *Server) SubmitWith(ctx context.Context, id sheaf.RunID, job sheaf.Job, opts SubmitOptions) (RunResult, error) {
	if err := sheaf.CheckName("run", string(id)); err != nil {
		return RunResult{}, err
	}
	if job.Multiregion != nil {
		if err := s.checkRegionsKnown(id, job.Multiregion); err != nil {
			return RunResult{}, err
		}
	}
	if err := s.checkReceivers(&job); err != nil {
		return RunResult{}, err
	}
	b, err := json.Marshal(job)
	if err != nil {
		return RunResult{}, fmt.Errorf("encode the job: %w", err)
	}
	c := &fsm.RegisterJob{Run: string(id), JobJson: b, Held: opts.Paused, Rerun: opts.Rerun, Submitter: s.submitter(ctx)}
	if job.Multiregion != nil {
		c.Home = s.federationName()
	}
	reply, done, err := s.change(ctx, id, c)
	done.Created = err == nil && !reply.Existing
	if err == nil && opts.Rows != nil {
		err = s.storeRows(ctx, id, opts.Rows)
	}
	return done, s.nameHome(&job, err)
}

// Grant returns a token that allows a node to read the result of a run, for a preview. Only the leader issues it.
func (s *Server) Grant(node sheaf.NodeID, run sheaf.RunID) ([]byte, error) {
	t, err := s.currentTerm()
	if err != nil {
		return nil, err
	}
	n := s.store.Snapshot().Node(node)
	if n == nil {
		return nil, sheaf.NotFound.Errorf("there is no node %s", node)
	}
	return t.Hub.Grant(&n.Node, run), nil
}

// SparesOldStamps returns that of a request for the manifest of a plan.
func (s *Server) SparesOldStamps(job *sheaf.Job) bool {
	return reuse.SparesOldStamps(s.store, s.store.Snapshot(), job, nil)
}

// Diff reports for each partition of a job whether it would run, and why. manifest is the split of the job.
func (s *Server) Diff(ctx context.Context, job sheaf.Job, manifest [][]byte, visit func(reuse.Line) error) error {
	snap := s.store.Snapshot()
	return reuse.Diff(ctx, s.store, snap, s.reuseNodes(ctx, snap), &job, manifest, visit)
}

// reuseNodes asks the nodes whether their outputs can be reused.
func (s *Server) reuseNodes(ctx context.Context, snap *state.Snapshot) reuse.Nodes {
	finder := &outputs.GapFinder{Snapshot: snap, Node: s.Node}
	return reuse.Nodes{
		StdoutComplete: finder.StdoutComplete(ctx),
		CheckTraces:    func(runs []*state.Run) (string, []*state.Run) { return finder.CheckTraces(ctx, runs) },
		CheckRegion: func(region string, runs []*state.Run) *wire.CheckTracesReply {
			return finder.CheckRegion(ctx, region, runs)
		},
	}
}

// ShardChunks returns the chunks of a run's manifest that contain a partition, or none if the run has no split.
func (s *Server) ShardChunks(ctx context.Context, run *state.Run, partition int) ([][]byte, error) {
	return outputs.ShardChunks(ctx, s.store, run, partition, 1)
}

// Shards calls each for count partitions of a run, starting at first, with the data that they read. It lists at
// most atoms atoms of each.
func (s *Server) Shards(ctx context.Context, run *state.Run, first, count, atoms int, each func(outputs.ShardInfo) error) error {
	return outputs.ScanShards(ctx, s.store, run, first, count, atoms, each)
}

// ExplainReuse returns the reasons why a partition of a run with reuse did not reuse the output of an earlier run.
func (s *Server) ExplainReuse(ctx context.Context, r *state.Run, partition int) ([]string, error) {
	snap := s.store.Snapshot()
	return reuse.Explain(ctx, s.store, snap, s.reuseNodes(ctx, snap), r, partition)
}

// Cancel cancels a run. If it has finished, Cancel does nothing and returns no error.
func (s *Server) Cancel(ctx context.Context, id sheaf.RunID) (RunResult, error) {
	_, done, err := s.change(ctx, id, &fsm.CancelRun{Run: string(id)})
	return done, err
}

// Change changes the scheduling of an active run.
func (s *Server) Change(ctx context.Context, id sheaf.RunID, change RunChange) (RunResult, error) {
	c := &fsm.ChangeRun{Run: string(id), Held: change.Paused, Management: change.Management}
	for _, x := range []struct {
		name  string
		value *int
		field **uint32
	}{{"priority", change.Priority, &c.Priority}, {"parallelism", change.Parallelism, &c.Parallelism}} {
		if x.value == nil {
			continue
		}
		if *x.value < 0 || *x.value > sheaf.MaxPartitions {
			return RunResult{}, sheaf.Invalid.Errorf("%s is %d", x.name, *x.value).WithField(x.name).
				WithLimitf("0 to %d", sheaf.MaxPartitions)
		}
		n := uint32(*x.value)
		*x.field = &n
	}
	_, done, err := s.change(ctx, id, c)
	return done, err
}

// Retry runs partitions again in a new generation, with that much memory unless it is 0. A Conflict explains why this is not possible.
func (s *Server) Retry(ctx context.Context, id sheaf.RunID, kind RetryKind, partitions sheaf.Ranges, memory sheaf.Size) (RunResult, error) {
	c := &fsm.RetryRun{Run: string(id), Memory: int64(memory)}
	switch kind {
	case RetryFailed:
		c.Which = fsm.RetryRun_WHICH_FAILED
	case RetryLost:
		c.Which = fsm.RetryRun_WHICH_LOST
	case RetryPartitions:
		c.Which = fsm.RetryRun_WHICH_PARTITIONS
		for _, r := range partitions {
			c.First = append(c.First, uint32(r.First))
			c.Count = append(c.Count, uint32(r.Last-r.First+1))
		}
	default:
		return RunResult{}, sheaf.Invalid.Errorf("unknown kind of retry %q", kind).WithField("retry").
			WithHint("failed, lost, or a list of partitions")
	}
	_, done, err := s.changeWith(ctx, id, func(ctx context.Context, t *leader.Term) (fsm.Reply, error) { return t.Recovery.Retry(ctx, c) })
	return done, err
}

// Delete deletes a finished run and its outputs.
func (s *Server) Delete(ctx context.Context, id sheaf.RunID) (uint64, error) {
	return s.write(ctx, &fsm.DeleteRun{Run: string(id)})
}

// Node returns a connection to a node's own service, or to that of a region, which serves the outputs of its nodes. It is shared, so
// callers must not close it.
func (s *Server) Node(id sheaf.NodeID) (wire.NodesClient, error) {
	if region, ok := sheaf.RegionOfNode(id); ok {
		return s.connectRegion(region)
	}
	n := s.store.Snapshot().Node(id)
	if n == nil {
		return nil, sheaf.NotFound.Errorf("there is no node %s", id)
	}
	if n.Transient != nil {
		return s.gateway.Node(&n.Node)
	}
	return s.nodes.Client(&n.Node)
}

// Evaluations returns the leader's pending evaluations, by run; none on followers.
func (s *Server) Evaluations() []sheaf.Evaluation {
	t := s.term.Load()
	if t == nil {
		return nil
	}
	return t.Broker.Evaluations()
}

// FindReader returns a node that can read all inputs of a job. Only the leader knows one.
func (s *Server) FindReader(job *sheaf.Job) (sheaf.NodeID, error) {
	t, err := s.currentTerm()
	if err != nil {
		return "", err
	}
	return t.Evaluator.FindReader(job)
}

// DryRun reports what would prevent the nodes from running the job now.
// Only the leader knows the current state of the nodes; other servers return an empty
// explanation.
func (s *Server) DryRun(job sheaf.Job) scheduler.Explanation {
	t := s.term.Load()
	if t == nil {
		return scheduler.Explanation{}
	}
	return t.Evaluator.DryRun(&job)
}
