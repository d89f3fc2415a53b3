package fsm

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/internal/network/delivery"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/server/state/table"
	"github.com/sheaf-run/agent/sheaf"
)

func (s *step) registerJob(c *RegisterJob) error {
	if err := sheaf.CheckName("run", c.Run); err != nil {
		return err
	}
	id := sheaf.RunID(c.Run)
	if old := s.Peek(id); old != nil {
		if c.Share != nil || old.Share != nil {
			return s.sameShare(old, c.Share)
		}
		// The first submission may have come before the level rose.
		isSameAt := func(logLevel uint32) bool { return bytes.Equal(old.JobJSON, state.JobJSONAt(logLevel, c.JobJson)) }
		if !isSameAt(level.Newest) && !isSameAt(level.Buckets) && !isSameAt(level.Chains) {
			return sheaf.Conflict.New("run " + c.Run + " exists with another job").WithField("id").WithHint("choose another ID")
		}
		s.reply.Existing, s.reply.Status = true, old.Status
		return nil
	}
	if s.Tombstone(id) != nil {
		return sheaf.Conflict.New("run " + c.Run + " was deleted").WithField("id").WithHint("choose another ID")
	}
	job := new(sheaf.Job)
	if err := json.Unmarshal(c.JobJson, job); err != nil {
		return sheaf.Invalid.New("the job cannot be read").WithCause(err).WithField("job")
	}
	if job.Type != sheaf.JobOps && job.Split == nil && (job.Count < 1 || job.Count > sheaf.MaxPartitions) {
		return sheaf.Invalid.Errorf("count is %d", job.Count).WithField("count").WithLimitf("1 to %d", sheaf.MaxPartitions)
	}
	if job.Retry.Attempts < 1 || job.Retry.Attempts > 100 {
		return sheaf.Invalid.Errorf("retry.attempts is %d", job.Retry.Attempts).WithField("retry.attempts").WithLimit("1 to 100")
	}
	if name := s.MissingJobSecret(job); name != "" {
		return secretNotFound(job.Namespace, name, job.Name)
	}
	if n := s.Namespace(jobNamespace(job)); n == nil {
		return sheaf.Invalid.Errorf("there is no namespace %q", job.Namespace).WithField("namespace").
			WithHint("`agent namespace list` lists the existing ones")
	} else if n.Closed {
		return sheaf.Conflict.Errorf("namespace %q was deleted in the authoritative region, and takes no new jobs", job.Namespace).
			WithField("namespace").WithHint("`agent namespace apply` creates it again, with the runs and secrets that it still has here")
	}
	if err := s.checkQuota(job, c.Share != nil); err != nil {
		return err
	}
	r := &state.Run{ID: id, Job: job, JobJSON: c.JobJson, Status: sheaf.RunPending, Generation: 1, SubmittedMs: s.TimeMs(),
		HasDefaults: s.Level() >= level.Defaults}
	switch {
	case job.Type == sheaf.JobOps:
		if err := s.bindToNodes(r); err != nil {
			return err
		}
	case !job.Splits():
		r.Partitions = table.New(job.Count)
	}
	if job.Multiregion != nil {
		if err := s.distribute(r, c.Home); err != nil {
			return err
		}
	}
	if c.Share != nil {
		if err := s.openShare(r, c.Share); err != nil {
			return err
		}
	}
	if err := s.awaitRows(r); err != nil {
		return err
	}
	r.Adjustments.Paused, r.Rerun = c.Held, c.Rerun
	if err := s.resolveAfter(r); err != nil {
		return err
	}
	if err := s.resolveInputs(r); err != nil {
		return err
	}
	if job.IsDownstream() && r.Share == nil { // the home releases the partitions of a share
		if err := s.joinStages(r); err != nil {
			return err
		}
	}
	r.Submitter = c.Submitter
	row := s.InsertRun(r)
	s.addDependent(row)
	row.Charge(sheaf.UsageTotals{Runs: 1})
	if reason := s.failedDependency(r.WaitsFor); reason != "" {
		s.stop(row, state.StopAfterRun, reason)
	}
	s.reply.Status = row.Status
	return nil
}

// resolveInputs finds the results and uploads that a new run reads. Those of a share are at its home.
func (s *step) resolveInputs(r *state.Run) error {
	if r.Share != nil && s.Level() >= level.Shares {
		return nil
	}
	if err := s.Pin(r); err != nil {
		return err
	}
	return s.useUploads(r.Job)
}

// cancelRun ends a run immediately. It does not change a finished run, nor one whose result is sealed and only needs to be published.
func (s *step) cancelRun(c *CancelRun) error {
	r := s.Run(sheaf.RunID(c.Run))
	if r == nil {
		return s.runNotFound(c.Run)
	}
	if !r.Status.Terminal() && !r.Result.Publishing {
		chargeStop(r)
		r.Change().Stop = state.StopCancelled
		s.finish(r, sheaf.RunCancelled, "")
	}
	s.reply.Status = r.Status
	return nil
}

func (s *step) deleteRun(c *DeleteRun) error {
	if len(c.Release) > 0 && s.Level() >= level.Recovery {
		s.releaseProducers(c.Release)
		return nil
	}
	if len(c.Expire) > 0 && s.Level() >= level.Copies {
		s.expireResults(c.Expire)
		return nil
	}
	r := s.Run(sheaf.RunID(c.Run))
	switch {
	case r == nil && s.Tombstone(sheaf.RunID(c.Run)) != nil:
		return nil
	case r == nil:
		return s.runNotFound(c.Run)
	case !r.Status.Terminal():
		return sheaf.Conflict.Errorf("run %s is %s", c.Run, r.Status).WithHint("stop it first")
	}
	if other := s.ReusedBy(r.Run); other != nil {
		return sheaf.Conflict.Errorf("run %s has taken over outputs of run %s", other.ID, c.Run).WithHint("delete that run first")
	}
	readers := s.Readers()
	if other := readers[r.ID]; other != "" {
		return sheaf.Conflict.Errorf("run %s reads the result of run %s", other, c.Run).WithHint("wait until it is over, or stop it")
	}
	if err := s.deleteWithTombstone(r); err != nil {
		return err
	}
	for _, id := range c.More {
		if s.Peek(sheaf.RunID(id)) == nil {
			continue // unknown, or named twice
		}
		if r := s.Run(sheaf.RunID(id)); r.Status.Terminal() && s.ReusedBy(r.Run) == nil && readers[r.ID] == "" {
			if err := s.deleteWithTombstone(r); err != nil {
				return err
			}
		}
	}
	return nil
}

func (s *step) deleteWithTombstone(r *state.RunTxn) error {
	tombstone := &state.Tombstone{Run: r.ID, DeletedMs: s.TimeMs(), Unpublished: r.Unpublished()}
	switch to := delivery.Bucket(r.Job); {
	case to == nil || s.Level() < level.Buckets || tombstone.Unpublished != "":
	case r.Job.Publish != nil:
		tombstone.Parts, tombstone.Namespace = to.Url, to.Namespace
	default:
		tombstone.Uploads, tombstone.Namespace = to.Url, to.Namespace
	}
	if r.Spread != nil {
		for _, n := range s.Regions() {
			tombstone.Regions = append(tombstone.Regions, n.Number)
		}
	}
	s.withdrawResult(r.Run)
	s.Txn.DeleteRun(r, tombstone)
	if err := s.Chunks().Delete(r.ID); err != nil {
		return fmt.Errorf("delete its manifest: %w", err)
	}
	return nil
}

func (s *step) reapRuns(c *ReapRuns) error {
	for _, id := range c.Runs {
		if t := s.Tombstone(sheaf.RunID(id)); t != nil {
			s.DeleteTombstone(t)
		}
	}
	return nil
}

// compareImages fails a run if a region has another image than the home, or than the first region that has reported one.
func (s *step) compareImages(r *state.RunTxn, own state.RegionImage) {
	if r.Status.Terminal() || r.Stopping() {
		return
	}
	if r.RegionImage.Digest == "" {
		r.Change().RegionImage = own
	}
	other := r.RegionImage
	if r.Image != "" && r.Spread != nil {
		other = state.RegionImage{Region: r.Spread.Home, Digest: r.Image}
	}
	if other.Digest != own.Digest {
		s.stop(r, state.StopPrepare, fmt.Sprintf(
			"region %s has the image %s, and region %s has %s: give all the same, or name it by its digest",
			own.Region, own.Digest, other.Region, other.Digest))
	}
}

// setImageDigest pins the image of a run. Without a digest, it adds a node's warning to the run.
func (s *step) setImageDigest(c *SetImageDigest) error {
	r := s.Run(sheaf.RunID(c.Run))
	switch {
	case r == nil:
		return s.runNotFound(c.Run)
	case c.Digest == "" && c.Warning != "" && s.Level() >= level.Teams:
		if kind, detail, _ := strings.Cut(truncate(c.Warning, maxMessage), ": "); len(r.Manifest.Warnings) < maxWarnings {
			warnOnce(r, kind, detail)
		}
		return nil
	case c.Digest == "":
		return sheaf.Invalid.New("the digest is empty")
	case c.Region != "":
		s.compareImages(r, state.RegionImage{Region: c.Region, Digest: c.Digest})
		return nil
	}
	pinned := r.Image
	if c.Kind == wire.Kind_KIND_REDUCE {
		pinned = r.Reduce.Image
	}
	switch {
	case pinned != "":
	case c.Kind == wire.Kind_KIND_REDUCE:
		r.Change().Reduce.Image = c.Digest
		pinned = c.Digest
	default:
		r.Change().Image = c.Digest
		pinned = c.Digest
		if r.RegionImage.Digest != "" {
			s.compareImages(r, r.RegionImage)
		}
	}
	s.reply.Digest = pinned
	if pinned != c.Digest {
		return sheaf.Conflict.Errorf("run %s uses %s, and %s was resolved", c.Run, pinned, c.Digest)
	}
	recordImageWarning(r, c)
	return nil
}

// stop ends all partitions of a run and fails the run. If why is empty, it is derived from the failures. Committed outputs are still
// merged.
func (s *step) stop(r *state.RunTxn, reason state.StopReason, message string) {
	if r.Stop != state.StopNone || r.Status.Terminal() || r.Result.Publishing {
		return
	}
	chargeStop(r)
	row := r.Change()
	row.Stop = reason
	row.Split.Drop()
	if message == "" {
		message = r.FailureSummary(r.Counts(), true)
	}
	row.Error = message
	s.dropBackups(r)
	if r.Partitions == nil || r.Share != nil || r.Status == sheaf.RunMerging || r.Status == sheaf.RunReducing {
		s.finish(r, sheaf.RunFailed, message)
		return
	}
	s.advance(r)
}

// advance moves a run to its next step if its last partition has become terminal. A share waits for its home.
func (s *step) advance(r *state.RunTxn) {
	if r.Share != nil {
		return
	}
	if r.Status != sheaf.RunRunning && r.Status != sheaf.RunPending || r.Partitions == nil {
		return
	}
	if c := r.Counts(); c.Pending+c.Assigned > 0 || s.growMemory(r) || !s.mayFinishStage(r) {
		return
	}
	if r.NeedsMerge() && r.Stop != state.StopConflict { // outputs that are known to conflict need no merge attempt
		s.startReduceOrMerge(r)
		return
	}
	s.conclude(r)
}

// conclude ends a run whose partitions are all terminal, and merged if they had outputs. Partitions that a retry left
// cancelled count like failed ones.
func (s *step) conclude(r *state.RunTxn) {
	switch c := r.Counts(); {
	case r.Stop != state.StopNone:
		s.finish(r, sheaf.RunFailed, r.Error)
	case r.FailsWith(c):
		s.finish(r, sheaf.RunFailed, r.FailureSummary(r.Counts(), true))
	case r.Reduce.Error != "":
		s.finish(r, sheaf.RunFailed, r.Reduce.Error)
	case !s.awaitCopies(r):
		s.finish(r, sheaf.RunSucceeded, "")
	}
}

// finish makes a run terminal.
func (s *step) finish(r *state.RunTxn, status sheaf.RunStatus, reason string) {
	row := r.Change()
	row.Merge.Done = row.Merge.Done && row.Result.Sealed // see IsCopying
	row.Status, row.Error, row.EndedMs, row.DeadlineMs = status, reason, s.TimeMs(), 0
	row.Result.Publishing = false
	row.Split.Drop()
	row.Merge.Drop()
	row.Reduce.Drop()
	s.dropBackups(r)
	s.notifyEnd(r)
	if s.Level() >= level.Slices {
		s.recordEnd(r.Run)
	} else {
		s.offerResult(r.Run)
	}
	s.releaseDependents(r)
	s.unsettleBelow(r, allRows)
}

func (s *step) dropBackups(r *state.RunTxn) {
	if r.Backups > 0 {
		for _, b := range s.Backups(r.ID) {
			s.DeleteBackup(r, b)
		}
	}
}
