package httpapi

import (
	"context"
	"strings"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// NodeParam names a node: by ID, by name, or by a unique prefix of its ID.
type NodeParam struct {
	Node string `path:"node" maxLength:"128"`
}

// findNode returns the node with this ID, name or prefix. If several nodes have the same name, it prefers one that is
// ready.
func findNode(snap *state.Snapshot, name string) (*state.Node, error) {
	var named *state.Node
	var found []*state.Node
	for n := range snap.Nodes() {
		switch {
		case string(n.ID) == name:
			return n, nil
		case n.Name == name && (named == nil || n.Status == sheaf.NodeReady):
			named = n
		case strings.HasPrefix(string(n.ID), name):
			found = append(found, n)
		}
	}
	switch {
	case named != nil:
		return named, nil
	case len(found) == 1:
		return found[0], nil
	}
	return nil, sheaf.NotFound.Errorf("%d nodes have an ID that begins with %q", len(found), name).WithField("node").
		WithHint("`agent node list` lists the nodes")
}

func (a *API) getNode(ctx context.Context, in *struct {
	ReadParams
	NodeParam
}) (*Body[sheaf.Node], error) {
	snap, headers, err := a.snapshotForRead(ctx, in.ReadParams, watchNodes)
	if err != nil {
		return nil, err
	}
	n, err := findNode(snap, in.Node)
	if err != nil {
		return nil, err
	}
	return &Body[sheaf.Node]{headers, visibleNode(ctx, snap, a.Server.DescribeNodes(snap)(n))}, nil
}

func (a *API) drainProgress(ctx context.Context, in *struct {
	ReadParams
	NodeParam
}) (*Body[sheaf.DrainProgress], error) {
	snap, headers, err := a.snapshotForRead(ctx, in.ReadParams, watchNodes)
	if err != nil {
		return nil, err
	}
	n, err := findNode(snap, in.Node)
	if err != nil {
		return nil, err
	}
	p, err := a.Server.DrainProgress(n.ID)
	p.Node = visibleNode(ctx, a.Server.Snapshot(), p.Node)
	return &Body[sheaf.DrainProgress]{headers, p}, err
}

// maxDeadline is the longest deadline of a drain.
const maxDeadline = 30 * 24 * time.Hour

func (a *API) drainNode(ctx context.Context, in *struct {
	NodeParam
	Body api.DrainRequest
}) (*Body[sheaf.DrainProgress], error) {
	n, err := findNode(a.Server.Snapshot(), in.Node)
	if err != nil {
		return nil, err
	}
	if in.Body.Cancel {
		_, err = a.Server.CancelDrain(ctx, n.ID)
	} else {
		deadline := time.Duration(-1)
		switch {
		case in.Body.Force:
			deadline = 0
		case in.Body.Deadline != "":
			deadline, err = time.ParseDuration(in.Body.Deadline)
			if err != nil || deadline < 0 || deadline > maxDeadline {
				return nil, sheaf.Invalid.Errorf("invalid deadline %q", in.Body.Deadline).WithField("deadline").WithLimit("0 to 720h").
					WithHint(`write a duration, for example "1h"`)
			}
		}
		_, err = a.Server.Drain(ctx, n.ID, deadline)
	}
	if err != nil {
		return nil, err
	}
	p, err := a.Server.DrainProgress(n.ID)
	p.Node = visibleNode(ctx, a.Server.Snapshot(), p.Node)
	return &Body[sheaf.DrainProgress]{Body: p}, err
}

func (a *API) setEligibility(ctx context.Context, in *struct {
	NodeParam
	Body api.EligibilityRequest
}) (*Body[sheaf.Node], error) {
	n, err := findNode(a.Server.Snapshot(), in.Node)
	if err != nil {
		return nil, err
	}
	if _, err := a.Server.SetEligible(ctx, n.ID, in.Body.Eligible); err != nil {
		return nil, err
	}
	snap := a.Server.Snapshot()
	return &Body[sheaf.Node]{Body: visibleNode(ctx, snap, snap.Node(n.ID).Node)}, nil
}

func (a *API) purgeNode(ctx context.Context, in *struct {
	NodeParam
	Force bool `query:"force" doc:"remove the node even if it holds the only copies of outputs"`
}) (*Body[sheaf.Node], error) {
	n, err := findNode(a.Server.Snapshot(), in.Node)
	if err != nil {
		return nil, err
	}
	if _, err := a.Server.Purge(ctx, n.ID, in.Force); err != nil {
		return nil, err
	}
	return &Body[sheaf.Node]{Body: visibleNode(ctx, a.Server.Snapshot(), n.Node)}, nil
}
