package merge

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/sheaf-run/agent/data/output"
	"github.com/sheaf-run/agent/data/publish"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/internal/tempfile"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
)

// cleanTimeout bounds the deletion of files written by an attempt that is no longer wanted: its client may be
// shutting down. The next attempt deletes the rest.
const cleanTimeout = 10 * time.Second

// awaitHead returns the first message of the servers' list of outputs. It has the destination of the result, and whether an
// earlier run has merged the same outputs.
func (m *Merge) awaitHead(ctx context.Context) (*wire.Outputs, error) {
	if m.Job.Publish == nil && !m.Job.Reuse {
		return nil, nil
	}
	for {
		head, err := m.readHead(ctx)
		switch {
		case err == nil:
			return head, nil
		case ctx.Err() != nil:
			return nil, ctx.Err()
		case status.Code(err) == codes.Aborted:
			return nil, ErrSuperseded
		case isPermanent(err) || status.Code(err) == codes.Unknown:
			return nil, err
		}
		if err := wait.Sleep(ctx, retryDelay); err != nil {
			return nil, err
		}
	}
}

// readHead reads the first message of the servers' list.
func (m *Merge) readHead(ctx context.Context) (*wire.Outputs, error) {
	return m.readHeadFrom(ctx, 0, false)
}

// readHeadFrom reads the first message of the list, starting at a partition; with nonEmpty, the first one that lists any partitions.
func (m *Merge) readHeadFrom(ctx context.Context, partition int, nonEmpty bool) (*wire.Outputs, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	leader, _, err := m.Leader(ctx)
	if err != nil {
		return nil, err
	}
	stream, err := leader.ReadOutputs(ctx, m.request(uint32(partition)))
	if err != nil {
		return nil, err
	}
	for {
		head, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return nil, nil
		}
		if err != nil || !nonEmpty || len(head.Partition) > 0 {
			return head, err
		}
	}
}

// publish writes the result, has it sealed, and publishes the manifest. If an earlier attempt has sealed the
// result, it only publishes the manifest.
func (m *Merge) publish(ctx context.Context, head *wire.Outputs) error {
	dest, err := m.Destinations.Open(head.GetPublish())
	if err != nil {
		return err
	}
	defer func() { _ = dest.Close() }() // nothing is buffered
	attempt, digest := head.GetSealedAttempt(), head.GetSealedDigest()
	if attempt == 0 {
		req, err := m.write(ctx, dest, head)
		if err != nil {
			m.discard(ctx, dest)
			return err
		}
		if err := m.seal(ctx, req); err != nil {
			// After any other error the result may be sealed.
			if errors.Is(err, ErrSuperseded) {
				m.discard(ctx, dest)
			}
			return err
		}
		attempt, digest = m.Attempt, req.Digest
	}
	err = publish.Finish(ctx, dest, m.Run, attempt, hex.EncodeToString(digest))
	if errors.Is(err, publish.ErrStale) {
		return ErrSuperseded
	}
	if err == nil && m.Job.Publish.Latest {
		err = publish.SetLatest(ctx, dest, m.Run, head.GetCreated())
	}
	if err != nil {
		return fmt.Errorf("publish to %s: %w", head.GetPublish(), err)
	}
	return m.seal(ctx, &wire.SealResultRequest{
		Run: string(m.Run), Generation: m.Generation, MergeAttempt: m.Attempt, Node: string(m.Node), Digest: digest, Published: true,
	})
}

// write merges the outputs and writes the result's files to their destination.
func (m *Merge) write(ctx context.Context, dest publish.Destination, head *wire.Outputs) (*wire.SealResultRequest, error) {
	req, err := m.merge(ctx)
	if err != nil {
		return nil, err
	}
	manifest, err := m.openPublished()
	if err != nil {
		return nil, err
	}
	defer manifest.Close()
	var submitted time.Time
	if ms := head.GetSubmittedMs(); ms > 0 { // servers below level 14 send none
		submitted = time.UnixMilli(ms).UTC()
	}
	var holders publish.Holders
	if len(head.GetPublishGrant()) > 0 { // older servers sign none
		holders = m.publishOnHolder
	}
	req.Root, err = publish.Write(ctx, dest, publish.Input{
		Run: m.Run, Job: m.Job.Name, Generation: m.Generation, Attempt: m.Attempt, Result: hex.EncodeToString(req.Digest),
		Missing: head.GetMissing(), Submitted: submitted, Params: m.Job.Params(), Manifest: manifest, Open: m.open, Dir: m.Dir,
		Holders: holders, Node: m.Node, Copy: m.copyObject, IsDirect: m.Job.Publish.Direct,
		Outputs: m.Job.PublishedOutputs(), MakeFolders: m.Job.Publish.IsSelective(),
		OnCorrupt: func(f *sheaf.File, p sheaf.Part) { m.verify(ctx, f, p) },
	})
	if err != nil {
		return nil, fmt.Errorf("publish to %s: %w", m.Job.Publish.To, err)
	}
	return req, nil
}

// openPublished returns the lines of the merged manifest that are to be published. Nothing else reaches the destination.
func (m *Merge) openPublished() (*os.File, error) {
	merged, err := m.Store.OpenMerged(m.Attempt)
	if err != nil || !m.Job.Publish.IsSelective() {
		return merged, err
	}
	defer merged.Close()
	selected, err := tempfile.Create(m.Dir)
	if err != nil {
		return nil, fmt.Errorf("select the outputs to publish: %w", err)
	}
	err = output.CopyOutputs(selected, merged, *m.Job.Publish.Outputs...)
	if err == nil {
		_, err = selected.Seek(0, io.SeekStart)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("select the outputs to publish: %w", err), selected.Close())
	}
	return selected, nil
}

// discard deletes the files that this attempt has written.
func (m *Merge) discard(ctx context.Context, dest publish.Destination) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanTimeout)
	defer cancel()
	if err := publish.Discard(ctx, dest, m.Run, m.Attempt); err != nil {
		m.Logger.Warn("cannot delete the files of an abandoned merge", "run", m.Run, "attempt", m.Attempt, "error", err)
	}
}
