package results

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"io"
	"os"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/sheaf-run/agent/data/cache"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// Keep passes data of a share's home to send, for a node that may read them. Whole files and manifests stay in the cache, so that each
// crosses the link once for all nodes. Other ranges are pieces of files, which have one reader each.
func (r *Reader) Keep(ctx context.Context, namespace string, req *wire.HomeInput, send func(io.Reader) error) error {
	whole := proto.CloneOf(req)
	var key cache.Key
	var offset, length int64
	switch part := req.Whole; {
	case req.Manifest != nil:
		key = manifestKey(req.Source, req.Manifest, req.Output)
	case part != nil && req.File != nil && req.File.Offset >= part.Offset:
		key = cache.Key{Source: "kept for " + namespace, Identity: "sha256:" + part.Sha256, Size: cache.UnknownSize}
		whole.File.Offset, whole.File.Length = part.Offset, part.Length
		offset, length = int64(req.File.Offset-part.Offset), int64(req.File.Length)
	default:
		return r.requestFromHome(ctx, req, send)
	}
	path, release, err := r.Cache.Get(ctx, key, func(ctx context.Context, w io.Writer) error { return r.fetchWhole(ctx, whole, w) })
	if err != nil {
		return err
	}
	defer release()
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	if _, err := f.Seek(offset, io.SeekStart); err != nil {
		return err
	}
	if length > 0 {
		return send(io.LimitReader(f, length))
	}
	return send(f)
}

// fetchWhole writes what a request names, and fails unless that has the digest of its part.
func (r *Reader) fetchWhole(ctx context.Context, req *wire.HomeInput, w io.Writer) error {
	sum := sha256.New()
	err := r.requestFromHome(ctx, req, func(data io.Reader) error {
		_, err := io.Copy(io.MultiWriter(w, sum), data)
		return err
	})
	if err == nil && req.Manifest == nil && hex.EncodeToString(sum.Sum(nil)) != req.Whole.Sha256 {
		return sheaf.Internal.New("the home has sent a corrupt file")
	}
	return err
}

func (r *Reader) requestFromHome(ctx context.Context, req *wire.HomeInput, use func(io.Reader) error) error {
	leader, _, err := r.Leader(ctx)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	req.Keeper = string(r.Node)
	stream, err := leader.ReadFromHome(ctx, req)
	if err != nil {
		return passOn(ctx, err)
	}
	return use(wire.NewDataReader(func() ([]byte, error) {
		piece, err := stream.Recv()
		return piece.GetData(), passOn(ctx, err)
	}))
}

// passOn returns the error of the leader as the reader is to see it. Another reader repeats a fetch that was cancelled.
func passOn(ctx context.Context, err error) error {
	s, isStatus := status.FromError(err)
	switch {
	case err == nil || !isStatus:
		return err
	case ctx.Err() != nil:
		return ctx.Err()
	case s.Code() == codes.Canceled: // the connection to a former leader was closed
		return status.Error(codes.Unavailable, s.Message())
	}
	return status.Error(wire.PassedOn(err), s.Message())
}
