// Package target defines where tasks execute: the values of -on. A target connects a command to a cluster, which it may have to start.
// The packages below it supply the nodes of temporary clusters. See ../runner/DESIGN.md.
package target

import (
	"context"
	"slices"
	"time"

	"github.com/spf13/pflag"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/job/connection"
	"github.com/sheaf-run/agent/command/job/flagjob"
	"github.com/sheaf-run/agent/command/job/localagent"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/resume/localrun"
	"github.com/sheaf-run/agent/resume/statedir"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// GPUKind is the kind of device that -gpus requests.
	GPUKind = "nvidia.com/gpu"
	// CheckpointGrace is how long a task with -checkpoint may take to save its state after SIGTERM. It is the default of Kubernetes and
	// Slurm.
	CheckpointGrace = 30 * time.Second
)

// Kind is a value of -on.
type Kind struct {
	Traits Traits
	// Argument describes what follows the name and a colon, as in ssh:HOST,HOST. It is "" if nothing does.
	Argument string
	// Flags are the names of the flags that apply only to this kind.
	Flags []string
	// New checks the argument and those flags. It starts nothing.
	New func(env Env, settings Settings, argument string) (Target, error)
}

// Env is what a target needs of the command line.
type Env struct {
	UI *output.UI
	// Flags are those of the command, for warnings about flags without effect.
	Flags   *pflag.FlagSet
	Builder *flagjob.Builder
	Conn    *connection.Settings
	// Status is where the command reports its progress to `agent job`. It may be nil.
	Status *localrun.Writer
	// WithAgent runs an agent for a job in this process while use runs.
	WithAgent func(ctx context.Context, job *sheaf.Job, opts localagent.Options, use func(*localagent.Agent) error) error
	// Linger lets the command take as long as it needs after Ctrl-C, to stop a remote run and fetch what has finished.
	Linger func(context.Context) (done func())
	// HiddenDir creates a directory in the working directory, and returns a path in it. After a kill, the next run removes it.
	HiddenDir func(name string) (path string, remove func(), err error)
	// OnSubmit, if set, gets each run that a connection has created.
	OnSubmit func(*api.Client, sheaf.RunID)
}

// Settings are the values of a command's own flags that concern its target.
type Settings struct {
	Jobs              int // -j, or 0
	SharedFS          bool
	InheritsVariables bool // tasks get those of the caller, if the target can pass them on
	// Task describes the tasks of a command. It is zero for jobspecs, whose jobs are known at the connection.
	Task Task
}

// Task is what each task of a command needs.
type Task struct {
	Driver, Image     string
	Cores, GPUs       int
	Memory, MaxMemory sheaf.Size
	Timeout           time.Duration
	Checkpoint        bool
}

// Target is where tasks run.
type Target interface {
	// Connect calls use while the cluster takes work.
	Connect(ctx context.Context, work Work, use func(Connection) error) error
	// Slots returns how many tasks of a command run at a time without -j. It reports false if only the nodes can tell.
	Slots() (n int, ok bool)
}

// Work is what a connection is for.
type Work struct {
	Jobs []*sheaf.Job // nil for a command on other machines
	// State, if set, is what the next command with these jobs finds. A standing cluster lists its unfinished runs there. Any other keeps
	// all its data there, so that outputs are reused.
	State *statedir.Dir
	// Grants are for an agent in this process.
	Grants localagent.Grants
	// Shell, if set, makes tasks on this machine behave like commands of the caller's shell.
	Shell *localagent.Shell
	// IsLocalCommand means that the job runs a command in place. It has no State, and Engine, if any, starts its containers.
	IsLocalCommand bool
	Engine         *localagent.Engine
	// NamesLast means that `last` may refer to a run also if its cluster ends with the command.
	NamesLast bool
	// OnlyPlans means that no task will run.
	OnlyPlans bool
}

// Connection is a cluster that takes work.
type Connection interface {
	Client() *api.Client
	// Agent returns the agent in this process, or nil for a standing cluster.
	Agent() *localagent.Agent
	// Submit creates a run, and repeats the request while its outcome is unknown.
	Submit(ctx context.Context, req api.SubmitRequest) (api.SubmitReply, error)
	// SetLast makes `last` refer to a run.
	SetLast(run sheaf.RunStub)
	// While calls use, which waits for runs that end with this command. If the cluster loses its nodes permanently, While cancels use and
	// returns the reason. It outlasts the outages of a standing cluster.
	While(ctx context.Context, use func(context.Context) error) error
	// Flush commits the results of the tasks that have exited, which stopping their runs would discard.
	Flush(ctx context.Context, runs ...sheaf.RunID)
	// NoteEnd records that all submitted runs have ended. Without it, the next command with this state stops them.
	NoteEnd() error
}

// RuntimeArgs returns the arguments of `agent pool join` for a host that runs jobs, or a command with these settings.
func (s Settings) RuntimeArgs(jobs []*sheaf.Job) []string {
	hasImage := func(job *sheaf.Job) bool { return slices.ContainsFunc(job.Tasks(), (*sheaf.Task).IsContainer) }
	if s.Task.Image == "" && !slices.ContainsFunc(jobs, hasImage) {
		return nil
	}
	return []string{"-any-runtime"}
}
