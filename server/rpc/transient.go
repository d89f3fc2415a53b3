package rpc

import (
	"context"
	"encoding/json"
	"slices"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// registration returns the command that registers n. For a transient client, the token decides what the node may do, whatever the client
// has written into its description.
func registration(ctx context.Context, snap *state.Snapshot, n *sheaf.Node, req *wire.RegisterRequest) (*fsm.RegisterNode, error) {
	c, caller := &fsm.RegisterNode{NodeJson: req.NodeJson, BootId: req.BootId}, wire.TransientCaller(ctx)
	switch {
	case caller == nil && n.Transient == nil:
		return c, nil
	case caller == nil:
		return nil, sheaf.Denied.New("a transient client needs a join token").WithHint("start it with `agent pool join`")
	case n.Transient == nil:
		return nil, sheaf.Denied.Errorf("%s has a join token, and may not register as a lasting client", caller.Identity)
	case string(n.ID) != caller.Node:
		return nil, sheaf.Denied.Errorf("%s may not register as node %s", caller.Identity, n.ID).WithField("node")
	}
	token := snap.JoinToken(caller.Token)
	if token == nil {
		return nil, token.Admits(nil, "", 0)
	}
	n.Transient.Pool, n.Transient.Namespaces, n.Transient.Token = token.Pool, token.Namespaces, token.ID
	if token.Shape != "" && n.Attributes[sheaf.ShapeAttribute] != token.Shape {
		return nil, sheaf.Denied.Errorf("join token %s admits only pods of the shape %s", token.ID, token.Shape)
	}
	n.Address = "" // nobody dials it
	n.Sources = slices.DeleteFunc(n.Sources, func(s sheaf.NodeSource) bool { return s.Scheme == "file" && !s.Shared })
	var err error
	c.NodeJson, err = json.Marshal(n)
	c.KeyDigest = caller.KeyDigest
	return c, err
}

// authorizeHello rejects a transient client that lists executions of a namespace which its token lacks: the response would have their job.
func (s *session) authorizeHello(hello *wire.Hello) error {
	for _, e := range slices.Concat(hello.Queued, hello.Executing, hello.Finished) {
		if err := s.authorizeNamespace(e.GetRun()); err != nil {
			return err
		}
	}
	return nil
}

// authorizeMessage rejects a transient client's reports about other namespaces, and those that only a node with stored outputs makes.
func (s *session) authorizeMessage(m *wire.FromClient) error {
	if s.transient == nil {
		return nil
	}
	if m.GetFetched() != nil {
		return sheaf.Denied.Errorf("transient node %s stores no outputs", s.node)
	}
	runs := []string{m.GetResults().GetRun(), m.GetRunning().GetRun(), m.GetPrepared().GetRun(), m.GetTakenBack().GetDropped().GetRun(),
		m.GetLacking().GetOutputs().GetRun()}
	for _, r := range m.GetPulse().GetRuns() {
		runs = append(runs, r.GetRun())
	}
	for _, p := range m.GetPulse().GetPreparing() {
		runs = append(runs, p.GetRun())
	}
	for _, run := range runs {
		if err := s.authorizeNamespace(run); err != nil {
			return err
		}
	}
	return nil
}

// authorizeNamespace accepts a run that is unknown: it may have been deleted a moment ago.
func (s *session) authorizeNamespace(run string) error {
	if s.transient == nil || run == "" {
		return nil
	}
	if r := s.hub.Snapshot().Run(sheaf.RunID(run)); r != nil && !slices.Contains(s.transient.Namespaces, r.Job.Namespace) {
		return sheaf.Denied.Errorf("the namespaces of join token %s have no run %s", s.transient.Token, run).WithField("run")
	}
	return nil
}

// preparedKey identifies the task of a run.
type preparedKey struct {
	run  string
	kind wire.Kind
}

// mayReportPrepared reports whether the run is assigned to the node. If it is not, the report is late or forged. A digest is then kept
// until the node reports results of the run: a client that gets the run again does not prepare it again.
func (s *session) mayReportPrepared(p *wire.PrepareResult) bool {
	snap, key := s.hub.Snapshot(), preparedKey{p.Run, p.Kind}
	delete(s.lateDigests, key)
	r, n := snap.Run(sheaf.RunID(p.Run)), snap.Node(s.node)
	if r == nil || n == nil {
		return false
	}
	if s.region != "" || snap.AssignedOn(r, n.Number) > 0 {
		return true
	}
	if p.Error == "" && p.Digest != "" && !r.Status.Terminal() && (p.Kind == wire.Kind_KIND_PARTITION || p.Kind == wire.Kind_KIND_REDUCE) {
		s.lateDigests[key] = p
	}
	return false
}
