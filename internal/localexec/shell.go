package localexec

import (
	"os"
	"time"
)

// DefaultPath is the PATH of exec tasks that neither set nor inherit one.
const DefaultPath = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

// InvocationMeta is a key of a job's meta with a random value. It keeps the next `agent run` from using the workers of this one, which
// have loaded code that the user may have edited since.
const InvocationMeta = "sheaf.invocation"

// SameProgramMeta is a key of a job's meta. It says that all tasks start the same program, and that several nodes may run them. A node that
// cannot execute the program then fails to prepare the run, which costs no partition an attempt.
const SameProgramMeta = "sheaf.same-program"

// StopMargin is how long before the end of a Slurm job a client of `agent run` stops its tasks, at most. They have 30 s to save their
// checkpoints.
const StopMargin = 45 * time.Second

// Shell makes the exec tasks of a local agent behave like commands of its caller's shell. They are children of the agent's
// process, so they also have its umask, resource limits and priority.
type Shell struct {
	// Env has the variables that tasks inherit, as NAME=value. Those of the job take precedence. They never leave the process.
	Env []string
	// FollowDirLinks lets inputs have links to directories. The agent must be the only node of its jobs.
	FollowDirLinks bool
	// MayFollow, if set, restricts the links that lead out of an input.
	MayFollow func(input, target string) bool
	// Unfollowed has the absolute paths of results and state, which no link in an input may lead into or above.
	Unfollowed []string
	// OriginalPath and FormerDirs are as in source.Config.
	OriginalPath func(path string) string
	FormerDirs   []string
	// Environments has the absolute paths of directories that exec tasks find in their own working directory, as links.
	Environments []string
	// Stdin, if set, is the stdin of tasks. They then stay in the caller's process group, so that they can use its terminal.
	// It suits only a job with one task.
	Stdin *os.File
	// Cores is the number of cores that the node offers, and may exceed those of the machine. 0 is what the caller may use.
	Cores int
	// StartInterval is the minimum time between the starts of two attempts.
	StartInterval time.Duration
	// BeforeAttempt, if set, is called before each attempt starts, concurrently for several tasks. An error fails the attempt.
	BeforeAttempt func(partition int) error
	// SparesHome says that the data directory is in the user's home, and serves later commands too. Inputs are copied to scratch space
	// instead, and large ones are read once.
	SparesHome bool
	// OnSetup, if set, is called when an environment has to be built.
	OnSetup func()
	// OnBackground, if set, gets a line about each task that has long been waiting for a background process.
	OnBackground func(note string)
	// OnLateOutput, if set, is called at the end of each worker that was idle.
	OnLateOutput func(LateOutput)
	// OpenStdin, if set, returns the stdin of an attempt. It is called like BeforeAttempt.
	OpenStdin func(partition int) (FileRange, error)
}

// LateOutput is what a worker printed after its last reply.
type LateOutput struct {
	Stdout, Stderr []byte
	Lost           int  // the number of further bytes, which were dropped
	Killed         bool // it did not exit in time
}

// FileRange is the first Header bytes of a file, followed by Length bytes from Offset on.
type FileRange struct {
	File                   *os.File // its offset is not used, so several ranges may share it
	Header, Offset, Length int64
	// Release is called when the task has ended. An error fails the attempt.
	Release func() error
}

// CommandMeta is the key in a job's meta that describes its `agent run` to the web page and the API, as JSON.
const CommandMeta = "agent_run"

// LacksOutMeta is in the meta of a command over downloaded files that has no {out}. Its tasks must leave their results elsewhere than
// beside those files.
const LacksOutMeta = "sheaf.lacks-out"
