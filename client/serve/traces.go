package serve

import (
	"context"
	"encoding/json"
	"slices"

	"github.com/sheaf-run/agent/client/nodefiles"
	"github.com/sheaf-run/agent/data/output/store"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// CheckTraces implements the service.
func (n *Nodes) CheckTraces(ctx context.Context, req *wire.CheckTracesRequest) (*wire.CheckTracesReply, error) {
	ctx, s, done, err := n.enterFromServer(ctx)
	if err != nil {
		return nil, err
	}
	defer done()
	var job sheaf.Job
	if err := json.Unmarshal(req.GetJobJson(), &job); err != nil {
		return nil, toStatus(sheaf.Invalid.New("the job cannot be read").WithCause(err))
	}
	reply := &wire.CheckTracesReply{TracesUnderLandlock: true}
	traces := nodefiles.Traces{SetAside: func(host string, encoded []byte) bool {
		isWanted := slices.Contains(req.GetHosts(), host)
		if isWanted {
			reply.Returned = append(reply.Returned, &wire.HostTrace{Host: host, Trace: slices.Clone(encoded)})
		}
		return isWanted
	}}
	for _, trace := range req.GetTraces() {
		traces.Add(trace)
	}
	for _, run := range req.GetRuns() {
		traced, err := s.addTraces(ctx, &traces, sheaf.RunID(run), req.GetSkip())
		if err != nil {
			return nil, toStatus(err)
		}
		if !traced {
			reply.Untraced = append(reply.Untraced, run)
		}
	}
	difference, err := traces.Check(nodefiles.Task{Task: &job.Task, Sources: s.Sources.For(job.Namespace)}, s.Dir, job.ByTime)
	if err != nil {
		return nil, toStatus(err)
	}
	if reply.Difference = difference.String(); traces.WasLockedOut {
		reply.Difference = wire.NotTraced
	}
	return reply, nil
}

// addTraces adds the traces of a run, and reports whether each task that has succeeded has one.
func (s *Source) addTraces(ctx context.Context, traces *nodefiles.Traces, run sheaf.RunID, skip []*wire.Executions,
) (traced bool, err error) {
	st, err := s.run(run)
	if err != nil {
		return false, err
	}
	isSkipped := map[store.Key]bool{}
	for _, e := range skip {
		if e.GetRun() != string(run) || !e.IsEven() {
			continue
		}
		for partition, attempt := range e.All() {
			isSkipped[store.Key{Partition: partition, Attempt: attempt}] = true
		}
	}
	traced = true
	err = st.VisitTraces(func(k store.Key) bool { return isSkipped[k] }, func(trace []byte) error {
		traced = traces.Add(trace) && traced
		return ctx.Err()
	})
	return traced, err
}
