package transfer

import (
	"context"
	"errors"
	"io"
	"os"

	"golang.org/x/sync/errgroup"

	"github.com/sheaf-run/agent/data/output"
	"github.com/sheaf-run/agent/data/output/store"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// Checkpoint is a saved checkpoint. It is in Store if that is set, and else on Peer.
type Checkpoint struct {
	Run    sheaf.RunID
	Key    store.Key
	Digest [32]byte
	Store  *store.Run
	Peer   wire.NodesClient
}

// Restore copies the checkpoint into an empty directory and verifies it. If the task may run as another user than the client, every
// user gets the permissions of the owner. If the checkpoint is corrupt, the error has the class Invalid.
func (c *Checkpoint) Restore(ctx context.Context, dir string) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	encoded, err := c.manifest(ctx)
	if err != nil {
		return err
	}
	m, err := output.Decode(encoded)
	if err != nil || output.Digest(encoded) != c.Digest {
		return sheaf.Invalid.New("its manifest is not the one that was saved")
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer func() { _ = root.Close() }()
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(maxConcurrentFiles)
	for _, f := range m.Files {
		f.Mode |= 0o600 // until applyMetadata
		g.Go(func() error {
			if c.Store == nil || f.Link != "" {
				return writeFile(root, f, remoteFile(ctx, c.Peer, string(c.Run), c.Key, f))
			}
			from, _, err := c.Store.OpenWithSize(c.Key, f.Output, f.Path)
			if err != nil {
				return err
			}
			return errors.Join(writeFile(root, f, from), from.Close())
		})
	}
	if err := g.Wait(); err != nil {
		return err
	}
	return applyMetadata(root)
}

func (c *Checkpoint) manifest(ctx context.Context) ([]byte, error) {
	if c.Store != nil {
		rec, err := c.Store.Record(c.Key.Partition, c.Key.Attempt)
		return rec.Manifest, err
	}
	recv, err := wire.Records(ctx, c.Peer, &wire.ReadRecordsRequest{
		Run: string(c.Run), First: []uint32{uint32(c.Key.Partition)}, Count: []uint32{1}, Attempt: []uint32{c.Key.Attempt},
	}, wire.MaxManifest)
	if err != nil {
		return nil, err
	}
	rec, err := recv()
	return rec.GetManifestJson(), err
}

// remoteFile returns the content of a file on another node. The first read requests it.
func remoteFile(ctx context.Context, peer wire.NodesClient, run string, k store.Key, f sheaf.File) io.Reader {
	var stream wire.Nodes_ReadFileClient
	return wire.NewDataReader(func() (_ []byte, err error) {
		if stream == nil {
			req := &wire.ReadFileRequest{Run: run, Partition: uint32(k.Partition), Attempt: k.Attempt, Output: f.Output,
				Path: []byte(f.Path)}
			if stream, err = peer.ReadFile(ctx, req); err != nil {
				return nil, err
			}
		}
		p, err := stream.Recv()
		return p.GetData(), err
	})
}
