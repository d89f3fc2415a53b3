package relay

import (
	"context"
	"errors"
	"io"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// ReadFailed implements wire.NodesServer. It queries all nodes, like ReadTries.
func (r *Region) ReadFailed(req *wire.ReadFailedRequest, st grpc.ServerStreamingServer[wire.FailedOutput]) error {
	return r.eachFailed(st.Context(), req, func(_ sheaf.NodeID, m *wire.FailedOutput) error {
		m.Attempt = wire.AtHome(m.Attempt)
		return st.Send(m)
	})
}

func (r *Region) eachFailed(ctx context.Context, req *wire.ReadFailedRequest, each func(sheaf.NodeID, *wire.FailedOutput) error) error {
	snap, _, err := r.lookupShare(ctx, req.Run)
	if err != nil {
		return err
	}
	for n := range snap.Nodes() {
		conn, err := r.Node(n.ID)
		if err != nil || n.Status != sheaf.NodeReady {
			continue
		}
		stream, err := conn.ReadFailed(ctx, req)
		for err == nil {
			var m *wire.FailedOutput
			if m, err = stream.Recv(); err == nil {
				err = each(n.ID, m)
			}
		}
		if !errors.Is(err, io.EOF) && status.Code(err) != codes.NotFound {
			return nodeError(n.ID, err)
		}
	}
	return nil
}

// errFound ends a search.
var errFound = errors.New("found")

// findFailed finds the node that stores the output of a failed attempt of the home.
func (r *Region) findFailed(ctx context.Context, run string,
	partition, attempt uint32) (node sheaf.NodeID, localAttempt uint32, err error) {
	ctx, cancel := context.WithTimeout(ctx, nodeTimeout)
	defer cancel()
	req := &wire.ReadFailedRequest{Run: run, First: []uint32{partition}, Count: []uint32{1}}
	err = r.eachFailed(ctx, req, func(n sheaf.NodeID, m *wire.FailedOutput) error {
		if wire.AtHome(m.Attempt) != attempt {
			return nil
		}
		node, localAttempt = n, m.Attempt
		return errFound
	})
	if node == "" && err == nil {
		err = status.Errorf(codes.NotFound, "no output of attempt %d at partition %d of run %s is kept here", attempt, partition, run)
	}
	if node != "" {
		err = nil
	}
	return node, localAttempt, err
}
