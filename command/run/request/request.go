// Package request turns the flags and arguments of `agent run` into a checked [Request].
package request

import (
	"cmp"

	"github.com/sheaf-run/agent/command/target"
	"github.com/sheaf-run/agent/userfiles/removals"
	"github.com/sheaf-run/agent/userfiles/withheld"
)

// Request is a checked invocation of `agent run`. No step changes it.
type Request struct {
	Args    []string // the items before "--"
	Command []string // as typed after "--"; empty with a jobspec
	Jobspec Jobspec

	Items    Items
	Pieces   Pieces
	Tasks    Tasks
	Failure  Failure
	Output   Output
	Resume   Resume
	Done     Done
	Software Software
	Image    Image
	Remote   Remote

	Worker     bool // the command starts once for each slot, and reads its items as requests
	Feed       bool // a program sends lists of items on stdin
	Background bool // the command continues in a session of its own

	On target.Traits
	// Removals is nil unless the command runs on the host of -via.
	Removals *removals.Log
	// Withheld has the files that the user of -via has not sent.
	Withheld withheld.Set
}

// WithTarget returns the request for a target with these traits.
func (r Request) WithTarget(on target.Traits) *Request {
	r.On = on
	r.Remote.SharedFS = on.Remote && (on.SharedFS || r.Remote.SharedFS)
	return &r
}

// Settings returns what concerns the target.
func (r *Request) Settings() target.Settings {
	s := target.Settings{Jobs: r.Tasks.Jobs, SharedFS: r.Remote.SharedFS, InheritsVariables: true}
	if r.Jobspec.File == "" {
		s.Task = target.Task{Driver: cmp.Or(r.Image.Driver, Exec), Image: r.Image.Name, Cores: r.Tasks.Cores, GPUs: r.Tasks.GPUs,
			Memory: r.Tasks.Memory, MaxMemory: r.Tasks.MaxMemory, Timeout: r.Failure.Timeout, Checkpoint: r.Failure.Checkpoint}
	}
	return s
}

// WithJobs returns the request with another value of -j.
func (r Request) WithJobs(jobs int) *Request {
	r.Tasks.Jobs = jobs
	return &r
}

// OnCopies reports whether tasks see only the files that are sent to them.
func (r *Request) OnCopies() bool { return !r.On.Local && !r.Remote.SharedFS }

// OnTemporaryNodes reports whether tasks run on other machines whose clients exit with this command.
func (r *Request) OnTemporaryNodes() bool { return r.On.Remote && !r.On.Standing }

// CanTrace reports whether the flags allow tracing.
func (r *Request) CanTrace() bool {
	return !r.Resume.NoTrace && !r.Image.IsSet() && !r.Remote.Detach
}

// MayRetry reports whether a task that fails gets another attempt.
func (r *Request) MayRetry() bool { return r.Failure.Retries > 0 || r.Tasks.MaxMemory > 0 }
