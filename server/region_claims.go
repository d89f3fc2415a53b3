package server

import (
	"context"
	"errors"

	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/multiregion/link"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// RegionRejection returns why this region takes no work of another one: an operator must accept its state. It returns nil
// if there is no such reason. Only the leader knows it.
func (s *Server) RegionRejection(region string) error {
	if t := s.term.Load(); t != nil && t.Links != nil {
		return t.Links.Rejection(region)
	}
	return nil
}

// NotAccepted says which regions of a run wait for an operator to accept the state of this one. Only the leader knows it.
func (s *Server) NotAccepted(snap *state.Snapshot, r *state.Run) []string {
	if t := s.term.Load(); t != nil {
		return t.Regions.NotAccepted(snap, r)
	}
	return nil
}

// HasRemovedAuthority reports whether the authoritative region was removed from a federation of `agent cluster init`.
func (s *Server) HasRemovedAuthority() bool {
	if s.config.Signing == nil {
		return false
	}
	view, err := s.config.Signing.Dir.View()
	return err == nil && view.Authority != nil && view.Authority.IsRemoved
}

// AcceptRegion accepts the present state of a region, so that this one takes its work again. The region must have requested it in this
// term.
func (s *Server) AcceptRegion(ctx context.Context, region string) error {
	var rejection *link.NotAcceptedError
	if !errors.As(s.RegionRejection(region), &rejection) {
		return sheaf.Conflict.Errorf("region %q waits for no operator to accept its state", region).WithField("region").
			WithHint("`agent region list` shows which regions do")
	}
	home := rejection.Home
	c := &fsm.AcceptRegion{Region: home.Region, Cluster: home.Cluster, Epoch: home.Epoch}
	_, _, err := s.change(ctx, "", c)
	if err == nil {
		s.config.Logger.Info("accepted the state of a region", "region", home.Region, "cluster", home.Cluster, "epoch", home.Epoch)
	}
	return err
}

// RegionClaims is what ends if a region is removed.
type RegionClaims struct {
	Runs         int // unfinished runs of this region that have partitions there
	Assigned     int // their partitions that the region has, which run again elsewhere if their inputs allow it
	Outputs      int // committed outputs of this region's runs that are stored there and are lost, also those of finished runs
	Shares       int // runs of the region with a share here, which is deleted with its outputs
	ShareOutputs int // outputs in these shares
}

// Empty reports whether the region has no claims.
func (c RegionClaims) Empty() bool { return c == RegionClaims{} }

// RegionClaims returns the claims of a region here. known is false if the log does not mention the region.
func (s *Server) RegionClaims(region string) (c RegionClaims, known bool) {
	snap := s.store.Snapshot()
	n := snap.Node(sheaf.RegionNode(region))
	for _, h := range snap.Homes() {
		known = known || h.Region == region
	}
	for r := range snap.Runs() {
		switch {
		case r.Share != nil && r.Share.Home == region:
			c.Shares++
			c.ShareOutputs += r.Counts().Succeeded
		case r.Spread != nil && n != nil:
			c.add(snap, r, n)
		}
	}
	return c, known || n != nil
}

func (c *RegionClaims) add(snap *state.Snapshot, r *state.Run, n *state.Node) {
	c.Outputs += r.OutputsOn(n.Number)
	if r.Status.Terminal() {
		return
	}
	assigned := snap.AssignedOn(r, n.Number)
	c.Assigned += assigned
	if assigned > 0 || r.OutputsOn(n.Number) > 0 {
		c.Runs++
	}
}

// CheckDistrust returns an error unless this region can end its trust in another one by itself.
func (s *Server) CheckDistrust(region string) error {
	err := sheaf.Conflict.Errorf("region %q can still be reached", region).WithField("region")
	if s.config.Signing == nil {
		return err.WithHint("stop its servers, or remove the federation block from their configuration, " +
			"or take its CA out of federation.ca and restart the servers of this region")
	}
	view, viewErr := s.config.Signing.Dir.View()
	if viewErr != nil || view.MayDistrust(region) {
		return viewErr
	}
	return err.WithHintf("first run `agent region remove -force -region %s %s`, and wait a minute", view.Authority.Region, region)
}

// RemoveRegion ends all claims of a region permanently, and makes this server forget it.
func (s *Server) RemoveRegion(ctx context.Context, region string) error {
	if s.store.Snapshot().Member(sheaf.MemberRegion, region) != nil {
		if err := s.deleteMember(ctx, sheaf.MemberRegion, region); err != nil {
			return err
		}
	}
	if err := s.ForgetRegion(region, true); err != nil { // first, or it could register again
		return err
	}
	if _, known := s.RegionClaims(region); !known {
		return nil
	}
	_, _, err := s.change(ctx, "", &fsm.RemoveRegion{Region: region})
	if err == nil {
		s.config.Logger.Warn("removed a region, and ended its claims", "region", region)
	}
	return err
}

// ForgetRegion makes this server forget a region that cannot be reached, so that another cluster may use its name. It
// does nothing if the server does not know the region. Where the servers manage the trust, that in a removed region ends, even if it runs.
func (s *Server) ForgetRegion(region string, isRemoved bool) error {
	f := s.regions.federation
	if f == nil {
		return nil
	}
	if isRemoved && s.CheckDistrust(region) == nil {
		return f.Distrust(region, func(caID string) error { return s.config.Signing.Dir.Distrust(region, caID) })
	}
	if err := f.Forget(region); sheaf.ClassOf(err) != sheaf.NotFound {
		return err
	}
	return nil
}
