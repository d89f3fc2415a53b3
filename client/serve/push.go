package serve

import (
	"context"

	"google.golang.org/grpc"

	"github.com/sheaf-run/agent/client/transfer"
	"github.com/sheaf-run/agent/internal/network/datatoken"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// Push implements the service.
func (n *Nodes) Push(stream grpc.ClientStreamingServer[wire.PushRequest, wire.PushReply]) error {
	ctx, s, done, err := n.gate.enter(stream.Context())
	if err != nil {
		return err
	}
	defer done()
	first, err := stream.Recv()
	if err != nil {
		return err
	}
	claims, err := s.pushClaims(ctx)
	if err != nil {
		return toStatus(err)
	}
	if err := checkPush(claims, first); err != nil {
		return toStatus(err)
	}
	reply, err := s.Hold(ctx, &transfer.Receiver{Results: first.Results, Limit: claims.PushBytes, Bucket: claims.Bucket,
		IsDelivered: claims.Delivered, Next: stream.Recv})
	if err != nil {
		return toStatus(err)
	}
	return stream.SendAndClose(reply)
}

// pushClaims returns the claims of the caller's token, which must be its own.
func (s *Source) pushClaims(ctx context.Context) (*wire.DataClaims, error) {
	claims, err := s.Keys.Check(datatoken.FromContext(ctx))
	if err != nil {
		return nil, err
	}
	if id, authenticated := wire.PeerIdentity(ctx); authenticated && id.Name != claims.HolderName {
		return nil, sheaf.Denied.Errorf("the data token is for node %s, not for %s", claims.HolderName, id)
	}
	return claims, nil
}

// checkPush rejects a push unless its token names its node and each of its attempts. This node reports the results as its own, so
// malformed ones would end its session.
func checkPush(c *wire.DataClaims, first *wire.PushRequest) error {
	r := first.GetResults()
	if r == nil || len(r.Partition) > wire.MaxPush || len(r.Text) > len(r.Partition) {
		return sheaf.Invalid.Errorf("a push must begin with at most %d results", wire.MaxPush)
	}
	if err := r.Check(); err != nil {
		return err
	}
	for i := 1; i < len(r.Text); i++ {
		if r.Text[i].Item <= r.Text[i-1].Item {
			return sheaf.Invalid.New("the texts of a push are not in order")
		}
	}
	coversResults := c.Run == r.Run && c.Holder == r.Node && c.Outputs.GetKind() == r.Kind
	if !c.Push || !coversResults || c.Run != first.Run {
		return sheaf.Denied.Errorf("the data token does not allow node %s to push results of run %s", r.Node, r.Run)
	}
	seen := map[[2]uint32]bool{}
	for i, p := range r.Partition {
		key := [2]uint32{p, r.Attempt[i]}
		if seen[key] || !c.Outputs.Contains(p, r.Attempt[i]) {
			return sheaf.Denied.Errorf("the data token does not allow to push attempt %d at partition %d", r.Attempt[i], p)
		}
		seen[key] = true
	}
	return nil
}
