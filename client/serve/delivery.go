package serve

import (
	"context"
	"time"

	"google.golang.org/grpc"

	"github.com/sheaf-run/agent/data/bucket"
	"github.com/sheaf-run/agent/data/output/store"
	"github.com/sheaf-run/agent/data/publish"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// probeLifetime bounds how long a caller may keep a probe open.
const probeLifetime = time.Minute

// Place implements the service.
func (n *Nodes) Place(ctx context.Context, req *wire.PlaceRequest) (*wire.PlaceReply, error) {
	_, s, done, err := n.enterFromServer(ctx)
	if err != nil {
		return nil, err
	}
	defer done()
	run := sheaf.RunID(req.GetRun())
	keys := make([]store.Key, min(len(req.Partition), len(req.Attempt)))
	for i := range keys {
		keys[i] = store.Key{Partition: int(req.Partition[i]), Attempt: req.Attempt[i]}
	}
	defer s.OnPlaced(run, keys)
	if req.GetTo() == "" {
		return &wire.PlaceReply{}, nil
	}
	st, err := s.run(run)
	if err == nil {
		err = st.MarkPlaced(keys, req.GetTo())
	}
	for i := 0; err == nil && req.GetDrop() && i < len(keys); i++ {
		err = st.DropPlaced(keys[i])
	}
	return &wire.PlaceReply{}, toStatus(err)
}

// Probe implements the service. The bucket comes from the leader's token, never from the caller.
func (n *Nodes) Probe(req *wire.ProbeRequest, stream grpc.ServerStreamingServer[wire.ProbeReply]) error {
	ctx, s, done, err := n.gate.enter(stream.Context())
	if err != nil {
		return err
	}
	defer done()
	claims, err := s.pushClaims(ctx)
	if err != nil {
		return toStatus(err)
	}
	if !claims.Push || claims.Run != req.GetRun() || claims.Bucket == nil || claims.Bucket.Dir != "" {
		return toStatus(sheaf.Denied.New("the data token does not allow sending outputs to a bucket"))
	}
	to, err := bucket.Open(s.Destinations.For(claims.Bucket.Namespace).Buckets, claims.Bucket.Url)
	if err != nil {
		return toStatus(err)
	}
	ctx, cancel := context.WithTimeout(ctx, probeLifetime)
	defer cancel()
	name := publish.PartProbeName(sheaf.RunID(claims.Run))
	upload, err := to.BeginProbe(ctx, name)
	if err != nil {
		return toStatus(err)
	}
	defer to.Abort(ctx, name, upload)
	if err := stream.Send(&wire.ProbeReply{Upload: upload, Encryption: to.Encryption()}); err != nil {
		return err
	}
	<-ctx.Done()
	return nil
}
