package results

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	"github.com/sheaf-run/agent/client/swarm"
	"github.com/sheaf-run/agent/data/source/merged"
	"github.com/sheaf-run/agent/internal/network/datatoken"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// minMeanPartBytes keeps files of many small parts out of swarms. Each part costs a request, and they come from all nodes anyway.
const minMeanPartBytes = 64 << 10

// sharedFetcher returns the function that fetches a file in a swarm, or nil if this node joins none. open reads from the holders.
func (x *result) sharedFetcher(open merged.OpenFunc) merged.FetchSharedFunc {
	if x.reader.Swarm == nil {
		return nil
	}
	return func(ctx context.Context, f *sheaf.File, to *os.File, verify func(io.Reader) error) error {
		file, err := x.describe(ctx, f)
		if err != nil {
			return err
		}
		file.Verify = verify
		file.Connect = func(ctx context.Context) (wire.Nodes_SwarmClient, error) { return x.connect(ctx, f.Parts[0]) }
		file.Open = func(ctx context.Context, peer sheaf.NodeID, part int, offset, length int64) (io.ReadCloser, error) {
			if peer == "" || file.Parts[part].IsLocal {
				return open(ctx, f, f.Parts[part], offset, length)
			}
			req := &wire.ReadSharedRequest{Key: file.Key[:], Part: uint32(part), Offset: offset, Length: length}
			return x.readShared(ctx, peer, f.Parts[part], req)
		}
		err = x.reader.Swarm.Fetch(ctx, file, to)
		if err != nil && ctx.Err() == nil {
			x.reader.Logger.Info("cannot fetch a file from its other readers; reading it from its holder", "file", f.Path, "error", err)
		}
		return err
	}
}

// describe returns the parts and the key of a file, or errors.ErrUnsupported if a swarm would not help.
func (x *result) describe(ctx context.Context, f *sheaf.File) (*swarm.File, error) {
	if int64(len(f.Parts)) > f.Size/minMeanPartBytes {
		return nil, errors.ErrUnsupported
	}
	file, key, start := &swarm.File{Activity: &x.activity}, sha256.New(), int64(0)
	for _, p := range f.Parts {
		loc, err := x.locate(ctx, p.Partition, false)
		if err != nil {
			return nil, err
		}
		if loc.share != "" { // the keeper serves it
			return nil, errors.ErrUnsupported
		}
		_, _ = fmt.Fprintln(key, loc.run, p.SHA256, p.Offset, p.Size) // never fails
		file.Parts = append(file.Parts, swarm.Part{Start: start, Size: p.Size, Run: loc.run, IsLocal: loc.node == x.reader.Node})
		start += p.Size
	}
	if start != f.Size || !slices.ContainsFunc(file.Parts, func(p swarm.Part) bool { return !p.IsLocal }) {
		return nil, errors.ErrUnsupported
	}
	key.Sum(file.Key[:0])
	return file, nil
}

// connect opens the stream of a swarm to the holder of a part. It lasts as long as ctx.
func (x *result) connect(ctx context.Context, p sheaf.Part) (wire.Nodes_SwarmClient, error) {
	loc, err := x.locate(ctx, p.Partition, false)
	if err != nil {
		return nil, err
	}
	holder, err := x.dialInRegion(ctx, loc.node)
	if err != nil {
		return nil, err
	}
	return holder.Swarm(datatoken.NewContext(ctx, loc.token))
}

// dialInRegion connects to a node until ctx is done. Other regions offer only their outputs.
func (x *result) dialInRegion(ctx context.Context, node sheaf.NodeID) (wire.NodesClient, error) {
	if sheaf.IsRegionNode(node) {
		return nil, sheaf.Unsupported.New("it is stored in another region")
	}
	client, done, err := x.reader.Peer(node)
	if err == nil {
		context.AfterFunc(ctx, done)
	}
	return client, err
}

// readShared reads a range from a peer. The call lasts as long as ctx, which the swarm limits.
func (x *result) readShared(ctx context.Context, node sheaf.NodeID, p sheaf.Part, req *wire.ReadSharedRequest) (io.ReadCloser, error) {
	loc, err := x.locate(ctx, p.Partition, false)
	if err != nil {
		return nil, err
	}
	peer, err := x.dialInRegion(ctx, node)
	if err != nil {
		return nil, err
	}
	stream, err := peer.ReadShared(datatoken.NewContext(ctx, loc.token), req)
	if err != nil {
		return nil, err
	}
	return io.NopCloser(wire.NewDataReader(func() ([]byte, error) {
		piece, err := stream.Recv()
		return piece.GetData(), err
	})), nil
}
