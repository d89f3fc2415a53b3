package merge

import (
	"cmp"
	"context"
	"errors"
	"io"
	"iter"

	"golang.org/x/sync/errgroup"

	"github.com/sheaf-run/agent/data/publish"
	"github.com/sheaf-run/agent/internal/network/datatoken"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// publishOnHolder implements [publish.Holders].
func (m *Merge) publishOnHolder(ctx context.Context, node sheaf.NodeID, probe string, files iter.Seq[publish.HeldFile], written func(int)) {
	err := m.callHolder(ctx, node, probe, files, written)
	if err == nil || ctx.Err() != nil {
		return
	}
	m.Logger.Info("a node cannot publish its files; relaying them", "run", m.Run, "node", node, "error", err)
	m.reportRelayed(ctx, node, err)
}

func (m *Merge) callHolder(ctx context.Context, node sheaf.NodeID, probe string, files iter.Seq[publish.HeldFile],
	written func(int)) error {
	if sheaf.IsRegionNode(node) {
		return errors.New("it is another region")
	}
	grant, err := m.grant.get(ctx, func(ctx context.Context) (*wire.Outputs, error) {
		head, err := m.awaitHead(ctx)
		return &wire.Outputs{Token: head.GetPublishGrant()}, err
	})
	if err != nil {
		return err
	}
	holder, done, err := m.Peer(node)
	if err != nil {
		return err
	}
	defer done()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	g, ctx := errgroup.WithContext(ctx)
	stream, err := holder.Publish(datatoken.NewContext(ctx, grant))
	if err != nil {
		return err
	}
	_ = stream.Send(&wire.PublishRequest{Probe: probe}) // Recv reports the error
	if _, err := stream.Recv(); err != nil {
		return err
	}
	g.Go(func() error { return m.requestFiles(ctx, stream, files) })
	g.Go(func() error {
		for {
			reply, err := stream.Recv()
			if errors.Is(err, io.EOF) {
				return nil
			}
			if err != nil {
				return err
			}
			written(int(reply.GetId()))
		}
	})
	return g.Wait()
}

// requestFiles sends a holder its files, as fast as the stream's window allows.
func (m *Merge) requestFiles(ctx context.Context, stream wire.Nodes_PublishClient, files iter.Seq[publish.HeldFile]) (err error) {
	hasToken := map[sheaf.RunID]bool{}
	for f := range files {
		p := f.Parts[0]
		run, partition := m.producers.lookup(m.Run, p.Partition)
		req := &wire.PublishRequest{Id: uint32(f.ID), Object: f.Object, Size: p.Size, Sha256: p.SHA256, File: &wire.ReadFileRequest{
			Run: string(run), Partition: uint32(partition), Attempt: p.Attempt, Output: f.Output, Path: []byte(cmp.Or(p.Path, f.Path)),
		}}
		if !hasToken[run] {
			hasToken[run] = true
			if req.Token, err = m.token(ctx, run, p.Partition); err != nil {
				return err
			}
		}
		if stream.Send(req) != nil {
			break // Recv reports the error
		}
	}
	return stream.CloseSend()
}
