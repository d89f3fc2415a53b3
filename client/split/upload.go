package split

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/sheaf-run/agent/data/shard"
	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// maxUnacked bounds the unacknowledged chunks to 2 MiB, so that neither side buffers a whole manifest.
	maxUnacked = 32
	// retryDelay is the wait before an interrupted upload resumes.
	retryDelay = 200 * time.Millisecond
)

// ErrSuperseded is returned when the servers no longer consider this split attempt valid: nobody waits for
// it.
var ErrSuperseded = errors.New("the split attempt is no longer valid")

// Upload is one split execution.
type Upload struct {
	Run     sheaf.RunID
	Attempt uint32
	Node    sheaf.NodeID
	Job     *sheaf.Job
	Rows    Rows // nil if the job needs or has none
	Sources source.Config
	Dir     string // for the spool
	// First is the number of the first partition: the manifest may continue another one.
	First int
	// Image is the digest to which this node resolved the job's image or module; empty if it has not.
	Image string
	// Leader waits for the servers' leader and the session's number there.
	Leader func(ctx context.Context) (wire.ServersClient, uint64, error)

	locality *wire.Locality // set with the seal
}

// Do splits and uploads. It returns nil when the manifest is sealed.
func (u *Upload) Do(ctx context.Context) error {
	sp, err := newSpool(u.Dir)
	if err != nil {
		return err
	}
	defer sp.close()
	seal := &wire.ManifestSeal{Run: string(u.Run), SplitAttempt: u.Attempt, Node: string(u.Node)}
	var userErr error // why the split failed; it also ends the upload
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error {
		userErr = u.produce(ctx, sp, seal)
		return userErr
	})
	g.Go(func() error { return u.send(ctx, sp, seal) })
	err = g.Wait()
	if userErr != nil && !errors.Is(userErr, context.Canceled) {
		return userErr
	}
	return err
}

func (u *Upload) produce(ctx context.Context, sp *spool, seal *wire.ManifestSeal) (err error) {
	if seal.Results, err = resolveLatest(ctx, u.Job, u.Sources); err != nil {
		return err
	}
	job := u.Job.WithResults(seal.Results)
	w := shard.NewWriter(sp.add)
	w.StartAt(u.First)
	if u.Job.Reuse {
		if w.Prints, err = Fingerprinter(ctx, u.Job, u.Sources); err != nil {
			return err
		}
	}
	var large shard.Largest
	locator := newLocator(u.Job, u.Sources)
	defer locator.close()
	stats, err := List(ctx, job, u.Rows, u.Sources, func(v *shard.View) error {
		if v.Index == 0 {
			seal.Broadcasts = broadcastIdentities(job, v)
		}
		v.Index += u.First
		locator.add(ctx, v)
		large.Add(v.Index, v.Bytes)
		return w.Add(v)
	})
	if err != nil {
		return err
	}
	chunks, root, err := w.Close()
	if err != nil {
		return err
	}
	seal.Chunks = uint32(chunks)
	seal.Partitions = uint32(stats.Partitions)
	seal.Root = root[:]
	seal.Bytes = uint64(stats.Bytes)
	seal.Warnings = stats.Warnings
	seal.ImageDigest = u.Image
	seal.Largest = large.Partitions()
	u.locality = locator.result()
	sp.finish()
	return nil
}

// send uploads the spool until the manifest is sealed, over as many streams as needed.
func (u *Upload) send(ctx context.Context, sp *spool, seal *wire.ManifestSeal) error {
	acked := 0
	for {
		err := u.sendOnce(ctx, sp, seal, &acked)
		switch {
		case err == nil:
			return nil
		case ctx.Err() != nil:
			return ctx.Err()
		}
		switch status.Code(err) {
		case codes.Aborted:
			return ErrSuperseded
		case codes.InvalidArgument:
			return sheaf.Invalid.New(status.Convert(err).Message())
		case codes.NotFound, codes.PermissionDenied, codes.AlreadyExists, codes.OutOfRange:
			return fmt.Errorf("upload the shard manifest: %w", err)
		}
		if err := wait.Sleep(ctx, retryDelay); err != nil {
			return err
		}
	}
}

func (u *Upload) sendOnce(ctx context.Context, sp *spool, seal *wire.ManifestSeal, acked *int) error {
	leader, session, err := u.Leader(ctx)
	if err != nil {
		return err
	}
	g, ctx := errgroup.WithContext(ctx)
	stream, err := leader.PutManifest(ctx)
	if err != nil {
		return err
	}
	var stored atomic.Int64
	stored.Store(int64(*acked))
	progress := make(chan struct{}, 1)
	g.Go(func() error {
		for {
			m, err := stream.Recv()
			if err != nil {
				return err
			}
			if m.GetSealed() {
				return errSealed
			}
			stored.Store(int64(m.GetContiguous()))
			wait.Notify(progress)
		}
	})
	g.Go(func() error {
		for i := *acked; ; i++ {
			for i-int(stored.Load()) >= maxUnacked {
				select {
				case <-progress:
				case <-ctx.Done():
					return ctx.Err()
				}
			}
			e, data, ok, err := sp.get(ctx, i)
			if err != nil {
				return err
			}
			if !ok {
				break
			}
			m := &wire.ManifestChunk{Run: string(u.Run), SplitAttempt: u.Attempt, Sequence: uint32(i), First: e.first, Count: e.count,
				Data: data, Session: session, Node: string(u.Node)}
			if err := stream.Send(&wire.PutManifestRequest{Body: &wire.PutManifestRequest_Chunk{Chunk: m}}); err != nil {
				return nil // the receiving side reports the reason
			}
		}
		seal.Session = session
		last := &wire.PutManifestRequest{Body: &wire.PutManifestRequest_Seal{Seal: seal}, Locality: u.locality}
		_ = stream.Send(last) // the receiving side reports errors
		return nil
	})
	err = g.Wait()
	*acked = int(stored.Load())
	if errors.Is(err, errSealed) {
		return nil
	}
	return err
}

// errSealed ends the stream's goroutines after the seal.
var errSealed = errors.New("sealed")
