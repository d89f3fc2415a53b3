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
	"github.com/sheaf-run/agent/command/job/upload"
	"github.com/sheaf-run/agent/command/run/execution"
	"github.com/sheaf-run/agent/command/run/execution/copies"
	"github.com/sheaf-run/agent/command/run/execution/sharedfs"
	"github.com/sheaf-run/agent/command/run/orphan"
	"github.com/sheaf-run/agent/command/run/request"
	"github.com/sheaf-run/agent/command/run/workload"
	"github.com/sheaf-run/agent/command/target"
	"github.com/sheaf-run/agent/command/target/unfinished"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/localexec"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
)

// waitingDelay is the interval at which a run that has not started is checked for the reason.
const waitingDelay = 5 * time.Second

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
	executor  *executor
	ui        *output.UI
	req       *request.Request // in a feed, it may have its own -j
	in        execution.Inputs
	scratch   *execution.Scratch
	transport transport

	leavesOut bool // the run has become an orphan, whose {out} the next command commits
}

func (e *executor) NewRun(in execution.Inputs) execution.Run {
	req := in.Work.Request
	r := &run{executor: e, ui: e.env.UI, req: req, in: in, scratch: execution.NewScratch(req)}
	if req.OnCopies() {
		r.transport = copies.New(r.ui, e.client, in, r.scratch)
	} else {
		r.transport = sharedfs.New(r.ui, in, r.scratch)
	}
	return r
}

func (r *run) Describe(ctx context.Context, spec *flagjob.InPlace) (s execution.Settings, err error) {
	e := r.executor
	env, err := r.req.ForwardedEnv()
	if err != nil {
		return s, err
	}
	maps.Copy(env, r.in.Work.Command.Functions())
	if len(spec.Inputs) > 0 { // URLs, which not every node may read
		if _, err := e.capacity.probe(ctx, e.client, r.req, e.namespace(), spec.Inputs); err != nil {
			return s, err
		}
	}
	configure, err := r.transport.Describe(ctx, spec)
	if err != nil {
		return s, err
	}
	return execution.Settings{Driver: e.capacity.driver, Configure: func(job *sheaf.Job) {
		job.Task.Resources = e.capacity.need
		job.Namespace = e.namespace()
		if jobs := r.req.Tasks.Jobs; jobs > 0 {
			job.Parallelism = &sheaf.Parallelism{Constant: jobs}
		}
		if job.Task.Driver == request.Exec {
			flagjob.AddTaskEnv(&job.Task, env)
		}
		configure(job)
		if e.capacity.hasSeveralNodes && r.in.Work.Command.HasFixedProgram() {
			workload.SetMeta(job, localexec.SameProgramMeta, "true")
		}
	}}, nil
}

func (r *run) Execute(ctx context.Context, job *sheaf.Job, follow execution.FollowFunc) (execution.Result, error) {
	if r.in.Checkpoints.IsShared() {
		r.in.Checkpoints.UseInPlace(job)
	}
	id := sheaf.NewRunID(job.Name)
	r.in.Work.URLs.Connect(ctx, r.executor.client, id)
	keeper := upload.NewKeeper(ctx, r.ui, r.executor.client)
	defer keeper.Close()
	if err := keeper.Resolve(ctx, job, upload.Printers(r.ui)); err != nil {
		return execution.Result{}, err
	}
	if r.req.OnCopies() && r.req.On.Remote { // the archive of -image
		if err := keeper.ResolvePrograms(ctx, job, upload.Printers(r.ui)); err != nil {
			return execution.Result{}, err
		}
	}
	if !r.req.Remote.Detach {
		r.transport.Deliver(ctx, id, job)
	}
	r.req.On.AddPath(job)
	if r.executor.temporary != nil {
		return r.executeTemporary(ctx, api.SubmitRequest{ID: id, Job: *job}, follow)
	}
	if err := r.executor.credentials.protect(ctx, r.executor.client, r.req, job); err != nil {
		return execution.Result{}, err
	}
	return execution.Result{}, r.executeStanding(ctx, api.SubmitRequest{ID: id, Job: *job}, follow)
}

// executeTemporary runs a job on a cluster whose runs end with it.
func (r *run) executeTemporary(
	ctx context.Context, req api.SubmitRequest, follow execution.FollowFunc,
) (result execution.Result, err error) {
	nodes, checkpoints := r.executor.temporary, r.in.Checkpoints
	if r.req.Remote.SharedFS {
		tracker := unfinished.Open(r.in.State.Dir)
		if err := orphan.Expect(tracker, r.in, "", ""); err != nil {
			return result, err
		}
		defer tracker.ClearInPlace()
	}
	defer r.executor.env.Linger(ctx)()
	if share := nodes.Target.ShareDirs; share != nil && !r.req.Feed { // the runs of a feed share the nodes
		share(r.sharedDirs())
		defer nodes.StopNodes() // their tasks write to directories that are removed next
	}
	accepted, err := r.submitAndFollow(ctx, req, follow)
	if accepted && exit.Code(err) == exit.Interrupted {
		err = &exit.Error{Code: exit.Interrupted}
	}
	if checkpoints.Dir() == "" {
		return result, err
	}
	nodes.StopNodes() // stopped tasks save their checkpoints
	if accepted && r.req.OnCopies() {
		ctx = context.WithoutCancel(ctx)
		if summary, _, err := r.executor.client.Summary(ctx, string(req.ID), api.Read{}); err == nil {
			result.Warnings = summary.Warnings // they name the checkpoints that cannot be saved
		}
		checkpoints.Fetch(ctx, nodes.Agent().Checkpoints(req.ID))
	}
	return result, err
}

// sharedDirs returns the directories that nodes must see to work in place, besides the working directory.
func (r *run) sharedDirs() (dirs []string) {
	if out := r.in.Out.Dir; out != nil {
		dirs = append(dirs, out.Hidden(""))
	}
	if dir := r.in.Checkpoints.Dir(); dir != "" {
		dirs = append(dirs, dir)
	}
	return dirs
}

// executeStanding runs a job on a cluster that outlives this command. It leaves what the next command needs to deal with the run.
func (r *run) executeStanding(ctx context.Context, req api.SubmitRequest, follow execution.FollowFunc) error {
	e, state, out := r.executor, r.in.State, r.in.Out.Dir
	tracker := unfinished.Open(state.Dir)
	target.StopUnfinished(ctx, e.env, tracker, e.namespace())
	if err := errors.Join(tracker.Add(req.ID), state.Done.NoteRun(string(req.ID))); err != nil {
		return err
	}
	if r.req.Remote.SharedFS {
		if err := orphan.Expect(tracker, r.in, req.ID, e.env.Conn.Config().Region); err != nil {
			return err
		}
	}
	defer e.env.Linger(ctx)()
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
		stopErr := target.Stop(ctx, e.client, string(req.ID))
		if stopErr != nil && sheaf.ClassOf(stopErr) != sheaf.Denied {
			r.ui.Warnf("run %s may continue: %v\nagent job stop %s", req.ID, stopErr, e.env.Conn.RunArgs(req.ID))
			return err
		}
	}
	tracker.Clear()
	return err
}

// submitAndFollow reports whether the cluster is known to have accepted the run.
func (r *run) submitAndFollow(ctx context.Context, req api.SubmitRequest, follow execution.FollowFunc) (accepted bool, err error) {
	e, id := r.executor, string(req.ID)
	if r.in.OnSubmit != nil {
		r.in.OnSubmit()
	}
	reply, err := e.conn.Submit(ctx, req)
	if err != nil {
		return false, err
	}
	e.conn.SetLast(reply.Run)
	r.ui.WarnEscaped(reply.Warning)
	if r.req.Remote.Detach {
		return true, r.printDetached(reply.Run)
	}

	s := execution.Submission{Client: e.client, ID: id, BeforeStop: func(ctx context.Context) { e.conn.Flush(ctx, req.ID) }}
	if r.in.Work.HoldsStdout() {
		s.Spool = func() (string, error) { return r.scratch.Path("log-") }
	}
	if r.req.OnTemporaryNodes() && r.req.OnCopies() {
		s.AnyCheckpoint = e.temporary.Agent().GotCheckpoints
	}
	r.transport.Attach(&s)
	defer r.transport.WarnAboutRun()
	if e.temporary == nil || !e.temporary.Target.ReportsWaiting {
		waitCtx, cancel := context.WithCancel(ctx)
		defer cancel()
		go r.explainWaiting(waitCtx, id)
	}
	return true, e.conn.While(ctx, func(ctx context.Context) error { return follow(ctx, s) })
}

func (r *run) printDetached(stub sheaf.RunStub) error {
	if ok, err := r.ui.Encode(stub, string(stub.ID)); ok {
		return err
	}
	_, err := fmt.Fprintln(r.ui.Stdout, stub.ID)
	r.ui.Hintf("to follow it: agent job status -watch %s", r.executor.env.Conn.RunArgs(stub.ID))
	return err
}

// explainWaiting says once why no task has started, as on a busy cluster.
func (r *run) explainWaiting(ctx context.Context, id string) {
	for wait.Sleep(ctx, waitingDelay) == nil {
		s, _, err := r.executor.client.Summary(ctx, id, api.Read{})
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
