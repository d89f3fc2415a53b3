package cluster

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/job/flagjob"
	"github.com/sheaf-run/agent/command/run/execution"
	"github.com/sheaf-run/agent/command/run/execution/copies"
	"github.com/sheaf-run/agent/command/run/execution/sharedfs"
	"github.com/sheaf-run/agent/command/run/orphan"
	"github.com/sheaf-run/agent/command/run/request"
	"github.com/sheaf-run/agent/command/run/workload"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/localexec"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// flushTimeout bounds the wait for results before a run is stopped. Tasks that ignore SIGTERM delay Ctrl-C by that much.
	flushTimeout = 5 * time.Second
	// waitingDelay is the interval at which a run that has not started is checked for the reason.
	waitingDelay = 5 * time.Second
)

// transport is how remote tasks get the caller's files, and how theirs get back.
type transport interface {
	// Describe sets the command and the inputs of a job. configure finishes the job.
	Describe(ctx context.Context, spec *flagjob.InPlace) (configure func(*sheaf.Job), err error)
	// Deliver finishes the job of a run that this command will follow.
	Deliver(ctx context.Context, id sheaf.RunID, job *sheaf.Job)
	// Attach adds the handling of ended partitions to a submission.
	Attach(s *execution.Submission)
	// WarnAboutRun is called when the run has ended.
	WarnAboutRun()
	Close()
}

// run is one job on a cluster.
type run struct {
	target    *Target
	ui        *output.UI
	req       *request.Request // in a feed, it may have its own -j
	in        execution.Inputs
	scratch   *execution.Scratch
	transport transport

	leavesOut bool // the run has become an orphan, whose {out} the next command commits
}

// NewRun implements [execution.Target].
func (t *Target) NewRun(in execution.Inputs) execution.Run {
	req := in.Work.Request
	r := &run{target: t, ui: t.env.UI, req: req, in: in, scratch: execution.NewScratch(req)}
	if req.OnCopies() {
		r.transport = copies.New(r.ui, t.client, in, r.scratch)
	} else {
		r.transport = sharedfs.New(r.ui, in, r.scratch)
	}
	return r
}

func (r *run) Describe(ctx context.Context, spec *flagjob.InPlace) (s execution.Settings, err error) {
	t := r.target
	env, err := r.req.ForwardedEnv()
	if err != nil {
		return s, err
	}
	maps.Copy(env, r.in.Work.Command.Functions())
	if len(spec.Inputs) > 0 { // URLs, which not every node may read
		if _, err := t.capacity.probe(ctx, t.client, r.req, t.namespace(), spec.Inputs); err != nil {
			return s, err
		}
	}
	configure, err := r.transport.Describe(ctx, spec)
	if err != nil {
		return s, err
	}
	return execution.Settings{Driver: t.capacity.driver, Configure: func(job *sheaf.Job) {
		job.Task.Resources = t.capacity.need
		t.adapt(job, r.req.Tasks.Jobs, env)
		configure(job)
		if job.Split != nil && !t.capacity.canSkipHidden {
			job.Split.SkipHidden = false
		}
		if t.capacity.hasSeveralNodes && r.in.Work.Command.HasFixedProgram() {
			workload.SetMeta(job, localexec.SameProgramMeta, "true")
		}
	}}, nil
}

func (r *run) Execute(ctx context.Context, job *sheaf.Job, follow execution.FollowFunc) (execution.Result, error) {
	if r.in.Checkpoints.IsShared() {
		r.in.Checkpoints.UseInPlace(job)
	}
	id := sheaf.NewRunID(job.Name)
	r.in.Work.URLs.Connect(ctx, r.target.client, id)
	keeper := copies.NewKeeper(ctx, r.ui, r.target.client)
	defer keeper.Close()
	if err := keeper.Resolve(ctx, job, copies.Progress(r.ui)); err != nil {
		return execution.Result{}, err
	}
	if r.req.OnCopies() && r.req.On.Remote { // the archive of -image
		if err := keeper.ResolvePrograms(ctx, job, copies.Progress(r.ui)); err != nil {
			return execution.Result{}, err
		}
	}
	if !r.req.Remote.Detach {
		r.transport.Deliver(ctx, id, job)
	}
	if r.target.temporary != nil {
		return r.executeTemporary(ctx, api.SubmitRequest{ID: id, Job: *job}, follow)
	}
	return execution.Result{}, r.executeStanding(ctx, api.SubmitRequest{ID: id, Job: *job}, follow)
}

// executeTemporary runs a job on a cluster whose runs end with it.
func (r *run) executeTemporary(ctx context.Context, req api.SubmitRequest, follow execution.FollowFunc) (result execution.Result, err error) {
	nodes, checkpoints := r.target.temporary, r.in.Checkpoints
	if r.req.Remote.SharedFS {
		tracker := orphan.Open(r.in.State.Dir)
		if err := tracker.AddInPlace(r.in, "", ""); err != nil {
			return result, err
		}
		defer tracker.ClearInPlace()
	}
	defer r.target.env.Linger(ctx)()
	accepted, err := r.submitAndFollow(ctx, req, follow)
	if checkpoints.Dir() == "" {
		return result, err
	}
	nodes.StopNodes() // stopped tasks save their checkpoints
	if accepted && r.req.OnCopies() {
		ctx = context.WithoutCancel(ctx)
		if summary, _, err := r.target.client.Summary(ctx, string(req.ID), api.Read{}); err == nil {
			result.Warnings = summary.Warnings // they name the checkpoints that cannot be saved
		}
		checkpoints.Fetch(ctx, nodes.Agent().Checkpoints(req.ID))
	}
	return result, err
}

// executeStanding runs a job on a cluster that outlives this command. It leaves what the next command needs to deal with the run.
func (r *run) executeStanding(ctx context.Context, req api.SubmitRequest, follow execution.FollowFunc) error {
	t, state, out := r.target, r.in.State, r.in.Out.Dir
	tracker := orphan.Open(state.Dir)
	tracker.StopEarlier(ctx, t.env, t.namespace())
	if err := errors.Join(tracker.Add(req.ID), state.Done.NoteRun(string(req.ID))); err != nil {
		return err
	}
	if r.req.Remote.SharedFS {
		if err := tracker.AddInPlace(r.in, req.ID, t.env.Conn.Config().Region); err != nil {
			return err
		}
	}
	defer t.env.Linger(ctx)()
	accepted, err := r.submitAndFollow(ctx, req, follow)

	apiErr, isAPIError := errors.AsType[*sheaf.Error](err)
	wasUnsent := !accepted && isAPIError && apiErr.Unsent
	wasRejected := !accepted && isAPIError && sheaf.ClassOf(err) != sheaf.Unavailable
	switch {
	case err == nil, wasUnsent, wasRejected:
		tracker.ClearInPlace()
		_ = state.Done.NoteRun("") // it is forgotten at the end too
	case r.req.Remote.SharedFS && state.CanResume() && out != nil:
		r.leavesOut = true
	}
	if err != nil && !wasUnsent {
		stopErr := execution.Stop(ctx, t.client, string(req.ID))
		if stopErr != nil && sheaf.ClassOf(stopErr) != sheaf.Denied {
			r.ui.Warnf("run %s may continue: %v\nagent job stop %s", req.ID, stopErr, t.env.Conn.RunArgs(req.ID))
			return err
		}
	}
	tracker.Clear()
	return err
}

// submitAndFollow reports whether the cluster is known to have accepted the run.
func (r *run) submitAndFollow(ctx context.Context, req api.SubmitRequest, follow execution.FollowFunc) (accepted bool, err error) {
	t, id := r.target, string(req.ID)
	reply, err := t.submit(ctx, req)
	if err != nil {
		return false, err
	}
	r.ui.WarnEscaped(reply.Warning)
	if r.req.Remote.Detach {
		return true, r.printDetached(reply.Run)
	}

	s := execution.Submission{Client: t.client, ID: id, BeforeStop: func(ctx context.Context) { r.flush(ctx, id) }}
	if r.in.Work.HoldsStdout() {
		s.Spool = func() (string, error) { return r.scratch.Path("log-") }
	}
	if r.req.OnTemporaryNodes() && r.req.OnCopies() {
		s.AnyCheckpoint = t.temporary.Agent().GotCheckpoints
	}
	r.transport.Attach(&s)
	defer r.transport.WarnAboutRun()
	if t.temporary == nil || !t.temporary.ReportsWaiting() {
		waitCtx, cancel := context.WithCancel(ctx)
		defer cancel()
		go r.explainWaiting(waitCtx, id)
	}
	return true, t.whileSupplied(ctx, func(ctx context.Context) error { return follow(ctx, s) })
}

// flush collects the results of the tasks that have exited, before the run is stopped.
func (r *run) flush(ctx context.Context, id string) {
	ctx, cancel := context.WithTimeout(ctx, flushTimeout)
	defer cancel()
	err := execution.Evict(ctx, r.target.client, id)
	if err != nil && !errors.Is(ctx.Err(), context.Canceled) { // the follower cancels it at the end of the run
		r.ui.Warnf("some tasks have not reported their end: if they have just succeeded, their results are discarded")
	}
}

func (r *run) printDetached(stub sheaf.RunStub) error {
	if ok, err := r.ui.Encode(stub, string(stub.ID)); ok {
		return err
	}
	_, err := fmt.Fprintln(r.ui.Stdout, stub.ID)
	r.ui.Hintf("to follow it: agent job status -watch %s", r.target.env.Conn.RunArgs(stub.ID))
	return err
}

// explainWaiting says once why no task has started, as on a busy cluster.
func (r *run) explainWaiting(ctx context.Context, id string) {
	for wait.Sleep(ctx, waitingDelay) == nil {
		s, _, err := r.target.client.Summary(ctx, id, api.Read{})
		if s.Partitions.Running+s.Partitions.Succeeded+s.Partitions.Failed > 0 {
			return
		}
		isAboutToStart := s.Partitions.Assigned > 0
		if err == nil && len(s.Waiting) > 0 && !isAboutToStart {
			r.ui.Hintf("waiting: %s", phrase.Escape(strings.Join(s.Waiting, "; ")))
			return
		}
	}
}

func (r *run) Close() {
	r.transport.Close()
	r.scratch.Close()
	if r.leavesOut {
		r.in.Out.Dir.Release()
	}
}
