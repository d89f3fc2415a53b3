package fsm

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// maxStanding limits the standing jobs of a cluster: each may hold a job of up to 1 MiB in the memory of every server.
const maxStanding = 100_000

// writeStanding creates, changes, pauses, resumes or deletes a standing job. The runs that it started continue.
func (s *step) writeStanding(c *WriteStanding) error {
	if s.Level() < level.Items {
		return sheaf.Conflict.Errorf("standing jobs need level %d of the log, and it is at level %d", level.Items, s.Level())
	}
	if err := sheaf.CheckName("namespace", c.Namespace); err != nil {
		return err
	}
	if err := sheaf.CheckName("job", c.Name); err != nil {
		return err
	}
	old := s.Standing(c.Namespace, c.Name)
	if c.What == WriteStanding_WHAT_PUT {
		return s.putStanding(old, c)
	}
	if old == nil {
		return standingNotFound(c.Namespace, c.Name)
	}
	x := *old
	switch c.What {
	case WriteStanding_WHAT_PAUSE:
		if s.Level() >= level.Recovery && !x.Paused {
			x.PausedNextMs = x.NextMs
		}
		x.Paused, x.NextMs, x.Locked = true, 0, x.Locked || c.Management
	case WriteStanding_WHAT_RESUME:
		if !x.Paused {
			return nil
		}
		if x.Locked && !c.Management {
			return sheaf.Denied.Errorf("standing job %q was paused with a management token, and only such a token can resume it", c.Name).
				WithField("paused").WithHint("ask an administrator")
		}
		if x.PausedNextMs > 0 && x.PausedNextMs < c.NextMs {
			x.Skip(x.PausedNextMs, "the job was paused at this start and all later ones until it was resumed")
		}
		x.Paused, x.Locked, x.NextMs, x.PausedNextMs = false, false, c.NextMs, 0
	case WriteStanding_WHAT_DELETE:
		if x.Locked && !c.Management { // a new job of that name would not be paused
			return sheaf.Denied.Errorf("standing job %q was paused with a management token, and only such a token can delete it", c.Name).
				WithField("name").WithHint("ask an administrator")
		}
		s.DeleteStanding(old)
		return nil
	default:
		return fmt.Errorf("%w: WriteStanding %d", ErrUnknownCommand, c.What)
	}
	s.PutStanding(&x)
	return nil
}

func standingNotFound(namespace, name string) error {
	return sheaf.NotFound.Errorf("namespace %q has no standing job %q", namespace, name).WithField("name").
		WithHint("`agent standing list` lists them")
}

func (s *step) putStanding(old *state.Standing, c *WriteStanding) error {
	job := new(sheaf.Job)
	if err := json.Unmarshal(c.JobJson, job); err != nil {
		return sheaf.Invalid.New("the job cannot be read").WithCause(err).WithField("job")
	}
	triggered := job.Trigger != nil && s.Level() >= level.Starts
	switch n := s.Namespace(c.Namespace); {
	case jobNamespace(job) != c.Namespace || job.Name != c.Name || (job.Periodic != nil) != (c.NextMs > 0) ||
		job.Periodic == nil && !triggered:
		return sheaf.Invalid.Errorf("job %q of namespace %q has no schedule", job.Name, jobNamespace(job))
	case n == nil || n.Closed:
		return sheaf.Invalid.Errorf("there is no namespace %q", c.Namespace).WithField("namespace").
			WithHint("`agent namespace list` lists the existing ones")
	case old == nil && s.CountStanding() >= maxStanding:
		return sheaf.TooLarge.New("there are too many standing jobs").WithField("name").WithLimit(fmt.Sprint(maxStanding))
	}
	if name := s.MissingSecret(job); name != "" {
		return secretNotFound(c.Namespace, name, job.Name)
	}
	if err := s.Quota(c.Namespace).CheckJob(job, false); err != nil {
		return err
	}
	if err := s.useUploads(job); err != nil {
		return err
	}
	if cycle := s.triggerCycle(job); triggered && cycle != nil {
		return cycleError(cycle)
	}
	x := &state.Standing{Namespace: c.Namespace, Name: c.Name, JobJSON: c.JobJson, Version: s.Index(), NextMs: c.NextMs,
		Submitter: c.Submitter}
	if old != nil {
		if bytes.Equal(old.JobJSON, c.JobJson) {
			s.reply.Existing = true
			return nil
		}
		x.Run, x.Skipped, x.Paused, x.Locked, x.Data = old.Run, old.Skipped, old.Paused, old.Locked, old.Data
		if x.Paused {
			x.NextMs = 0
		}
	}
	if s.Level() >= level.Starts && keepsNextStart(old, job, x.NextMs) {
		x.NextMs = old.NextMs
	}
	if old != nil && s.Level() >= level.Recovery {
		s.carryOver(old, x, job, c.NextMs)
	}
	s.PutStanding(x)
	return nil
}

// carryOver keeps what still applies to x, the new version of a standing job, and records the starts that no longer do. nextMs is
// the next start by the new schedule.
func (s *step) carryOver(old, x *state.Standing, job *sheaf.Job, nextMs int64) {
	x.FailedMs, x.Unreadable = old.FailedMs, old.Unreadable && job.Trigger != nil
	x.Unread, x.Read = s.runsOfJobs(old.Unread, job.Follows()), s.runsOfJobs(old.Read, job.Follows())
	for _, id := range old.Unread {
		if !slices.Contains(x.Unread, id) {
			s.skipResult(x, id, "the job no longer starts on such results")
		} else if output := missingOutput(job, s.Peek(id)); output != "" {
			s.skipResult(x, id, fmt.Sprintf("it has no output %q", output))
		}
	}
	x.Read = slices.DeleteFunc(x.Read, func(id sheaf.RunID) bool { return missingOutput(job, s.Peek(id)) != "" })
	switch {
	case old.PausedNextMs > 0 && old.PausedNextMs <= s.TimeMs() && nextMs > 0:
		x.PausedNextMs = old.PausedNextMs
	case old.PausedNextMs > 0 && old.PausedNextMs <= s.TimeMs():
		x.Skip(old.PausedNextMs, "the job was paused, and then its schedule was removed")
	case x.Paused:
		x.PausedNextMs = nextMs
	case old.NextMs > 0 && old.NextMs <= s.TimeMs() && x.NextMs != old.NextMs:
		x.Skip(old.NextMs, "the schedule was changed before this start and later ones were made up for")
	}
}

// keepsNextStart reports whether a job that changes keeps its next start: the schedule is the same, and the start is due but has not
// happened yet. nextMs is the one after it.
func keepsNextStart(old *state.Standing, job *sheaf.Job, nextMs int64) bool {
	if old == nil || old.NextMs == 0 || old.NextMs >= nextMs {
		return false
	}
	previous, current := old.Job().Periodic, job.Periodic
	return previous != nil && current != nil && previous.Cron == current.Cron && previous.TimeZone == current.TimeZone
}

// startStanding registers a run of a standing job, and stores the next start and the data that the run starts on. A start on schedule or
// because of a change that creates no run is recorded with the reason.
func (s *step) startStanding(c *StartStanding) error {
	if old := s.Peek(sheaf.RunID(c.Run)); c.Run != "" && c.DueMs == 0 && !c.Changed && old != nil {
		return s.repeatStart(old, c)
	}
	old := s.Standing(c.Namespace, c.Name)
	scheduled := c.DueMs > 0
	switch {
	case old == nil:
		return standingNotFound(c.Namespace, c.Name)
	case old.Version != c.Version:
		return sheaf.Conflict.Errorf("standing job %q was changed in the meantime", c.Name)
	case scheduled && old.NextMs != c.DueMs:
		return sheaf.Conflict.Errorf("standing job %q has made this start, or is paused", c.Name)
	case (c.Changed || len(c.Data) > 0) && s.Level() < level.Starts:
		return sheaf.Conflict.Errorf("triggers need level %d of the log, and it is at level %d", level.Starts, s.Level())
	case (c.Held || c.Rerun || c.Failed || len(c.Reads) > 0) && s.Level() < level.Recovery:
		return sheaf.Conflict.Errorf("this start needs level %d of the log, and it is at level %d", level.Recovery, s.Level())
	case c.Changed && (scheduled || old.Paused):
		return sheaf.Conflict.Errorf("standing job %q is paused", c.Name)
	}
	x, failed := *old, c.Failed
	switch {
	case len(c.Reads) > 0:
		s.skipResults(&x, c)
	case c.Skip != "":
		s.skip(&x, c, c.DueMs, c.Skip)
	}
	if c.Run != "" {
		skip, err := s.startRun(&x, c)
		var rejection *sheaf.Error
		switch {
		case err != nil && (!scheduled && !c.Changed || !errors.As(err, &rejection) || rejection == errEarlierRunActive ||
			rejection == errSameData):
			return err
		case err != nil:
			skip, failed = rejection.Error(), s.Level() >= level.Recovery
		}
		if skip != "" {
			s.skip(&x, c, max(c.DueMs, c.LateMs), truncate(skip, maxMessage))
		}
	}
	if scheduled {
		x.NextMs = c.NextMs
	}
	switch {
	case failed:
		x.FailedMs, x.Unreadable = s.TimeMs(), c.Changed && c.Failed
	case x.Unreadable && c.Changed && c.Run == "":
		s.notifyReadable(&x)
		x.FailedMs, x.Unreadable = 0, false
	case x.Run != old.Run:
		x.Unreadable = false // the end of the run shows whether the job has recovered
	}
	s.notifyLate(old, &x, c, failed)
	s.PutStanding(&x)
	return nil
}

// skipResults applies a change that starts no run on the results in c.Reads: they have the same files as those before, or c.Skip has the
// reason.
func (s *step) skipResults(x *state.Standing, c *StartStanding) {
	var runs []sheaf.RunID
	for _, id := range c.Reads {
		runs = append(runs, sheaf.RunID(id))
		if c.Skip != "" && slices.Contains(x.Unread, sheaf.RunID(id)) {
			s.skipResult(x, sheaf.RunID(id), c.Skip)
		}
	}
	if c.Skip == "" {
		s.markRead(x, runs)
	} else {
		x.Read = without(x.Read, runs...)
	}
}

// skip records a start that created no run. A start because of a change is retried repeatedly, so that its reason is recorded only once
// after each run.
func (s *step) skip(x *state.Standing, c *StartStanding, dueMs int64, reason string) {
	if c.Changed {
		dueMs = s.TimeMs()
		recovered := s.Level() >= level.Recovery && x.FailedMs == 0
		if n := len(x.Skipped); n > 0 && x.Skipped[n-1].Reason == reason && !recovered {
			if r := s.Peek(x.Run); r == nil || r.SubmittedMs <= x.Skipped[n-1].DueMs {
				return
			}
		}
	}
	x.Skip(dueMs, reason)
}

var (
	// errEarlierRunActive rejects a start that waits for earlier runs: a late one, or one because of a change.
	errEarlierRunActive = sheaf.Conflict.New("an earlier run goes on, and this start waits for it")
	// errSameData rejects a start because of a change that an earlier start has already covered.
	errSameData = sheaf.Conflict.New("the latest run was started on the same data")
)

// startRun registers the run of a start, or returns why the rule for overlaps skips it.
func (s *step) startRun(x *state.Standing, c *StartStanding) (skip string, err error) {
	data := inputDigests(c)
	started := &sheaf.StartedBy{Version: c.Version, DueMs: max(c.DueMs, c.LateMs)}
	if c.Changed {
		started.Changed = x.Changed(data)
		if len(started.Changed) == 0 {
			return "", errSameData
		}
	}
	live, submitter := s.LiveRunsStartedBy(x), x.Submitter
	switch {
	case c.DueMs == 0 && !c.Changed:
		live, submitter = nil, c.Submitter
	case len(live) == 0:
	case c.Changed || c.LateMs > 0:
		return "", errEarlierRunActive
	default:
		switch x.Job().Periodic.OverlapRule() {
		case sheaf.OverlapSkip:
			return fmt.Sprintf("run %s was still %s", live[0], s.Peek(live[0]).Status), nil
		case sheaf.OverlapReplace:
		default:
			live = nil
		}
	}
	if s.Peek(sheaf.RunID(c.Run)) != nil {
		return "", sheaf.Conflict.New("run " + c.Run + " exists already").WithField("id")
	}
	run := &RegisterJob{Run: c.Run, JobJson: c.JobJson, Home: c.Home, Held: c.Held, Rerun: c.Rerun, Submitter: submitter}
	if err := s.registerJob(run); err != nil {
		return "", err
	}
	s.Run(sheaf.RunID(c.Run)).Change().Standing = started
	x.Run = sheaf.RunID(c.Run)
	s.markRead(x, s.Run(x.Run).Reads)
	if len(data) > 0 {
		x.Data = data
	}
	s.reply.Freed = append(s.reply.Freed, live...)
	for _, id := range live { // replaced
		if err := s.cancelRun(&CancelRun{Run: string(id)}); err != nil {
			return "", err
		}
	}
	return "", nil
}

func inputDigests(c *StartStanding) []state.InputDigest {
	var data []state.InputDigest
	for _, d := range c.Data {
		data = append(data, state.InputDigest{Input: d.Input, Digest: d.Digest})
	}
	return data
}
