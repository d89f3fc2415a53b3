package state

import (
	"cmp"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/server/state/table"
	"github.com/sheaf-run/agent/sheaf"
)

// Share identifies the run of another region, its home, which has assigned partitions to this one. The run here has
// the same ID and the same partitions. Those that were not assigned are cancelled.
type Share struct {
	Home    string `json:"home"`            // name of the home region in the federation
	Cluster string `json:"cluster"`         // ID of its cluster
	Epoch   uint32 `json:"epoch,omitempty"` // of its state; see Snapshot.Epoch
	Created uint64 `json:"created"`         // index at which its log registered the run
	// Manifest is the root of the home's manifest. A home that continues from a restored snapshot may list other files.
	Manifest table.Digest `json:"manifest,omitzero"`
	// Lists names the run of the home for which this one only lists inputs; empty for a share of that run.
	Lists sheaf.RunID `json:"lists,omitempty"`
	First uint32      `json:"first,omitempty"` // the number of its first partition
	// Lister is the number of the node that has listed inputs here. Only it may have their files.
	Lister uint32 `json:"lister,omitempty"`
	// SparesOldStamps says that the home compares a listing only by the versions of its files.
	SparesOldStamps bool `json:"spares_old_stamps,omitempty"`
}

// WaitsForFiles reports whether the run is a share that has not received the list of files from its home yet.
func (r *Run) WaitsForFiles() bool {
	return r.Share != nil && r.Job.Splits() && r.Partitions != nil && !r.Manifest.Sealed
}

// Home is the state of another region on which this one relies. If the region continues from a restored snapshot, it
// may have forgotten runs that it assigned, so that an operator must accept its new state.
type Home struct {
	Region  string `json:"region"`
	Cluster string `json:"cluster"`
	Epoch   uint32 `json:"epoch,omitempty"`
}

// Epoch returns the epoch of this state.
func (v *view) Epoch() uint32 { return v.meta.Epoch }

// WasRestored reports whether a run comes from a restored snapshot, so that nodes may know later attempts than the log.
func (v *view) WasRestored(r *Run) bool { return v.meta.Restored > 0 && r.Created <= v.meta.Restored }

// Homes returns the states of other regions on which this one relies, by region. The caller must not change the slice.
func (s *Snapshot) Homes() []Home { return s.meta.Homes }

// Home returns the accepted state of a region.
func (t *Txn) Home(region string) (Home, bool) {
	i, ok := t.findHome(region)
	if !ok {
		return Home{}, false
	}
	return t.meta.Homes[i], true
}

func (t *Txn) findHome(region string) (int, bool) {
	return slices.BinarySearchFunc(t.meta.Homes, region, func(h Home, name string) int { return strings.Compare(h.Region, name) })
}

// SetHome accepts the state of a region.
func (t *Txn) SetHome(h Home) {
	homes := slices.Clone(t.meta.Homes)
	if i, ok := t.findHome(h.Region); ok {
		homes[i] = h
	} else {
		homes = slices.Insert(homes, i, h)
	}
	t.meta.Homes = homes
}

// DeleteHome forgets a region.
func (t *Txn) DeleteHome(region string) {
	if i, ok := t.findHome(region); ok {
		t.meta.Homes = slices.Delete(slices.Clone(t.meta.Homes), i, i+1)
	}
}

// HomeRun returns the ID that a share's run has at its home.
func (r *Run) HomeRun() sheaf.RunID { return cmp.Or(r.Share.Lists, r.ID) }

// ReadsFromHome reports whether the job of a share names an upload, by its URL, or the run of a result.
func (r *Run) ReadsFromHome(source string) bool {
	return r.Share != nil && (slices.Contains(r.Job.Uploads(), source) || slices.ContainsFunc(r.Job.Inputs, func(in sheaf.Input) bool {
		run, _, ok := sheaf.CutResult(in.Source)
		return ok && run == source
	}))
}

// ShareReading returns a share that reads a source from its home, and of which a node has an execution, or nil.
func (s *Snapshot) ShareReading(node uint32, source string) *Run {
	for r := range s.LiveRuns() {
		if r.Share != nil && s.AssignedOn(r, node) > 0 && r.ReadsFromHome(source) {
			return r
		}
	}
	return nil
}
