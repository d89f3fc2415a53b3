package relay

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/outputs"
	"github.com/sheaf-run/agent/server/state"
)

// CheckTraces implements wire.NodesServer. It tells a home whether the outputs of some shares depend on anything that has changed in this
// region since: a secret, or a file of the nodes.
func (r *Region) CheckTraces(ctx context.Context, req *wire.CheckTracesRequest) (*wire.CheckTracesReply, error) {
	reply, snap := &wire.CheckTracesReply{TracesUnderLandlock: true}, r.Snapshot()
	var shares []*state.Run
	for _, id := range req.Runs {
		_, share, err := r.lookupShare(ctx, id)
		if err != nil {
			return nil, err
		}
		if reply.Difference = changedSince(snap, share); reply.Difference != "" {
			return reply, nil
		}
		if share.Image != "" && !slices.Contains(reply.Images, share.Image) {
			reply.Images = append(reply.Images, share.Image)
		}
		shares = append(shares, share)
	}
	finder := outputs.GapFinder{Snapshot: snap, Node: r.Node}
	var untraced []*state.Run
	reply.Difference, untraced = finder.CheckTraces(ctx, shares)
	for _, share := range untraced {
		reply.UntracedMs = min(cmp.Or(reply.UntracedMs, share.SubmittedMs), share.SubmittedMs)
	}
	return reply, nil
}

// changedSince returns what the log has against reusing the outputs of a share, or "".
func changedSince(snap *state.Snapshot, share *state.Run) string {
	if !share.Job.Reuse {
		return "the servers were upgraded; the earlier ones have not recorded what the outputs depend on"
	}
	for _, used := range share.Job.Task.Secrets {
		if s := snap.Secret(share.Job.Namespace, used.Name); s == nil || s.Version > share.Created {
			return fmt.Sprintf("secret %q was set or deleted", used.Name)
		}
	}
	return ""
}
