package leader

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/sheaf-run/agent/internal/wire"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/scheduler"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/server/state/table"
	"github.com/sheaf-run/agent/sheaf"
)

// ListIn has another region list inputs, and passes on the parts of the manifest.
type ListIn func(ctx context.Context, region string, req *wire.ListInputsRequest, store func(*wire.PutManifestRequest) error) error

// listings tracks which regions list inputs that only they can read. The log has the split attempts, so that a new leader
// asks again, and each region continues.
type listings struct {
	mu   sync.Mutex
	all  map[sheaf.RunID]*listing
	wake chan struct{} // of size 1
}

// listing is one split attempt in another region.
type listing struct {
	region  string
	attempt uint32
	stop    context.CancelFunc
	why     string // why the latest request failed
}

func newListings() *listings {
	return &listings{all: map[sheaf.RunID]*listing{}, wake: make(chan struct{}, 1)}
}

// problem returns why a region does not list the inputs of a run, or "".
func (l *listings) problem(run sheaf.RunID) string {
	l.mu.Lock()
	defer l.mu.Unlock()
	if x := l.all[run]; x != nil {
		return x.why
	}
	return ""
}

// keepListings starts and stops the listings of other regions as the log requires.
func (t *Term) keepListings(ctx context.Context) error {
	var under sync.WaitGroup
	defer under.Wait()
	return t.again(ctx, "cannot have a region list its inputs", t.listings.wake, func(ctx context.Context) (time.Duration, error) {
		snap := t.Store.Snapshot()
		l := t.listings
		l.mu.Lock()
		defer l.mu.Unlock()
		for id, x := range l.all {
			if r := snap.Run(id); r == nil || !r.Split.Active || r.Split.Attempt != x.attempt {
				x.stop()
				delete(l.all, id)
			}
		}
		for r := range snap.LiveRuns() {
			if r.Spread == nil || !r.Split.Active || l.all[r.ID] != nil {
				continue
			}
			if n := snap.NodeByNumber(r.Split.Node); n != nil && n.Remote != "" {
				ctx, stop := context.WithCancel(ctx)
				x := &listing{region: n.Remote, attempt: r.Split.Attempt, stop: stop}
				l.all[r.ID] = x
				under.Go(func() { t.list(ctx, r.ID, x) })
			}
		}
		return 0, nil
	})
}

// list asks a region until its manifest is stored or ctx ends.
func (t *Term) list(ctx context.Context, run sheaf.RunID, x *listing) {
	defer x.stop()
	for {
		err := t.listOnce(ctx, run, x)
		if r := t.Store.Snapshot().Run(run); ctx.Err() != nil || r == nil || !r.Split.Active || r.Split.Attempt != x.attempt {
			return
		}
		outcome := sheaf.Outcome(0)
		switch status.Code(err) {
		case codes.InvalidArgument, codes.PermissionDenied:
			outcome = sheaf.OutcomeFailed
		case codes.Aborted:
			outcome = sheaf.OutcomeLost
		}
		if outcome != 0 {
			if err = t.listingEnded(ctx, run, x, outcome, status.Convert(err).Message()); err == nil || ctx.Err() != nil {
				return
			}
		}
		t.Logger.Debug("a region does not list its inputs", "run", run, "region", x.region, "error", err)
		t.listings.mu.Lock()
		x.why = status.Convert(err).Message()
		t.listings.mu.Unlock()
		if !pause(ctx, retryPause) {
			return
		}
	}
}

func (t *Term) listOnce(ctx context.Context, run sheaf.RunID, x *listing) error {
	snap := t.Store.Snapshot()
	r := snap.Run(run)
	if r == nil {
		return nil
	}
	if !t.hub.Connected(sheaf.RegionNode(x.region)) {
		return errors.New("it has no session")
	}
	if why := t.hub.Unsupported(sheaf.RegionNode(x.region), r); why != "" {
		return status.Error(codes.InvalidArgument, why)
	}
	req := &wire.ListInputsRequest{
		Run: string(run), Created: r.Created, Cluster: snap.Cluster().ID, Epoch: snap.Epoch(), SplitAttempt: x.attempt,
		JobJson:        r.ListingJSON(x.region),
		FirstPartition: r.FirstListed(),
	}
	sealed := false
	err := t.ListIn(ctx, x.region, req, func(m *wire.PutManifestRequest) error {
		node := sheaf.RegionNode(x.region)
		n := t.Store.Snapshot().Node(node)
		if n == nil {
			return errors.New("the region was removed")
		}
		c := &fsm.Command{}
		if k := m.GetChunk(); k != nil {
			k.Run, k.SplitAttempt, k.Node, k.Session = string(run), x.attempt, string(node), n.Session
			c.Body = &fsm.Command_PutChunk{PutChunk: &fsm.PutChunk{Chunk: k}}
		} else if k := m.GetSeal(); k != nil {
			k.Run, k.SplitAttempt, k.Node, k.Session = string(run), x.attempt, string(node), n.Session
			c.Body = &fsm.Command_SealManifest{SealManifest: &fsm.SealManifest{Seal: k}}
		}
		_, err := t.propose(ctx, c)
		sealed = sealed || err == nil && m.GetSeal() != nil
		return err
	})
	if err == nil && !sealed {
		err = errors.New("the list of its files is incomplete")
	}
	return err
}

// listingEnded records that a region has lost a listing, or failed. It has tried as often as the job allows.
func (t *Term) listingEnded(ctx context.Context, run sheaf.RunID, x *listing, outcome sheaf.Outcome, why string) error {
	n := t.Store.Snapshot().Node(sheaf.RegionNode(x.region))
	if n == nil {
		return nil
	}
	why = fmt.Sprintf("region %s: %s", x.region, strings.TrimPrefix(why, "splitting failed: "))
	_, err := t.propose(ctx,
		&fsm.Command{Body: &fsm.Command_CommitPartitions{CommitPartitions: &fsm.CommitPartitions{Results: []*wire.Results{{
			Run: string(run), Kind: wire.Kind_KIND_SPLIT, Node: string(n.ID), Session: n.Session,
			Partition: []uint32{0}, Attempt: []uint32{x.attempt}, Outcome: []byte{byte(outcome)}, Failure: []byte{byte(sheaf.FailStage)},
			ExitCode: []int32{-1}, StartedMs: []int64{0}, DurationMs: []uint32{0}, CpuMs: []uint32{0}, PeakMemoryKib: []uint32{0},
			Digest: make([]byte, len(table.Digest{})), Text: []*wire.Text{{Message: why}},
		}}}}})
	return err
}

// placeListing plans the split of inputs that only another region can read.
func placeListing(snap *state.Snapshot, region string, req scheduler.Request) scheduler.Plan {
	node := sheaf.RegionNode(region)
	for _, n := range req.Nodes {
		if n.ID != node {
			continue
		}
		e := scheduler.Explanation{Nodes: 1}
		switch {
		case n.Refuses != "":
			e.Reasons = []scheduler.Reason{{Code: scheduler.Refusing, Text: n.Refuses, Nodes: []sheaf.NodeID{node}}}
		case n.Blocked != "":
			e.Reasons = []scheduler.Reason{{Code: scheduler.Elsewhere, Text: n.Blocked, Nodes: []sheaf.NodeID{node}}}
		default:
			e.Feasible = 1
			return scheduler.Plan{Placements: []scheduler.Placement{{Node: node, Session: snap.Node(node).Session}}, Explanation: e}
		}
		return scheduler.Plan{Explanation: e}
	}
	return scheduler.Plan{Explanation: scheduler.Explanation{Nodes: 1,
		Reasons: []scheduler.Reason{{Code: scheduler.Elsewhere, Text: "has not joined this region's work yet",
			Nodes: []sheaf.NodeID{node}}}}}
}
