package fsm

import (
	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/server/state/table"
	"github.com/sheaf-run/agent/sheaf"
)

// A share is this region's part of a run of another region. It runs like any other run, with two exceptions: only its
// home decides which partitions run and when it ends, and it never merges. The home has set its job so that each
// failure is final here: only the home counts failures and losses.
//
// Another kind of share only lists inputs that no other region can read. It has a split and no partitions.

// sameShare handles the registration of a run that exists, if one of the two is a share.
func (s *step) sameShare(old *state.Run, c *Share) error {
	needsNoManifest := !old.Job.Splits() && s.Level() >= level.Shares // it may have begun without reuse, before an upgrade
	if old.Share == nil || c == nil || old.Share.Home != c.Home || old.Share.Cluster != c.Cluster || old.Share.Created != c.Created ||
		!needsNoManifest && string(old.Share.Manifest[:]) != string(c.manifest()) {
		return sheaf.Conflict.Errorf("run %s exists in this region as another run", old.ID).WithField("id").WithHint("choose another ID")
	}
	if err := s.acceptHome(c); err != nil {
		return err
	}
	s.reply.Existing, s.reply.Status = true, old.Status
	return nil
}

// openShare makes a new run a share. None of its partitions run before the home assigns them.
func (s *step) openShare(r *state.Run, c *Share) error {
	if s.Level() < level.Regions {
		return sheaf.Conflict.Errorf("runs of other regions need level %d of the log, and it is at level %d", level.Regions, s.Level())
	}
	if r.Spread != nil || r.Nodes != nil || c.Partitions > sheaf.MaxPartitions ||
		(r.Partitions == nil) != (c.Partitions > 0 || c.Lists != "") {
		return sheaf.Invalid.Errorf("the job of run %s cannot be a share", r.ID)
	}
	if err := s.acceptHome(c); err != nil {
		return err
	}
	r.Share = &state.Share{Home: c.Home, Cluster: c.Cluster, Epoch: c.Epoch, Created: c.Created, Lists: sheaf.RunID(c.Lists),
		First: c.First, Manifest: table.Digest(c.manifest()), SparesOldStamps: c.SparesOldStamps && s.Level() >= level.Versions}
	if c.Lists != "" {
		return nil
	}
	if r.Partitions == nil {
		r.Partitions = table.New(int(c.Partitions))
		r.Share.Lister = s.findLister(r)
	}
	t := r.Partitions.Edit()
	t.Transition(0, t.Len()-1, pending, sheaf.PartitionCancelled, false)
	r.Partitions = t.Table()
	return nil
}

// manifest returns the root of the run's manifest, or zeros.
func (c *Share) manifest() []byte {
	if len(c.Manifest) != len(table.Digest{}) {
		return make([]byte, len(table.Digest{}))
	}
	return c.Manifest
}

// findLister returns the number of the node that has listed inputs of a run here, or 0.
func (s *step) findLister(r *state.Run) uint32 {
	node := uint32(0)
	for x := range s.Runs() {
		if x.Share != nil && x.Share.Lists == r.ID && x.Share.Created == r.Share.Created && x.Manifest.Sealed {
			node = x.Split.Node
		}
	}
	return node
}

// copyManifest adds to the home's list of files. Until it is complete, no partition is placed.
func (s *step) copyManifest(r *state.RunTxn, c *ChangeShare) error {
	if !r.WaitsForFiles() {
		return nil
	}
	if k := c.Chunk; k != nil && int(k.Sequence) >= len(r.Manifest.Chunks) {
		if err := s.addChunk(r, k); err != nil {
			return err
		}
	}
	if c.Seal != nil {
		if string(c.Seal.Root) != string(r.Share.Manifest[:]) || int(c.Seal.Partitions) != r.Partitions.Len() {
			return sheaf.Conflict.Errorf("run %s has other files than these", c.Run)
		}
		if err := s.sealDraft(r, c.Seal); err != nil {
			return err
		}
		row := r.Change()
		row.Manifest.Sealed = true
		if row.Image == "" {
			row.Image = c.Seal.ImageDigest
		}
	}
	return nil
}

// acceptHome rejects work of a region that continues from a restored snapshot or as another cluster, until an operator accepts it: it may
// have forgotten runs whose outputs are stored here.
func (s *step) acceptHome(c *Share) error {
	if c.Home == "" || c.Cluster == "" {
		return sheaf.Invalid.New("the home region is not named")
	}
	accepted, known := s.Home(c.Home)
	current := state.Home{Region: c.Home, Cluster: c.Cluster, Epoch: c.Epoch}
	if !known {
		s.SetHome(current)
		return nil
	}
	if accepted != current && PlantedFault != faultNoEpoch {
		reason := "it continues from a restored snapshot"
		if accepted.Cluster != current.Cluster {
			reason = "it is another cluster than before"
		}
		return sheaf.Conflict.Errorf("region %s is not accepted: %s", c.Home, reason).WithField("region").
			WithHintf("if that is intended, run `agent region accept %s` in this region", c.Home)
	}
	return nil
}

// acceptRegion accepts the present state of a region.
func (s *step) acceptRegion(c *AcceptRegion) error {
	if s.Level() < level.Regions {
		return sheaf.Conflict.Errorf("regions need level %d of the log, and it is at level %d", level.Regions, s.Level())
	}
	if err := sheaf.CheckName("region", c.Region); err != nil {
		return err
	}
	if c.Cluster == "" {
		return sheaf.Invalid.Errorf("the cluster of region %s is not named", c.Region)
	}
	s.SetHome(state.Home{Region: c.Region, Cluster: c.Cluster, Epoch: c.Epoch})
	return nil
}

// changeShare follows the decisions of a share's home.
func (s *step) changeShare(c *ChangeShare) error {
	r := s.Run(sheaf.RunID(c.Run))
	switch {
	case r == nil:
		return s.runNotFound(c.Run)
	case r.Share == nil:
		return sheaf.Conflict.Errorf("run %s belongs to this region", c.Run)
	case r.Share.Created != c.Created:
		return nil
	}
	if err := s.copyManifest(r, c); err != nil {
		return err
	}
	if c.Drop != nil && r.Partitions != nil {
		s.dropAttempts(r, c.Drop)
	}
	if c.Assign != nil && r.Partitions != nil {
		s.assignAttempts(r, c.Assign)
	}
	if c.Status != "" && !r.Status.Terminal() {
		status := sheaf.RunStatus(c.Status)
		if !status.Terminal() {
			return sheaf.Invalid.Errorf("run %s cannot end as %q", c.Run, c.Status)
		}
		if r.Partitions != nil {
			r.Table().Transition(0, r.Table().Len()-1, unfinished, sheaf.PartitionCancelled, false)
		}
		s.finish(r, status, "")
	}
	s.reply.Status = r.Status
	return nil
}

// assignAttempts makes partitions pending. It skips attempts that this region has already, or that a later one has
// replaced.
func (s *step) assignAttempts(r *state.RunTxn, e *wire.Executions) {
	t := r.Table()
	if r.Status.Terminal() || r.Stopping() { // the home retries its run, or has this region prepare it again
		t.Transition(0, t.Len()-1, unfinished, sheaf.PartitionCancelled, false)
		s.nextGeneration(r).Status = sheaf.RunPending
		r.ForgetErrors()
	}
	s.eachAttempt(r, e, func(i int, row table.Row, attempt uint32) {
		if wire.AtHome(row.Fence) >= attempt || attempt > wire.MaxHomeAttempt {
			return
		}
		if b := s.Backup(r.ID, uint32(i)); b != nil {
			s.DeleteBackup(r, b)
		}
		r.Succeeded(i)
		t.Set(i, table.Row{State: sheaf.PartitionPending, Fence: wire.FromHome(attempt), ExitCode: -1, Generation: row.Generation})
		s.reply.Partitions++
	})
}

// dropAttempts ends attempts that their home no longer wants.
func (s *step) dropAttempts(r *state.RunTxn, e *wire.Executions) {
	t := r.Table()
	s.eachAttempt(r, e, func(i int, row table.Row, attempt uint32) {
		if wire.AtHome(row.Fence) != attempt || row.State == sheaf.PartitionCancelled {
			return
		}
		if b := s.Backup(r.ID, uint32(i)); b != nil {
			s.DeleteBackup(r, b)
		}
		r.Succeeded(i)
		t.Set(i, table.Row{State: sheaf.PartitionCancelled, Fence: row.Fence, ExitCode: -1, Generation: row.Generation})
		s.reply.Partitions++
	})
}

// eachAttempt calls do for each partition in e that exists.
func (s *step) eachAttempt(r *state.RunTxn, e *wire.Executions, do func(i int, row table.Row, attempt uint32)) {
	if len(e.First) != len(e.Count) || len(e.First) != len(e.Attempt) {
		return
	}
	t := r.Table()
	for k, first := range e.First {
		for i := int(first); i < min(int(first)+int(e.Count[k]), t.Len()); i++ {
			do(i, t.Row(i), e.Attempt[k])
		}
	}
}

// placedTooOften reports whether a share has used up the numbers for an attempt of its home. The attempt then counts
// as lost, and the home places the partition again.
func (s *step) placedTooOften(r *state.RunTxn, i int, row table.Row) bool {
	if row.Fence&wire.MaxPlacements != wire.MaxPlacements {
		return false
	}
	row.State, row.Failure, row.Losses = sheaf.PartitionFailed, sheaf.FailLosses, 1
	r.Table().Set(i, row)
	r.Failed(i, state.ErrorItem{Kind: sheaf.FailLosses, ExitCode: -1, Message: "it was placed too often"})
	return true
}
