// Package execution defines where the tasks of `agent run` execute. The packages below it are the values of -on, and the parts that those
// share.
package execution

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/job/connection"
	"github.com/sheaf-run/agent/command/job/flagjob"
	"github.com/sheaf-run/agent/command/job/localagent"
	"github.com/sheaf-run/agent/command/run/checkpoint"
	"github.com/sheaf-run/agent/command/run/place"
	"github.com/sheaf-run/agent/command/run/request"
	"github.com/sheaf-run/agent/command/run/resume"
	"github.com/sheaf-run/agent/command/run/workload"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/resume/localrun"
	"github.com/sheaf-run/agent/sheaf"
)

// Kind is a value of -on.
type Kind struct {
	Traits request.Traits
	// Argument describes what follows the name and a colon, as in ssh:HOST,HOST. It is "" if nothing does.
	Argument string
	// Flags are the names of the flags that apply only to this kind.
	Flags []string
	// New checks the argument and those flags, and returns a target that is not open yet.
	New func(env Env, req *request.Request, argument string) (Target, error)
}

// Target is where the tasks run.
type Target interface {
	// Open checks that the target can run the tasks of the request. Close must follow its success.
	Open(ctx context.Context) error
	Close()
	// Concurrency returns how many tasks run at a time without -j. Before Open it is an estimate.
	Concurrency() int
	// NewRun returns the run of one job on an open target. A feed has several at the same time.
	NewRun(in Inputs) Run
	// RunJobspec runs the jobs of the request's file. It needs no Open.
	RunJobspec(ctx context.Context) error
}

// Inputs are what the earlier steps give to a run.
type Inputs struct {
	Work        *workload.Work
	State       resume.State
	Out         *place.Out
	Checkpoints *checkpoint.Store
	// OnReturn, if set, gets the name of each file that comes back from a task on copies.
	OnReturn func(name string)
}

// Run is one job on a target. Call its methods in this order.
type Run interface {
	// Describe sets the command and the inputs of the job, and makes the caller's files available to it.
	Describe(ctx context.Context, spec *flagjob.InPlace) (Settings, error)
	// Execute submits the job and calls follow. When it returns, no local task is running, and remote ones are being stopped.
	Execute(ctx context.Context, job *sheaf.Job, follow FollowFunc) (Result, error)
	// Close removes what the run has left on this machine. It may be called at any point.
	Close()
}

// Settings are the rest of a job's description.
type Settings struct {
	// Driver runs the containers of -image.
	Driver string
	// Configure changes the job once it has its defaults.
	Configure func(*sheaf.Job)
}

// Result is what a target learns only after the run has ended.
type Result struct {
	// Warnings, unless nil, replace those of the run: stopped tasks have reported more while they exited.
	Warnings []string
}

// Env is what a target needs of the command line.
type Env struct {
	UI      *output.UI
	Command *cobra.Command
	Builder *flagjob.Builder
	Conn    *connection.Settings
	// Status is where the command reports its progress to `agent job`. It may be nil.
	Status *localrun.Writer
	// WithAgent runs an agent for a job in this process while use runs.
	WithAgent func(ctx context.Context, job *sheaf.Job, opts localagent.Options, use func(*localagent.Agent) error) error
	// Submit submits a run, and repeats the request while its outcome is unknown.
	Submit func(ctx context.Context, client *api.Client, req api.SubmitRequest) (api.SubmitReply, error)
	// Linger lets the command take as long as it needs after Ctrl-C, to stop a remote run and fetch what has finished.
	Linger func(context.Context) (done func())
}
