// Package results opens results of other runs as inputs. It locates them, fetches their manifests, and reads
// their files from the nodes that have them, with tokens from the servers. All functions may be called
// concurrently.
package results

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"sync/atomic"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/sheaf-run/agent/client/stored"
	"github.com/sheaf-run/agent/client/swarm"
	"github.com/sheaf-run/agent/data/cache"
	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/data/source/merged"
	"github.com/sheaf-run/agent/internal/network/datatoken"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// Reader reads results.
type Reader struct {
	Node sheaf.NodeID // this node
	// Leader waits for the servers' leader.
	Leader func(ctx context.Context) (wire.ServersClient, uint64, error)
	// Peer connects to the service of another node.
	Peer func(id sheaf.NodeID) (client wire.NodesClient, done func(), err error)
	// Files reads the local outputs, and ReportResult reports a local merged manifest if it is gone or has another digest.
	Files        *stored.Files
	ReportResult func(run sheaf.RunID, attempt uint32, digest []byte)
	// Cache keeps manifests.
	Cache *cache.Cache
	// Swarm, if set, fetches shared files together with other nodes, and Logger reports when that fails.
	Swarm  *swarm.Peer
	Logger *slog.Logger

	// scattered is the last manifest of which a task has taken one part. The next tasks take the others, so each would decode all.
	scattered atomic.Pointer[decodedManifest]
}

type grantsKey struct{}

// WithGrants returns a context for reading results with tokens that the servers granted. Without tokens a node
// may read the results that are inputs of runs that it executes.
func WithGrants(ctx context.Context, grants map[sheaf.RunID][]byte) context.Context {
	return context.WithValue(ctx, grantsKey{}, grants)
}

// Open opens job:// sources. By now their URLs name a run.
func (r *Reader) Open(rawURL string) (source.Source, error) {
	run, name, ok := sheaf.CutResult(rawURL)
	if !ok || sheaf.CheckName("run", run) != nil || sheaf.CheckName("output", name) != nil {
		return nil, sheaf.Invalid.Errorf("source %q does not name an output of a job", rawURL).WithField("source").
			WithHint("write job://NAME/OUTPUT")
	}
	x := &result{reader: r, run: sheaf.RunID(run), output: name}
	return merged.New(merged.Config{Output: name, Manifest: x.manifest, Open: x.open, Corrupt: x.corrupt,
		OpenStored: x.openStored, FetchShared: x.sharedFetcher(x.openBlock)}), nil
}

// result is the result of one run.
type result struct {
	reader   *Reader
	run      sheaf.RunID
	output   string
	end      int       // if it is not 0, only partitions below it are read
	fixed    *location // if set, the servers are not asked
	pages    pageCache
	activity swarm.Activity
}

// queryOutputs reads the first message of the servers' list of outputs.
func (x *result) queryOutputs(ctx context.Context, req *wire.ReadOutputsRequest) (*wire.Outputs, error) {
	leader, _, err := x.reader.Leader(ctx)
	if err != nil {
		return nil, err
	}
	if grants, ok := ctx.Value(grantsKey{}).(map[sheaf.RunID][]byte); ok {
		ctx = datatoken.NewContext(ctx, grants[x.run])
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	req.Run, req.Node = string(x.run), string(x.reader.Node)
	stream, err := leader.ReadOutputs(ctx, req)
	if err != nil {
		return nil, leaderError(ctx, "find the result of run "+string(x.run), err)
	}
	out, err := stream.Recv()
	if errors.Is(err, io.EOF) {
		return &wire.Outputs{}, nil
	}
	if err != nil {
		return nil, leaderError(ctx, "find the result of run "+string(x.run), err)
	}
	if out.Share != "" && req.Result {
		return x.describeAtHome(ctx, keeperOf(out))
	}
	return out, nil
}

// manifest fetches the merged manifest into the cache and checks its digest.
func (x *result) manifest(ctx context.Context) (path string, release func(), err error) {
	path, err = withRetry(ctx, func(bool) (path string, err error) {
		path, release, err = x.cachedManifest(ctx)
		return path, err
	})
	return path, release, err
}

func (x *result) cachedManifest(ctx context.Context) (path string, release func(), err error) {
	sealed, err := x.queryOutputs(ctx, &wire.ReadOutputsRequest{Result: true})
	if err != nil {
		return "", nil, err
	}
	if sealed.Share != "" {
		return x.manifestFromHome(ctx, sealed)
	}
	digest := hex.EncodeToString(sealed.GetSealedDigest())
	return x.reader.Cache.Get(ctx, cache.NewKey("", "sha256:"+digest, cache.UnknownSize), func(ctx context.Context, w io.Writer) error {
		sum := sha256.New()
		if err := x.fetch(ctx, sealed, io.MultiWriter(w, sum)); err != nil {
			return fmt.Errorf("fetch the manifest of the result of run %s: %w", x.run, err)
		}
		if got := hex.EncodeToString(sum.Sum(nil)); got != digest {
			return x.damagedResult(sealed,
				sheaf.Unavailable.Errorf("the manifest of the result of run %s has the digest %s, not %s", x.run, got, digest))
		}
		return nil
	})
}

// damagedResult reports the merged manifest if it is on this node. Another node has reported its own.
func (x *result) damagedResult(sealed *wire.Outputs, cause error) error {
	if sheaf.NodeID(sealed.GetSealedNode()) == x.reader.Node {
		x.reader.ReportResult(x.run, sealed.GetSealedAttempt(), sealed.GetSealedDigest())
	}
	return stored.Damaged(cause)
}

func (x *result) fetch(ctx context.Context, sealed *wire.Outputs, w io.Writer) error {
	if sealed.GetSealedAttempt() == 0 { // the run had nothing to merge; the caller checks the digest
		return nil
	}
	node := sheaf.NodeID(sealed.GetSealedNode())
	if node == x.reader.Node {
		st, err := x.reader.Files.Run(x.run)
		if err != nil {
			return err
		}
		f, err := st.OpenMerged(sealed.GetSealedAttempt())
		if err != nil {
			return x.damagedResult(sealed, err)
		}
		defer f.Close()
		_, err = io.Copy(w, f)
		return err
	}
	peer, done, err := x.reader.Peer(node)
	if err != nil {
		return unreachableError{err}
	}
	defer done()
	ctx, cancel := context.WithCancel(datatoken.NewContext(ctx, sealed.GetToken()))
	defer cancel()
	stream, err := peer.ReadResult(ctx, &wire.ReadResultRequest{Run: string(x.run), MergeAttempt: sealed.GetSealedAttempt(),
		Digest: sealed.GetSealedDigest()})
	if err != nil {
		return nodeError(node, err)
	}
	for {
		piece, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return nodeError(node, err)
		}
		if _, err := w.Write(piece.GetData()); err != nil {
			return err
		}
	}
}

// rpcError wraps an error of a call and keeps the class that the other side gave it.
func rpcError(step string, err error) error {
	class := sheaf.Unavailable
	switch status.Code(err) {
	case codes.Canceled, codes.DeadlineExceeded:
		return fmt.Errorf("%s: %w", step, err)
	case codes.PermissionDenied:
		class = sheaf.Denied
	}
	return class.New(step + ": " + status.Convert(err).Message())
}
