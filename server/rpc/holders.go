package rpc

import (
	"context"
	"hash/fnv"
	"slices"
	"time"

	"github.com/sheaf-run/agent/internal/network/datatoken"
	"github.com/sheaf-run/agent/internal/network/delivery"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/match"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// evictMargin is how long after its kill_timeout a task that is stopped in order may take to save its checkpoint.
const evictMargin = time.Minute

// caller returns the hub, a current snapshot and the node for which a client makes a request.
func (s *Service) caller(ctx context.Context, node string) (*Hub, *state.Snapshot, *state.Node, error) {
	h, err := s.leaderHub()
	if err != nil {
		return nil, nil, nil, err
	}
	if err := h.verify.do(ctx); err != nil {
		return nil, nil, nil, err
	}
	snap := h.Snapshot()
	if err := authorizeNode(ctx, snap, sheaf.NodeID(node)); err != nil {
		return nil, nil, nil, err
	}
	n := snap.Node(sheaf.NodeID(node))
	if n == nil {
		return nil, nil, nil, sheaf.Unavailable.Errorf("node %s is not registered", node)
	}
	return h, snap, n, nil
}

// FindHolder names the lasting client to which a transient one pushes ended executions.
func (s *Service) FindHolder(ctx context.Context, req *wire.FindHolderRequest) (*wire.FindHolderResponse, error) {
	resp, err := s.findHolder(ctx, req)
	return resp, unaryStatus(ctx, err)
}

func (s *Service) findHolder(ctx context.Context, req *wire.FindHolderRequest) (*wire.FindHolderResponse, error) {
	h, snap, n, err := s.caller(ctx, req.Node)
	e := req.GetEnded()
	switch {
	case err != nil:
		return nil, err
	case n.Transient == nil:
		return nil, sheaf.Denied.Errorf("node %s is lasting, and stores its own results", n.ID)
	case n.Session != req.Session:
		return nil, sheaf.Unavailable.Errorf("session %d of node %s is over", req.Session, n.ID)
	case e == nil || len(e.First) != len(e.Attempt) || len(e.First) > wire.MaxPush ||
		e.Kind != wire.Kind_KIND_PARTITION && e.Kind != wire.Kind_KIND_REDUCE:
		return nil, sheaf.Invalid.Errorf("a push has up to %d results of partitions, or that of a reduce", wire.MaxPush)
	}
	r, valid := snap.Run(sheaf.RunID(e.Run)), &wire.Executions{Run: e.Run, Kind: e.Kind}
	for i, p := range e.First {
		if mayPush(snap, r, e.Kind, int(p), e.Attempt[i], n) {
			state.AppendExecution(valid, int(p), e.Attempt[i])
		}
	}
	if len(valid.First) == 0 {
		return &wire.FindHolderResponse{}, nil
	}
	holder := h.chooseHolder(snap, n, r, req)
	if holder == nil && req.HasObjects {
		return nil, sheaf.Unavailable.New("no lasting client accepts results and may write to the bucket")
	} else if holder == nil {
		return nil, sheaf.Unavailable.New("no lasting client accepts results: all are down, ineligible, draining or full")
	}
	task := &r.Job.Task
	if e.Kind == wire.Kind_KIND_REDUCE {
		task = &r.Job.Reduce.Task
	}
	_, isDelivered := delivery.ForJob(r.Job)
	keep := h.Observer.Pushes(snap, n, r, valid)
	return &wire.FindHolderResponse{Valid: valid, Holder: string(holder.ID), Keep: keep, Token: h.tokens.Sign(&wire.DataClaims{
		Run: e.Run, Holder: string(n.ID), HolderName: n.Name, Outputs: valid, ExpiresMs: h.NowMs() + datatoken.Lifetime.Milliseconds(),
		Push: true, PushBytes: int64(task.Resources.LimitsOn(n.Resources).Disk),
		Bucket: delivery.Bucket(r.Job), Delivered: isDelivered,
	})}, nil
}

// mayPush reports whether the log still wants the output or checkpoint of an attempt on a node. r may be nil.
func mayPush(snap *state.Snapshot, r *state.Run, kind wire.Kind, partition int, attempt uint32, n *state.Node) bool {
	if r == nil || r.Partitions == nil || (kind == wire.Kind_KIND_REDUCE) != r.IsReduce(partition) {
		return false
	}
	return snap.Valid(r, kind, partition, attempt, n.Number) ||
		partition < r.Partitions.Len() && r.MaySaveAfterStop(r.Partitions.Row(partition), attempt, n.Number)
}

// chooseHolder spreads executors and runs over the holders by rendezvous hashing, so that a repeated push finds its earlier copy. It
// returns nil if there is none.
func (h *Hub) chooseHolder(snap *state.Snapshot, executor *state.Node, r *state.Run, req *wire.FindHolderRequest) (best *state.Node) {
	var bestScore uint64
	for _, n := range h.Holders(snap) {
		sum := fnv.New64a()
		_, _ = sum.Write([]byte(string(n.ID) + string(executor.ID) + string(r.ID)))
		score := sum.Sum64() >> 1
		if !slices.Contains(req.Avoid, string(n.ID)) {
			score |= 1 << 63
		}
		if h.Connected(n.ID) && (!req.HasObjects || holdsObjects(n, r.Job)) && (best == nil || score > bestScore) {
			best, bestScore = n, score
		}
	}
	return best
}

// FindCheckpoint locates the checkpoint of a partition, for a node that has a valid attempt at it.
func (s *Service) FindCheckpoint(ctx context.Context, req *wire.FindCheckpointRequest) (*wire.FindCheckpointResponse, error) {
	h, snap, n, err := s.caller(ctx, req.Node)
	if err != nil {
		return nil, unaryStatus(ctx, err)
	}
	r := snap.Run(sheaf.RunID(req.Run))
	if r == nil || !snap.Valid(r, wire.Kind_KIND_PARTITION, int(req.Partition), req.Attempt, n.Number) {
		return nil, unaryStatus(ctx, sheaf.Denied.Errorf("attempt %d at partition %d is not assigned to node %s",
			req.Attempt, req.Partition, n.ID))
	}
	c := snap.Carryover(r.ID, req.Partition)
	if c == nil {
		return &wire.FindCheckpointResponse{}, nil
	}
	resp := &wire.FindCheckpointResponse{Attempt: c.Checkpoint.Attempt, Digest: c.Checkpoint.Digest[:]}
	if holder := snap.NodeByNumber(c.Checkpoint.Node); holder != nil && holder.Status == sheaf.NodeReady {
		resp.Holder, resp.Token = string(holder.ID), h.token(&n.Node, r.ID, listCheckpoint(c))
	}
	return resp, nil
}

func listCheckpoint(c *state.Carryover) *wire.Executions {
	e := &wire.Executions{Run: string(c.Run)}
	state.AppendExecution(e, int(c.Partition), c.Checkpoint.Attempt)
	return e
}

// discard makes nodes delete checkpoints that are no longer needed. A node that misses the message deletes them with their run.
func (h *Hub) discard(list []state.Carryover) {
	for _, c := range list {
		if n := h.Snapshot().NodeByNumber(c.Checkpoint.Node); n != nil {
			h.notify(n.ID, &wire.FromServer{Body: &wire.FromServer_Discard{Discard: listCheckpoint(&c)}})
		}
	}
}

// notify sends a message to a node if it has an open session.
func (h *Hub) notify(node sheaf.NodeID, m *wire.FromServer) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if s := h.sessions[node]; s != nil && s.open {
		s.enqueue(m)
	}
}

// Evict is like Free, for a node whose deadline passed some time ago. Tasks with a checkpoint are first stopped in order, so that they
// save it; call it again until nothing is left.
func (h *Hub) Evict(ctx context.Context, node sheaf.NodeID, overdue time.Duration) error {
	snap := h.Snapshot()
	n := snap.Node(node)
	if n == nil {
		return nil
	}
	var free []*wire.Executions
	for r := range snap.LiveRuns() {
		for _, e := range snap.ValidOn(r, n.Number) {
			if task := &r.Job.Task; task.Checkpoint && e.Kind == wire.Kind_KIND_PARTITION &&
				overdue < time.Duration(task.KillTimeout)+evictMargin {
				h.notify(node, &wire.FromServer{Body: &wire.FromServer_Evict{Evict: &wire.Evict{Run: e.Run}}})
			} else {
				free = append(free, e)
			}
		}
	}
	return h.free(ctx, n, free)
}

// EvictRun makes the nodes of this region stop the executions of a run in order. It misses those that are not delivered yet.
func (h *Hub) EvictRun(run sheaf.RunID) {
	snap := h.Snapshot()
	r := snap.Run(run)
	if r == nil {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	for id, s := range h.sessions {
		if n := snap.Node(id); n != nil && s.open && s.region == "" && snap.AssignedOn(r, n.Number) > 0 {
			s.enqueue(&wire.FromServer{Body: &wire.FromServer_Evict{Evict: &wire.Evict{Run: string(run)}}})
		}
	}
}

// holdsObjects reports whether a node can hold outputs whose files are in the bucket of a job. Those that a command completes need no
// access, unless somebody asks the cluster for them.
func holdsObjects(n *state.Node, job *sheaf.Job) bool {
	if job.Publish == nil {
		return true
	}
	_, isWritable := match.Destination(&n.Node, job.Publish.To, job.Namespace)
	return isWritable
}
