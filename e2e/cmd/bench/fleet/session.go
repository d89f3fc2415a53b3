package fleet

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/sheaf-run/agent/client/execution"
	"github.com/sheaf-run/agent/client/merge"
	"github.com/sheaf-run/agent/client/session"
	"github.com/sheaf-run/agent/data/output"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// noFiles is the digest of an output without files.
var noFiles = output.Digest(nil)

// Registration implements session.Handler.
func (m *client) Registration() (*wire.RegisterRequest, error) {
	node, err := m.node()
	return &wire.RegisterRequest{NodeJson: node, ClusterId: m.cluster}, err
}

// Registered implements session.Handler.
func (m *client) Registered(r *wire.RegisterResponse) error {
	m.cluster = r.GetClusterId()
	return nil
}

// Hello implements session.Handler.
func (m *client) Hello(ctx context.Context, number uint64, out *session.Outbox) (*wire.Hello, error) {
	var h *wire.Hello
	err := m.call(ctx, func() {
		l := m.core.Hello()
		h = &wire.Hello{Node: string(m.id), Queued: l.Queued, Executing: l.Executing, Finished: l.Finished}
		m.out, m.sessionNumber = out, number
	})
	return h, err
}

// Closed implements session.Handler.
func (m *client) Closed(ctx context.Context, out *session.Outbox) {
	_ = m.call(ctx, func() { // an error means that the loop has ended
		if m.out == out {
			m.out = nil
		}
	})
}

// Receive implements session.Handler.
func (m *client) Receive(ctx context.Context, x *wire.FromServer) error {
	var err error
	if callErr := m.call(ctx, func() { err = m.receive(x) }); callErr != nil {
		return callErr
	}
	return err
}

func (m *client) receive(x *wire.FromServer) error {
	switch b := x.GetBody().(type) {
	case *wire.FromServer_Welcome:
		m.lease = time.Duration(b.Welcome.GetLeaseMs()) * time.Millisecond
		m.core.Welcome(b.Welcome, m.now)
		m.lastHeartbeat = time.Time{}
		m.heartbeat()
		m.once.Do(func() { close(m.welcomed) })
	case *wire.FromServer_Run:
		return m.addRun(b.Run)
	case *wire.FromServer_Assign:
		if !m.core.Assign(b.Assign, m.now) {
			return fmt.Errorf("run %s was assigned and not described", b.Assign.GetRun())
		}
	case *wire.FromServer_Kill:
		m.core.Kill(b.Kill, m.now)
	case *wire.FromServer_TakeBack:
		dropped := m.core.Retract(sheaf.RunID(b.TakeBack.GetRun()), b.TakeBack.GetGeneration(), b.TakeBack.GetMost())
		m.send(&wire.FromClient{Body: &wire.FromClient_TakenBack{TakenBack: &wire.TakenBack{Id: b.TakeBack.GetId(), Dropped: dropped}}})
	case *wire.FromServer_Answers:
		m.core.Acked(b.Answers)
	case *wire.FromServer_Lease:
		m.lease = time.Duration(b.Lease.GetLeaseMs()) * time.Millisecond
		m.core.Lease(m.now.Add(m.lease))
		m.core.SetBatchDelay(time.Duration(b.Lease.GetGatherMs()) * time.Millisecond)
	case *wire.FromServer_Fetch:
		m.send(&wire.FromClient{Body: &wire.FromClient_Fetched{Fetched: &wire.Fetched{Id: b.Fetch.GetId(),
			Error: "a simulated client stores nothing"}}})
	case *wire.FromServer_End:
		m.core.RunEnd(sheaf.RunID(b.End.GetRun()), b.End.GetDelete(), m.now)
		if b.End.GetDelete() {
			m.send(&wire.FromClient{Body: &wire.FromClient_Deleted{Deleted: &wire.Deleted{Runs: []string{b.End.GetRun()}}}})
		}
	}
	return nil
}

func (m *client) addRun(spec *wire.RunSpec) error {
	job := &sheaf.Job{}
	if err := json.Unmarshal(spec.GetJobJson(), job); err != nil {
		return fmt.Errorf("read the job of run %s: %w", spec.GetRun(), err)
	}
	r := m.core.AddRun(execution.Spec{
		ID: sheaf.RunID(spec.GetRun()), Generation: spec.GetGeneration(), Driver: job.Task.Driver,
		Need: execution.NewNeed(job.Task.Resources), Weight: int(spec.GetPriority()), Limits: job.Task.Resources,
	}, false)
	r.Data = job
	return nil
}

// startMerge merges like any client. Outputs without files need not be read.
func (m *client) startMerge(x *execution.Execution) {
	ctx, cancel := context.WithCancel(m.ctx)
	x.Data = cancel
	job := x.Run.Data.(*sheaf.Job)
	run, generation, attempt := x.Run.ID, x.Generation, x.Attempt
	m.jobs.Go(func() {
		defer cancel()
		err := m.merge(ctx, x.Kind, job, run, generation, attempt)
		m.post(func() {
			if err == nil || errors.Is(err, merge.ErrSuperseded) || ctx.Err() != nil {
				m.core.BuiltinSealed(x)
				return
			}
			m.core.BuiltinFailed(x, sheaf.OutcomeFailed, sheaf.FailDriver, err.Error(), m.now)
		})
	})
}

func (m *client) merge(ctx context.Context, kind wire.Kind, job *sheaf.Job, run sheaf.RunID, generation, attempt uint32) error {
	if kind != wire.Kind_KIND_MERGE {
		return sheaf.Unsupported.New("a simulated client has no files to split")
	}
	s, err := openStore(m.dir)
	if err != nil {
		return err
	}
	defer s.close()
	st, err := s.Run(run)
	if err != nil {
		return fmt.Errorf("open the merge store: %w", err)
	}
	task := merge.Merge{
		Run: run, Generation: generation, Attempt: attempt, Node: m.id, Job: job, Dir: s.dir, Store: st, Leader: m.session.Leader,
		Logger: m.log,
		Peer: func(id sheaf.NodeID) (wire.NodesClient, func(), error) {
			return nil, nil, sheaf.NotFound.Errorf("node %s is simulated and stores nothing", id)
		},
	}
	return task.Do(ctx)
}
