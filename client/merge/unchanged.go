package merge

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/sheaf-run/agent/internal/network/datatoken"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// reuseUnchanged reuses the merged manifest of an earlier run, if the servers report that this merge would produce the same one,
// and returns the request to seal it. It returns nil if there is no such run or its manifest is not available. Then the caller
// merges the outputs.
func (m *Merge) reuseUnchanged(ctx context.Context, head *wire.Outputs) (*wire.SealResultRequest, error) {
	if head.GetUnchanged() == "" || len(head.GetSealedDigest()) != sha256.Size {
		return nil, nil
	}
	if slices.ContainsFunc(m.Job.Results(), func(o sheaf.Output) bool { return o.Header > 0 }) {
		return nil, nil // a node of an older version may have cut the headers at the wrong offset
	}
	if err := m.copyManifest(ctx, head); err != nil {
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		m.Logger.Warn("cannot reuse the merged manifest of an earlier run; merging the outputs", "run", m.Run, "earlier", head.Unchanged,
			"error", err)
		return nil, nil
	}
	return m.sealRequest(head.SealedDigest, head.GetFiles(), head.GetBytes()), nil
}

// copyManifest stores the manifest here as the result of this attempt.
func (m *Merge) copyManifest(ctx context.Context, head *wire.Outputs) error {
	digest, node := [32]byte(head.SealedDigest), sheaf.NodeID(head.GetSealedNode())
	if node == m.Node {
		from, err := m.Stores(sheaf.RunID(head.Unchanged))
		if err != nil {
			return err
		}
		return m.Store.ReuseMerged(m.Attempt, from, head.GetSealedAttempt(), digest)
	}
	peer, done, err := m.Peer(node)
	if err != nil {
		return err
	}
	defer done()
	ctx, cancel := context.WithCancel(datatoken.NewContext(ctx, head.GetToken()))
	defer cancel()
	stream, err := peer.ReadResult(ctx, &wire.ReadResultRequest{Run: head.Unchanged, MergeAttempt: head.GetSealedAttempt()})
	if err != nil {
		return fmt.Errorf("read it from node %s: %w", node, err)
	}
	w, err := m.Store.CreateMerged(m.Attempt)
	if err != nil {
		return err
	}
	defer func() { _ = w.Close() }() // no-op after Commit
	sum := sha256.New()
	for {
		piece, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return fmt.Errorf("read it from node %s: %w", node, err)
		}
		sum.Write(piece.GetData())
		if _, err := w.Write(piece.GetData()); err != nil {
			return err
		}
	}
	if got := [32]byte(sum.Sum(nil)); got != digest {
		return fmt.Errorf("the manifest from node %s has the digest %x, not %x", node, got, digest)
	}
	return w.Commit()
}
