package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/leader"
	"github.com/sheaf-run/agent/server/multiregion"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// RunRegions describes the part of each region in a run over several regions; nil for other runs.
func (s *Server) RunRegions(snap *state.Snapshot, r *state.Run) []sheaf.RunRegion {
	if r.Spread == nil {
		return nil
	}
	if p := s.Progress(r.ID); p.Regions != nil {
		return p.Regions
	}
	return describeRegions(s.term.Load(), snap, r, nil)
}

// describeRegions does the work of RunRegions. running lists the partitions that have started. t is nil on followers.
func describeRegions(t *leader.Term, snap *state.Snapshot, r *state.Run, running sheaf.Ranges) []sheaf.RunRegion {
	if r.Spread == nil {
		return nil
	}
	if t == nil {
		return multiregion.Describe(nil, snap, r, running, nil)
	}
	var slots map[string]int
	if !r.Status.Terminal() {
		slots = t.Evaluator.RegionSlots(snap, r.Job, r)
	}
	return multiregion.Describe(t.Regions, snap, r, running, slots)
}

// Slots returns how many partitions of a job the nodes of this region run concurrently. Only the leader knows it.
func (s *Server) Slots(job sheaf.Job) int {
	t := s.term.Load()
	if t == nil {
		return 0
	}
	return t.Evaluator.RegionSlots(s.store.Snapshot(), &job, nil)[""]
}

// federationName returns the name of this region in its federation, or "".
func (s *Server) federationName() string {
	if s.regions.federation == nil {
		return ""
	}
	return s.regions.federation.Name()
}

// RegionName returns the value of ${job.region}: the name in the federation, or without one the configured name.
func (s *Server) RegionName() string { return cmp.Or(s.federationName(), s.config.Region) }

// PreviewInRegion has another region list its inputs of a job. See [multiregion.Lister.Preview].
func (s *Server) PreviewInRegion(
	ctx context.Context, job *sheaf.Job, region string, first uint32, chunk func([]byte) error,
) (*wire.ManifestSeal, error) {
	t, err := s.currentTerm()
	if err != nil {
		return nil, err
	}
	return t.Lister.Preview(ctx, job, region, first, chunk)
}

// checkRegionsKnown rejects a new run with an unknown region, since it would wait for that region forever.
func (s *Server) checkRegionsKnown(id sheaf.RunID, m *sheaf.Multiregion) error {
	snap := s.store.Snapshot()
	if s.regions.federation == nil || !s.IsLeader() || snap.Run(id) != nil {
		return nil
	}
	var known []string
	for _, r := range s.regions.federation.List() {
		known = append(known, r.Name)
	}
	for _, r := range m.Regions {
		if !slices.Contains(known, r.Name) && snap.Node(sheaf.RegionNode(r.Name)) == nil {
			return sheaf.Invalid.Errorf("region %q is not known", r.Name).WithField("multiregion.region").
				WithHint("known: " + strings.Join(known, ", "))
		}
	}
	return nil
}

// nameHome adds this region to the error about a missing secret of a job over several regions: each region has its own secrets.
func (s *Server) nameHome(job *sheaf.Job, err error) error {
	var missing *sheaf.Error
	if job.Multiregion == nil || !errors.As(err, &missing) || missing.Field != "task.secrets" {
		return err
	}
	named := *missing
	named.Msg += fmt.Sprintf(" in region %s: the home of a run needs all its secrets", s.federationName())
	named.Hint += " -region " + s.federationName()
	return &named
}
