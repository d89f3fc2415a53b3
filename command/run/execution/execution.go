// Package execution defines how the job of a command runs on a target. The packages below it do that on this machine and on a cluster.
package execution

import (
	"context"

	"github.com/sheaf-run/agent/command/job/flagjob"
	"github.com/sheaf-run/agent/command/run/checkpoint"
	"github.com/sheaf-run/agent/command/run/place"
	"github.com/sheaf-run/agent/command/run/resume"
	"github.com/sheaf-run/agent/command/run/workload"
	"github.com/sheaf-run/agent/sheaf"
)

// Executor runs the jobs of a command on its target.
type Executor interface {
	// WhileOpen checks that the target can run the tasks of the request, and then calls use.
	WhileOpen(ctx context.Context, use func() error) error
	// Concurrency returns how many tasks run at a time without -j. Unless the executor is open, it is an estimate.
	Concurrency() int
	// NewRun returns the run of one job on an open executor. A feed has several at the same time.
	NewRun(in Inputs) Run
}

// Inputs are what the earlier steps give to a run.
type Inputs struct {
	Work        *workload.Work
	State       resume.State
	Out         *place.Out
	Checkpoints *checkpoint.Store
	// OnReturn, if set, gets the name of each file that comes back from a task on copies.
	OnReturn func(name string)
	// OnSubmit, if set, is called just before the job is submitted. Its tasks may start long before anything follows them.
	OnSubmit func()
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
