package link

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/server/control"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/multiregion/share"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// SendManifest sends the chunks of a run's sealed manifest that a region may have, starting with number `from`, and its seal.
func SendManifest(store *state.Store, r *state.Run, region string, from int, send func(*wire.PutManifestRequest) error) (err error) {
	m := &r.Manifest
	if !m.Sealed {
		return sheaf.Unavailable.Errorf("the files of run %s are not listed yet", r.ID)
	}
	chunks, root := r.SharedChunks(region), r.SharedRoot(region)
	for i := from; i < len(chunks); i++ {
		k := &wire.ManifestChunk{Run: string(r.ID), SplitAttempt: m.Attempt, Sequence: uint32(i), First: chunks[i].First,
			Count: chunks[i].Count, Data: m.Root[:]}
		if chunks[i].Index >= 0 {
			if k.Data, err = store.Chunk(r, chunks[i].Index); err != nil {
				return err
			}
		}
		if err := send(&wire.PutManifestRequest{Body: &wire.PutManifestRequest_Chunk{Chunk: k}}); err != nil {
			return err
		}
	}
	seal := &wire.ManifestSeal{Run: string(r.ID), SplitAttempt: m.Attempt, Chunks: uint32(len(chunks)), Partitions: m.Partitions,
		Root: root[:], Bytes: m.Bytes, Largest: m.Largest}
	switch {
	case r.Share != nil: // a listing; its warnings may name files, so no third region gets them
		seal.Warnings, seal.ImageDigest, seal.Results, seal.Broadcasts = m.Warnings, r.Image, m.Results, m.Broadcasts
	case !r.Job.Reuse:
		seal.ImageDigest = r.Image
	}
	return send(&wire.PutManifestRequest{Body: &wire.PutManifestRequest_Seal{Seal: seal}})
}

// copyManifests copies the lists of files that shares of this home are missing, one after the other.
func (s *session) copyManifests(ctx context.Context, home wire.RegionsClient) error {
	for {
		for r := range s.Store.Snapshot().LiveRuns() {
			if r.WaitsForFiles() && r.Share.Home == s.home {
				if err := s.copyManifest(ctx, home, r); err != nil {
					return fmt.Errorf("copy the files of run %s from region %s: %w", r.ID, s.home, err)
				}
			}
		}
		if err := control.Await(ctx, 0, s.shareOpened, nil); err != nil {
			return err
		}
	}
}

func (s *session) copyManifest(ctx context.Context, home wire.RegionsClient, r *state.Run) error {
	stream, err := home.CopyManifest(ctx,
		&wire.CopyManifestRequest{Run: string(r.ID), Created: r.Share.Created, First: uint32(len(r.Manifest.Chunks))})
	if err != nil {
		return err
	}
	for {
		m, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return err
		}
		c := &fsm.ChangeShare{Run: string(r.ID), Created: r.Share.Created, Chunk: m.GetChunk(), Seal: m.GetSeal()}
		err = s.apply(ctx, fsm.NewCommand(c))
		if sheaf.ClassOf(err) == sheaf.NotFound {
			return nil // the run was deleted meanwhile
		}
		if err != nil {
			return err
		}
	}
	wait.Notify(s.heartbeatDue)
	return nil
}

// listingID returns the ID of the run that lists inputs for a split attempt of another region.
func listingID(home string, req *wire.ListInputsRequest) string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%s %s %s %d %d %d", home, req.Cluster, req.Run, req.Created, req.Epoch, req.SplitAttempt))
	return "listing-" + hex.EncodeToString(sum[:10])
}

// reportWaitAfter is how long a listing may wait before its home learns the reason.
const reportWaitAfter = 3 * time.Second

// errListingGone is returned for a listing that was ended or deleted here. Its home has to begin another one.
var errListingGone = status.Error(codes.Aborted, "the region has ended the listing")

// List has the nodes of this region list inputs for a run of another region, and sends the manifest.
func (l *Links) List(ctx context.Context, home string, req *wire.ListInputsRequest, send func(*wire.PutManifestRequest) error) error {
	id := listingID(home, req)
	origin := &fsm.Share{Home: home, Cluster: req.Cluster, Epoch: req.Epoch, Created: req.Created, Lists: req.Run,
		First: req.FirstPartition, SparesOldStamps: req.SparesOldStamps}
	if err := l.admit(home, sheaf.RunID(req.Run), sheaf.RunID(id), req.JobJson, func() error {
		return l.apply(ctx, fsm.NewCommand(&fsm.RegisterJob{Run: id, JobJson: req.JobJson, Share: origin}))
	}); err != nil {
		if l.Store.Snapshot().Tombstone(sheaf.RunID(id)) != nil {
			return errListingGone
		}
		return err
	}
	if req.Once {
		defer l.deleteListing(context.WithoutCancel(ctx), sheaf.RunID(id))
	}
	ticker := time.NewTicker(reportWaitAfter)
	defer ticker.Stop()
	for {
		snap := l.Store.Snapshot()
		_, changed := snap.WatchRunsOf(state.AllNamespaces)
		r := snap.Run(sheaf.RunID(id))
		switch {
		case r == nil, r.Status == sheaf.RunCancelled:
			return errListingGone
		case r.Manifest.Sealed:
			return SendManifest(l.Store, r, home, 0, send)
		case r.Status.Terminal():
			return sheaf.Invalid.New(r.Error)
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-changed:
		case <-ticker.C:
			l.touchListing(r.ID)
			if _, reason := l.Placement.Explain(snap, r); !r.Split.Active && len(reason) > 0 { // the home shows it, and retries
				return sheaf.Unavailable.New(strings.Join(reason, "; "))
			}
		}
	}
}

// deleteListing deletes a listing that nobody will request again. If that fails, the sweep does it later.
func (l *Links) deleteListing(ctx context.Context, id sheaf.RunID) {
	ctx, cancel := context.WithTimeout(ctx, registerTimeout)
	defer cancel()
	if r := l.Store.Snapshot().Run(id); r != nil {
		for _, c := range share.Finish(r, sheaf.RunCancelled, true) {
			_ = l.apply(ctx, c)
		}
	}
}
