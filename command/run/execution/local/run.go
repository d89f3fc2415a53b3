package local

import (
	"context"
	"os"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/job/flagjob"
	"github.com/sheaf-run/agent/command/job/localagent"
	"github.com/sheaf-run/agent/command/job/upload"
	"github.com/sheaf-run/agent/command/run/checkpoint"
	"github.com/sheaf-run/agent/command/run/donefile"
	"github.com/sheaf-run/agent/command/run/execution"
	"github.com/sheaf-run/agent/command/run/place"
	"github.com/sheaf-run/agent/command/run/request"
	"github.com/sheaf-run/agent/command/run/workload"
	"github.com/sheaf-run/agent/command/target"
	"github.com/sheaf-run/agent/internal/localexec"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/userfiles/deps"
)

// run is one job on this machine.
type run struct {
	env         target.Env
	req         *request.Request
	work        *workload.Work
	out         *place.Out
	checkpoints *checkpoint.Store
	done        *donefile.File    // nil without -done
	onSubmit    func()            // may be nil
	conn        target.Connection // once the run has started its agent
	shared      *sharedAgent      // nil if the run has its own agent
}

func (r *run) Describe(_ context.Context, spec *flagjob.InPlace) (execution.Settings, error) {
	command := r.work.Command
	switch {
	case r.work.Plan == nil && r.out.Dir != nil:
		command.SetOutDir(sheaf.EscapeTemplate(r.out.ForCommand(r.out.URLLink(""))) + "${partition.index}")
	case command.UsesOut() && !command.NeedsRelativeOut():
		r.out.Dir.UseAbsolutePaths()
	}
	configure := func(job *sheaf.Job) {
		job.Task.Resources = localagent.ShellResources(r.req.Tasks.Cores, r.req.Tasks.Memory)
		if jobs := r.work.Request.Tasks.Jobs; jobs != r.req.Tasks.Jobs { // a request of a feed has its own -j
			job.Parallelism = &sheaf.Parallelism{Constant: jobs}
		}
	}
	return execution.Settings{Driver: r.req.Image.Driver, Configure: configure}, r.work.DescribeCommand(spec, r.out.Staging)
}

func (r *run) Execute(ctx context.Context, job *sheaf.Job, follow execution.FollowFunc) (execution.Result, error) {
	if r.shared != nil {
		return execution.Result{}, r.shared.execute(ctx, r, job, follow)
	}
	return execution.Result{}, r.executeOnNewAgent(ctx, job, follow)
}

func (r *run) Close() {}

func (r *run) executeOnNewAgent(ctx context.Context, job *sheaf.Job, follow execution.FollowFunc) error {
	var late lateOutput
	defer late.print(r.env.UI, r.req.Feed)
	shell := r.newShell(ctx)
	shell.OnLateOutput = late.add
	r.checkpoints.UseInPlace(job)
	sizing := *job
	sizing.Parallelism = nil // it would limit the agent, which the later runs of a feed share
	work := target.Work{Jobs: []*sheaf.Job{&sizing}, Shell: shell, IsLocalCommand: true, Engine: r.req.Image.Engine}
	return target.Local{Env: r.env}.Connect(ctx, work, func(conn target.Connection) error {
		a := conn.Agent()
		r.conn = conn
		if err := upload.Resolve(ctx, a.Client, job, nil); err != nil { // a large lock file
			return err
		}
		if err := checkFit(ctx, a.Client, r.req, job); err != nil {
			return err
		}
		untune := localexec.Tune() // before any task starts
		defer untune()
		reply, err := r.submit(ctx, conn, job)
		if err != nil {
			return err
		}
		conn.SetLast(reply.Run)
		defer a.AwaitTasks(ctx)
		return follow(ctx, execution.Submission{Client: a.Client, ID: string(reply.Run.ID), Files: receiver{r.out},
			BeforeLongLog: untune, BeforeStop: a.Flush, Written: func(e api.Ended) string { return r.out.Dir.AbsStaging(e.Partition) }})
	})
}

func (r *run) submit(ctx context.Context, conn target.Connection, job *sheaf.Job) (api.SubmitReply, error) {
	id := sheaf.NewRunID(job.Name)
	r.work.URLs.Connect(ctx, conn.Client(), id)
	if r.onSubmit != nil {
		r.onSubmit()
	}
	reply, err := conn.Submit(ctx, api.SubmitRequest{ID: id, Job: *job})
	if job.Split.Rows != nil {
		job.Split.Rows.Packed = nil // the agent has its own copy, which is compressed
	}
	return reply, err
}

// newShell returns what makes the agent's tasks behave like the children of a shell.
func (r *run) newShell(ctx context.Context) *localagent.Shell {
	ctx = context.WithoutCancel(ctx) // Ctrl-C stops the tasks, and does not fail them
	w, ui := r.work, r.env.UI
	s := &localagent.Shell{
		Env:           os.Environ(),
		Cores:         r.req.Tasks.Jobs * r.req.Tasks.Cores,
		StartInterval: r.req.Tasks.StartInterval,
		OnSetup:       func() { ui.Progressf("building the environment; later runs reuse it") },
		BeforeAttempt: func(partition int) error { return r.prepareAttempt(ctx, partition) },
	}
	if w.GetsStdin() {
		s.Stdin, _ = ui.Stdin.(*os.File)
	}
	if w.Pieces != nil && r.req.Pieces.Pipe {
		s.OpenStdin = func(partition int) (localexec.FileRange, error) {
			return w.Pieces.OpenStdin(ctx, w.FirstItem(partition))
		}
	}
	return s
}

// prepareAttempt creates the files and directories that the command of a partition expects.
func (r *run) prepareAttempt(ctx context.Context, partition int) error {
	w := r.work
	if r.out.Uploads != nil {
		if err := r.out.Uploads.AwaitDisk(ctx); err != nil {
			return err
		}
	}
	r.done.NoteStart(partition)
	if err := r.checkpoints.Prepare(partition); err != nil {
		return err
	}
	if w.Pieces != nil && !r.req.Pieces.Pipe {
		if err := w.Pieces.Stage(ctx, w.FirstItem(partition)); err != nil {
			return err
		}
	}
	if w.Command.UsesOut() {
		return r.out.Prepare(partition)
	}
	return nil
}

// receiver commits the {out} of tasks. They have written all other files to their places.
type receiver struct{ out *place.Out }

func (receiver) NoteEnd(api.Ended, *deps.Trace) error { return nil }

func (r receiver) Receive(e api.Ended) (execution.Receipt, error) {
	outputs, err := r.out.Commit(e.Partition)
	return execution.Receipt{Outputs: outputs}, err
}
