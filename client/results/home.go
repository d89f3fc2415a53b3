package results

import (
	"context"
	"encoding/hex"
	"fmt"
	"io"

	"google.golang.org/protobuf/proto"

	"github.com/sheaf-run/agent/data/cache"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// The uploads and results of a share are in its home region. This file is the reader's side, and keeper.go that of the node which fetches
// them for the region.

// maxDescription limits the list of an upload's packs.
const maxDescription = 64 << 20

// readFromHome requests data through a keeper. It waits for the first piece, which shows whether the data are there.
func (x *result) readFromHome(ctx context.Context, keeper location, req *wire.HomeInput) (*remoteFile, error) {
	req.Run, req.Source, req.Output = keeper.share, string(x.run), x.output
	r, err := x.openStream(ctx, keeper, func(ctx context.Context, peer wire.NodesClient) (pieceStream, error) {
		return peer.ReadFromHome(ctx, req)
	})
	if isUnreachable(err) {
		err = fmt.Errorf("the data of the run's home cannot be reached: %w", err)
	}
	return r, err
}

// describeAtHome returns what the servers of the home would reply to a request with result.
func (x *result) describeAtHome(ctx context.Context, keeper location) (*wire.Outputs, error) {
	r, err := x.readFromHome(ctx, keeper, &wire.HomeInput{})
	if err != nil {
		return nil, err
	}
	defer r.Close()
	data, err := io.ReadAll(io.LimitReader(r, maxDescription))
	if err != nil {
		return nil, err
	}
	description := &wire.Outputs{}
	if err := proto.Unmarshal(data, description); err != nil {
		return nil, fmt.Errorf("read the description of %s: %w", x.run, err)
	}
	description.Share, description.Keeper, description.Token = keeper.share, string(keeper.node), keeper.token
	return description, nil
}

// manifestFromHome fetches the lines of the result's output into the cache. The home has checked the digest.
func (x *result) manifestFromHome(ctx context.Context, sealed *wire.Outputs) (path string, release func(), err error) {
	return x.reader.Cache.Get(ctx, manifestKey("", sealed.SealedDigest, x.output), func(ctx context.Context, w io.Writer) error {
		if sealed.SealedAttempt == 0 { // the run had nothing to merge
			return nil
		}
		r, err := x.readFromHome(ctx, keeperOf(sealed), &wire.HomeInput{Manifest: sealed.SealedDigest})
		if err != nil {
			return err
		}
		defer r.Close()
		_, err = io.Copy(w, r)
		return err
	})
}

func manifestKey(scope string, digest []byte, output string) cache.Key {
	return cache.NewKey("lines of "+scope, hex.EncodeToString(digest)+" "+output, cache.UnknownSize)
}

// keeperOf returns the keeper that a reply of the servers names.
func keeperOf(outs *wire.Outputs) location {
	return location{node: sheaf.NodeID(outs.Keeper), share: outs.Share, token: outs.Token}
}
