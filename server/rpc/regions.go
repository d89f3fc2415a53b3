package rpc

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/internal/network/delivery"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/control"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// Another region takes part in runs of this one with the messages of a client. Its node is the region's row in the log.

// RegisterRegion registers a region, and starts its next session.
func (h *Hub) RegisterRegion(ctx context.Context, region string, req *wire.RegisterRequest) (*wire.RegisterResponse, error) {
	id := sheaf.RegionNode(region)
	b, err := json.Marshal(sheaf.Node{ID: id, Name: string(id), Region: region})
	if err != nil {
		return nil, fmt.Errorf("describe region %s: %w", region, err)
	}
	now := time.Now()
	reply, err := h.propose(ctx, fsm.NewCommand(&fsm.RegisterNode{NodeJson: b, BootId: req.BootId, Region: region}))
	if err != nil {
		return nil, fmt.Errorf("register region %s: %w", region, err)
	}
	h.Renew(id, now)
	h.CloseOutdated(id)
	snap := h.Snapshot()
	return &wire.RegisterResponse{Session: reply.Session, ClusterId: snap.Cluster().ID, Epoch: snap.Epoch()}, nil
}

// checkRegionFloor rejects a region below the floor. It logs the reason, because that region shows it only in its debug log.
func (h *Hub) checkRegionFloor(region string, hello *wire.Hello) error {
	err := level.CheckFloor("region "+region, min(hello.Level, hello.LogLevel))
	if err != nil {
		h.Logger.Warn("rejected a region", "error", err)
	}
	return err
}

// ServeRegion handles the session of a region until the stream or the term ends.
func (h *Hub) ServeRegion(st stream, region string) error { return h.serve(st, region) }

// errResync ends the session of a region so that the next one lists its outputs.
var errResync = sheaf.Unavailable.New("the home needs the list of outputs again").WithHint("register again")

// Resync ends the session of a region. The next one begins with the list of its outputs.
func (h *Hub) Resync(region sheaf.NodeID) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if s := h.sessions[region]; s != nil {
		s.stop(errResync)
	}
}

// Unsupported returns why the leader of a region must not get the share of a run, or "". An earlier version would ignore
// the settings that it does not know. If only the level of its log is too low, the region rejects the share itself.
func (h *Hub) Unsupported(region sheaf.NodeID, r *state.Run) string {
	h.mu.Lock()
	s := h.sessions[region]
	h.mu.Unlock()
	if s == nil {
		return ""
	}
	return s.unsupported(r)
}

// MaySpareOldStamps reports whether the splits of a run can leave out the stamps of 0.10.0. A run is compared by one method, so each region
// that lists inputs must be known to have the versions of files.
func (h *Hub) MaySpareOldStamps(snap *state.Snapshot, r *state.Run) bool {
	h.mu.Lock()
	hasOlder := slices.ContainsFunc(r.Job.Inputs, func(in sheaf.Input) bool {
		s := h.sessions[sheaf.RegionNode(in.Region)]
		return in.Region != "" && in.Region != h.Federation && (s == nil || s.logLevel < level.Versions)
	})
	h.mu.Unlock()
	return r.Job.Reuse && !hasOlder && h.SparesOldStamps != nil && h.SparesOldStamps(snap, r)
}

func (s *session) unsupported(r *state.Run) string {
	if s.region == "" || r == nil {
		return ""
	}
	if needs, feature := level.ForJob(r.Job.ShareOf(s.region, 1)); needs > int(s.level) {
		return fmt.Sprintf("its servers do not support %s: upgrade them", feature)
	}
	return ""
}

// describeShare turns the spec of a run into that of the region's share.
func (s *session) describeShare(spec *wire.RunSpec, snap *state.Snapshot, r *state.Run) {
	job := r.SharedJob(s.region)
	spec.JobJson = state.EncodeJob(job)
	spec.Created, spec.Epoch, spec.Paused = r.Created, snap.Epoch(), r.Paused()
	spec.ManifestDigest = nil
	if root := r.SharedRoot(s.region); spec.SplitAttempt > 0 && job.Splits() {
		spec.ManifestDigest = root[:]
	} else {
		spec.SplitAttempt = 0
	}
}

// warnIndirect warns a run with direct uploads when a region gets its first partitions. It runs in the sender.
func (s *session) warnIndirect(ctx context.Context, r *state.Run) error {
	if s.region == "" || r == nil || s.knownRuns[r.ID] || delivery.Bucket(r.Job) == nil {
		return nil
	}
	_, err := s.hub.propose(ctx, fsm.NewCommand(&fsm.SetImageDigest{Run: string(r.ID),
		Warning: "direct does not apply to other regions: their outputs reach the bucket through the home; " +
			"to avoid that, submit a job to each region"}))
	return control.IgnoreStale(err)
}

// authorizeRegion rejects a caller that acts for another region, and a client that acts for any.
func authorizeRegion(region string, id sheaf.NodeID) error {
	if region != "" && id == sheaf.RegionNode(region) {
		return nil
	}
	return sheaf.Denied.Errorf("only the region itself may act as node %s", id).WithField("node")
}

// invalidateOutputs invalidates committed outputs that a region no longer has. For a finished run it records the loss.
func (s *session) invalidateOutputs(ctx context.Context, lost []*wire.Executions) error {
	for _, e := range lost {
		for lo := 0; lo < len(e.First); lo += rangesPerCommand {
			hi := min(lo+rangesPerCommand, len(e.First))
			r := s.hub.Snapshot().Run(sheaf.RunID(e.Run))
			if r == nil {
				break
			}
			part := &wire.Executions{Run: e.Run, Generation: e.Generation, First: e.First[lo:hi], Count: e.Count[lo:hi],
				Attempt: e.Attempt[lo:hi]}
			_, err := s.hub.propose(ctx, fsm.NewCommand(&fsm.InvalidateOutput{
				Outputs: part, Reason: fmt.Sprintf("region %s no longer has it", s.region), Note: true,
			}))
			if class := sheaf.ClassOf(err); err != nil && class != sheaf.Conflict && class != sheaf.NotFound {
				return fmt.Errorf("invalidate lost outputs of run %s: %w", e.Run, err)
			}
		}
	}
	return nil
}

// rangesPerCommand is how many ranges of outputs one command names: three varints each.
const rangesPerCommand = 4096
