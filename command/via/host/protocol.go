// Package host is the side of -via on the host, and the client through which the user's machine calls it.
//
// One login carries a yamux session. Each call is a stream of it: the name of the operation, its request, and replies, in the encoding of
// gob. Both sides are the same release, so the protocol need not stay compatible. The server keeps nothing between calls.
package host

import (
	"io"
	"io/fs"
	"time"

	"github.com/hashicorp/yamux"

	"github.com/sheaf-run/agent/command/via/mirror"
	"github.com/sheaf-run/agent/resume/localrun"
	"github.com/sheaf-run/agent/userfiles/withheld"
)

// protocol changes with any type in this file.
const protocol = "5"

// windowBytes is how much a stream may have in flight. It exceeds the window of ssh, which then sets the limit.
const windowBytes = 16 << 20

func sessionConfig() *yamux.Config {
	c := yamux.DefaultConfig()
	c.MaxStreamWindowSize, c.LogOutput = windowBytes, io.Discard
	// Timeouts here would end slow transfers, and those of a command that was suspended. See heartbeat.go instead.
	c.EnableKeepAlive, c.ConnectionWriteTimeout, c.StreamOpenTimeout, c.StreamCloseTimeout = false, 24*time.Hour, 0, 0
	return c
}

// The operations.
const (
	opRuns      = "runs"
	opList      = "list"
	opGet       = "get"
	opDigest    = "digest"
	opAbsent    = "absent"
	opApply     = "apply"
	opStart     = "start"
	opFollow    = "follow"
	opStop      = "stop"
	opStopTasks = "stop-tasks"
	opSettle    = "settle"

	opHeartbeat = "heartbeat"
)

// status precedes each reply, and replaces it after an error.
type status struct {
	Code    int
	Message string
}

// ListRequest asks for the state of the mirror. It creates that if necessary.
type ListRequest struct {
	Rules mirror.Rules
	// Within selects a directory.
	Within string
	// OnlyChanged leaves out the paths that agree with the manifest.
	OnlyChanged bool
	// Require has absolute paths, of which the reply names the first that is missing.
	Require []string
}

// Snapshot is the state of the mirror. Its runs were read first, so the listing has all that those which have ended have left.
type Snapshot struct {
	Path     string
	IsNew    bool
	Runs     []Run
	Listing  mirror.Listing
	Weak     map[string]bool        // as in [mirror.Scan]; not with OnlyChanged
	Closed   map[string]fs.FileMode // likewise, but always
	Manifest mirror.Manifest
	Partials mirror.Partials
	Removals
	Missing string
}

// Removals is what the runs that are not settled have done to recorded paths.
type Removals struct {
	Removed map[string]bool
	Pruned  map[string]bool // those of Removed that may be deleted without a copy
	// Displaced has the outputs that have taken the path of a file which must be kept, with the Out of their runs.
	Displaced map[string]string
}

// Command is what the host is to run.
type Command struct {
	// ID is chosen by the caller, so that a repeated request starts nothing. IDs sort by age.
	ID string
	// Key is a hash of the command line with its stdin, and Values one of the variables that it sends.
	Key, Values string
	Program     string // the name that was typed
	Args        []string
	// Out is a relative -o, with a slash at the end: "/" for the directory itself, and "" for none.
	Out   string
	Rules mirror.Rules
	// Absent has the recorded paths that the mirror lacks at the start, so that the command cannot have removed them.
	Absent []string
	// Withheld has the user's files that were not sent, although tasks may need them.
	Withheld withheld.List
	// Variables has the names of the user's variables that were not sent.
	Variables []string
	// LacksItems says that the user has items that the mirror lacks, so -prune takes them for deleted.
	LacksItems bool
	// IsQuery is set for a command of `agent job`, which leaves no files.
	IsQuery    bool
	OnTerminal bool
}

// startRequest is followed by StdinBytes of input.
type startRequest struct {
	Command    Command
	Env        []string // it is never stored
	StdinBytes int64
}

// Run is the state of a command.
type Run struct {
	ID, Key, Values, Out string
	With                 []string
	// Status is that of `agent job`. It is nil until the command has submitted its run.
	Status  *localrun.Info
	Elapsed time.Duration // since then, by the clock of the host
	// End is nil while the command runs.
	End *End
	// IsSettled means that its files were fetched.
	IsSettled bool
}

// End is the outcome of a command.
type End struct {
	ExitCode int
	// IsComplete means that it was neither stopped nor killed.
	IsComplete bool
	// IsLost means that it has vanished, as in a restart of the host.
	IsLost bool
}

// Position is how much of a command's output was read.
type Position struct{ Stdout, Stderr int64 }

// FollowRequest asks for the events of a command until it ends.
type FollowRequest struct {
	ID   string
	From Position
	// UntilSubmitted ends the events at the submission, and leaves out the output of tasks.
	UntilSubmitted bool
}

// Event has output of a command, or its state.
type Event struct {
	Output   []byte
	IsStderr bool
	Run      *Run
	IsLast   bool
}

// Applied is the outcome of a sequence of actions.
type Applied struct {
	Removed  int // files and links
	Failures []mirror.PathError
}
