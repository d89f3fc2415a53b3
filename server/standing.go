package server

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/standing"
	"github.com/sheaf-run/agent/server/standing/periodic"
	"github.com/sheaf-run/agent/sheaf"
)

// PutStanding creates a standing job or changes it. Runs that it has started continue unchanged. Its uploads are copied
// first: nobody will be there to send them again.
func (s *Server) PutStanding(ctx context.Context, job sheaf.Job) (sheaf.Standing, error) {
	c, err := s.putCommand(ctx, &job)
	if err != nil {
		return sheaf.Standing{}, err
	}
	if t := s.term.Load(); t != nil && !t.Copier.AwaitUploads(ctx, fsm.StandingUploads(c.JobJson)) {
		return sheaf.Standing{}, sheaf.Unavailable.New(sheaf.MsgCopyingUploads).WithHint(sheaf.HintTryAgain)
	}
	stored, err := s.writeStanding(ctx, c)
	return stored, s.nameHome(&job, err)
}

// CheckStanding returns the error with which PutStanding would reject a job, after the earlier ones were stored.
func (s *Server) CheckStanding(ctx context.Context, job *sheaf.Job, earlier []*sheaf.Job) error {
	t, err := s.currentTerm()
	if err != nil {
		return err
	}
	c, err := s.putCommand(ctx, job)
	if err != nil {
		return err
	}
	if err := t.RequireLevel(ctx, fsm.NewCommand(c)); err != nil {
		return err
	}
	return s.nameHome(job, fsm.CheckStanding(s.Snapshot(), job, earlier))
}

// putCommand returns the command that stores a standing job, after the checks that the log cannot make.
func (s *Server) putCommand(ctx context.Context, job *sheaf.Job) (*fsm.WriteStanding, error) {
	if job.Multiregion != nil {
		if s.federationName() == "" {
			return nil, sheaf.Invalid.New("this region belongs to no federation").WithField("multiregion").
				WithHint("remove the multiregion block, or submit the job to a region of a federation")
		}
		if err := s.checkRegionsKnown("", job.Multiregion); err != nil {
			return nil, err
		}
	}
	if err := s.checkReceivers(job); err != nil {
		return nil, err
	}
	next, err := s.nextStart(ctx, job)
	if err != nil {
		return nil, err
	}
	b, err := json.Marshal(job)
	if err != nil {
		return nil, fmt.Errorf("encode the job: %w", err)
	}
	return &fsm.WriteStanding{
		What: fsm.WriteStanding_WHAT_PUT, Namespace: job.Namespace, Name: job.Name, JobJson: b, NextMs: next, Submitter: s.submitter(ctx),
	}, nil
}

// TriggerStatus describes the leader's latest poll of the inputs of a standing job; nil on followers, and without a trigger.
func (s *Server) TriggerStatus(namespace, name string) *sheaf.Watch {
	if t := s.term.Load(); t != nil {
		return t.Triggers.Status(namespace, name)
	}
	return nil
}

// nextStart returns the next start of a job on schedule, in Unix milliseconds; 0 if it has no schedule.
func (s *Server) nextStart(ctx context.Context, job *sheaf.Job) (int64, error) {
	if job.Periodic == nil {
		return 0, nil
	}
	next, err := periodic.Next(job, s.scheduleTime(ctx))
	return next.UnixMilli(), err
}

// PauseStanding stops the schedule of a standing job, or resumes it. Starts that were due in between are not caught up. If management
// is set for a pause, it must be set to resume.
func (s *Server) PauseStanding(ctx context.Context, namespace, name string, paused, management bool) (sheaf.Standing, error) {
	c := &fsm.WriteStanding{What: fsm.WriteStanding_WHAT_PAUSE, Namespace: namespace, Name: name, Management: management}
	if x := s.store.Snapshot().Standing(namespace, name); x != nil && !paused {
		next, err := s.nextStart(ctx, x.Job())
		if err != nil {
			return sheaf.Standing{}, err
		}
		c.What, c.NextMs = fsm.WriteStanding_WHAT_RESUME, next
	}
	return s.writeStanding(ctx, c)
}

// DeleteStanding deletes a standing job. Its runs stay. If management was set for its pause, it must be set here.
func (s *Server) DeleteStanding(ctx context.Context, namespace, name string, management bool) error {
	_, err := s.writeStanding(ctx, &fsm.WriteStanding{What: fsm.WriteStanding_WHAT_DELETE, Namespace: namespace, Name: name,
		Management: management})
	return err
}

func (s *Server) writeStanding(ctx context.Context, c *fsm.WriteStanding) (sheaf.Standing, error) {
	if _, _, err := s.change(ctx, "", c); err != nil {
		return sheaf.Standing{}, err
	}
	snap := s.store.Snapshot()
	if x := snap.Standing(c.Namespace, c.Name); x != nil {
		return s.DescribeStanding(snap, x, OpenSlices), nil
	}
	return sheaf.Standing{Namespace: c.Namespace, Name: c.Name}, nil
}

// StandingStart says how a run of a standing job starts.
type StandingStart struct {
	ID     sheaf.RunID
	Params map[string]string          // values of the job's parameters
	Slice  sheaf.Params               // instead of Params: the slice to repeat
	Hold   bool                       // start the run paused
	Rerun  bool                       // reuse no outputs of earlier runs
	Check  func(job *sheaf.Job) error // of the run; nil checks nothing
}

// StartStanding starts a run of a standing job now, whatever its schedule says. It is idempotent for the same ID and values.
func (s *Server) StartStanding(ctx context.Context, namespace, name string, opts StandingStart) (RunResult, error) {
	id := opts.ID
	snap := s.store.Snapshot()
	if r := snap.Run(id); r != nil { // the job may have been changed or deleted since
		if len(opts.Slice) > 0 { // it has chosen the values itself
			opts.Params = r.Job.GivenParameters()
		}
		if !r.Standing.Repeats(r.Job, namespace, name, opts.Params) {
			return RunResult{}, sheaf.AnotherStart(id)
		}
		return RunResult{Run: r.Stub(), Index: r.Modified}, nil
	}
	x := snap.Standing(namespace, name)
	if x == nil {
		return RunResult{}, fsm.ErrNoStanding(namespace, name)
	}
	t, err := s.currentTerm()
	if err != nil {
		return RunResult{}, err
	}
	run, slice, err := t.Triggers.Prepare(x,
		standing.Start{Time: s.scheduleTime(ctx), ByRequest: true, Params: opts.Params, Slice: opts.Slice})
	if err == nil && opts.Check != nil && len(opts.Params)+len(opts.Slice) > 0 { // the defaults were checked with the job
		err = opts.Check(run)
	}
	if err != nil {
		return RunResult{}, err
	}
	b, err := json.Marshal(run)
	if err != nil {
		return RunResult{}, fmt.Errorf("encode the job: %w", err)
	}
	data := t.Triggers.InputDigests(ctx, x, run)
	reply, done, err := s.change(ctx, id, &fsm.StartStanding{
		Namespace: namespace, Name: name, Version: x.Version, Run: string(id), JobJson: b, Home: s.federationName(), Data: data,
		Held: opts.Hold, Rerun: opts.Rerun, Submitter: s.submitter(ctx), StillBlocked: t.Triggers.StaysBlocked(x), Slice: slice,
	})
	done.Created = err == nil && !reply.Existing
	return done, err
}
