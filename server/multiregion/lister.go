package multiregion

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/server/control"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/multiregion/link"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/server/state/table"
	"github.com/sheaf-run/agent/sheaf"
)

// splitFailedPrefix starts the error of a run whose split failed. A region of any version returns that error for a failed listing, and
// the home adds the prefix again.
const splitFailedPrefix = "splitting failed: "

var errEmptyPart = errors.New("it sent neither a chunk nor a seal")

// Hub is the part of the regions' sessions that a Lister uses.
type Hub interface {
	Connected(node sheaf.NodeID) bool
	Unsupported(region sheaf.NodeID, r *state.Run) string
	MaySpareOldStamps(snap *state.Snapshot, r *state.Run) bool
}

// Lister has other regions list the inputs that only they can read. The log has the split attempts, so that a new leader repeats the
// request, and each region resumes. Call Wake when such a split may have been placed or ended.
type Lister struct {
	control.Loop
	hub        Hub
	federation link.Federation

	mu       sync.Mutex
	listings map[sheaf.RunID]*listing

	planned sync.Map // *state.Run by ID; see [Lister.Planned]
}

// listing is one split attempt in another region.
type listing struct {
	run     sheaf.RunID
	region  string
	attempt uint32
	cancel  context.CancelFunc
	problem string // why the latest request failed; guarded by Lister.mu
}

// active reports whether the log still has this split attempt.
func (x *listing) active(snap *state.Snapshot) bool {
	r := snap.Run(x.run)
	return r != nil && r.Split.Active && r.Split.Attempt == x.attempt
}

// NewLister returns the lister of a term. It must not be run if federation is nil.
func NewLister(env control.Env, hub Hub, federation link.Federation) *Lister {
	return &Lister{Loop: control.NewLoop(env), hub: hub, federation: federation, listings: map[sheaf.RunID]*listing{}}
}

// listingRegion returns the region that is listing the inputs of a run, or "".
func listingRegion(snap *state.Snapshot, r *state.Run) string {
	if r.Spread != nil && r.Split.Active {
		if n := snap.NodeByNumber(r.Split.Node); n != nil {
			return n.Remote
		}
	}
	return ""
}

// WaitReasons describes the listing that a run waits for, if any.
func (l *Lister) WaitReasons(snap *state.Snapshot, r *state.Run) []string {
	region := listingRegion(snap, r)
	if region == "" {
		return nil
	}
	reason := fmt.Sprintf("region %s lists its inputs", region)
	l.mu.Lock()
	defer l.mu.Unlock()
	if x := l.listings[r.ID]; x != nil && x.problem != "" {
		reason += "; the last attempt failed: " + x.problem
	}
	return []string{reason}
}

// Run starts and stops listings as the log requires, until ctx is done.
func (l *Lister) Run(ctx context.Context) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	return l.Reconcile(ctx, "cannot have a region list its inputs", func(ctx context.Context) (time.Duration, error) {
		snap := l.Snapshot()
		l.mu.Lock()
		defer l.mu.Unlock()
		for id, x := range l.listings {
			if !x.active(snap) {
				x.cancel()
				delete(l.listings, id)
			}
		}
		for r := range snap.LiveRuns() {
			if region := listingRegion(snap, r); region != "" && l.listings[r.ID] == nil {
				ctx, cancel := context.WithCancel(ctx)
				x := &listing{run: r.ID, region: region, attempt: r.Split.Attempt, cancel: cancel}
				l.listings[r.ID] = x
				wg.Go(func() { l.runListing(ctx, x) })
			}
		}
		return 0, nil
	})
}

// runListing repeats the request to a region until its manifest is stored or ctx is done.
func (l *Lister) runListing(ctx context.Context, x *listing) {
	defer x.cancel()
	for {
		err := l.fetchManifest(ctx, x)
		if ctx.Err() != nil || !x.active(l.Snapshot()) {
			return
		}
		var outcome sheaf.Outcome
		switch status.Code(err) {
		case codes.InvalidArgument, codes.PermissionDenied:
			outcome = sheaf.OutcomeFailed
		case codes.Aborted:
			outcome = sheaf.OutcomeLost
		}
		if outcome != 0 {
			err = l.commitFailure(ctx, x, outcome, status.Convert(err).Message())
			if err == nil || ctx.Err() != nil {
				return
			}
		}
		l.Logger.Debug("cannot get the listing of a region", "run", x.run, "region", x.region, "error", err)
		l.mu.Lock()
		x.problem = status.Convert(err).Message()
		l.mu.Unlock()
		if wait.Sleep(ctx, control.RetryDelay) != nil {
			return
		}
	}
}

// fetchManifest requests a listing once, and writes the parts of its manifest to the log.
func (l *Lister) fetchManifest(ctx context.Context, x *listing) error {
	snap, node := l.Snapshot(), sheaf.RegionNode(x.region)
	r := snap.Run(x.run)
	if r == nil {
		return nil
	}
	if !l.hub.Connected(node) {
		return errors.New("it has no session")
	}
	if reason := l.hub.Unsupported(node, r); reason != "" {
		return status.Error(codes.InvalidArgument, reason)
	}
	conn, err := l.federation.Connect(x.region)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // closes the stream if a part cannot be stored
	stream, err := wire.NewRegionsClient(conn).ListInputs(ctx, &wire.ListInputsRequest{
		Run: string(x.run), Created: r.Created, Cluster: snap.Cluster().ID, Epoch: snap.Epoch(), SplitAttempt: x.attempt,
		JobJson: state.EncodeJob(r.ListingJob(x.region)), FirstPartition: r.FirstListed(),
		SparesOldStamps: l.hub.MaySpareOldStamps(snap, r),
	})
	for err == nil {
		var part *wire.PutManifestRequest
		if part, err = stream.Recv(); err == nil {
			err = l.storePart(ctx, x, part)
		}
	}
	if errors.Is(err, io.EOF) { // after a seal the listing is no longer active, and the caller ignores the error
		return errors.New("the list of its files is incomplete")
	}
	return err
}

func (l *Lister) storePart(ctx context.Context, x *listing, part *wire.PutManifestRequest) (err error) {
	n := l.Snapshot().Node(sheaf.RegionNode(x.region))
	switch chunk, seal := part.GetChunk(), part.GetSeal(); {
	case n == nil:
		err = errors.New("the region was removed")
	case chunk != nil:
		chunk.Run, chunk.SplitAttempt, chunk.Node, chunk.Session = string(x.run), x.attempt, string(n.ID), n.Session
		_, err = l.Propose(ctx, &fsm.PutChunk{Chunk: chunk})
	case seal != nil:
		seal.Run, seal.SplitAttempt, seal.Node, seal.Session = string(x.run), x.attempt, string(n.ID), n.Session
		_, err = l.Propose(ctx, &fsm.SealManifest{Seal: seal})
	default:
		err = errEmptyPart
	}
	return err
}

// commitFailure logs that a region has lost a listing, or has failed it as often as the job allows.
func (l *Lister) commitFailure(ctx context.Context, x *listing, outcome sheaf.Outcome, message string) error {
	n := l.Snapshot().Node(sheaf.RegionNode(x.region))
	if n == nil {
		return nil
	}
	message = fmt.Sprintf("region %s: %s", x.region, strings.TrimPrefix(message, splitFailedPrefix))
	_, err := l.Propose(ctx, &fsm.CommitPartitions{Results: []*wire.Results{{
		Run: string(x.run), Kind: wire.Kind_KIND_SPLIT, Node: string(n.ID), Session: n.Session,
		Partition: []uint32{0}, Attempt: []uint32{x.attempt}, Outcome: []byte{byte(outcome)}, Failure: []byte{byte(sheaf.FailStage)},
		ExitCode: []int32{-1}, StartedMs: []int64{0}, DurationMs: []uint32{0}, CpuMs: []uint32{0}, PeakMemoryKib: []uint32{0},
		Digest: make([]byte, len(table.Digest{})), Text: []*wire.Text{{Message: message}},
	}}})
	return err
}
