// Package request turns the flags and arguments of `agent run` into a checked [Request].
package request

import "github.com/sheaf-run/agent/internal/userfiles/removals"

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

	On Traits
	// Removals is nil unless the command runs on the host of -via.
	Removals *removals.Log
}

// Traits are what the steps of a run know about its target.
type Traits struct {
	// Name is the value of -on, without its argument.
	Name string
	// Local means that tasks are plain children of this process.
	Local bool
	// Remote means that tasks run on other machines, which may be lost.
	Remote bool
	// Standing means that the cluster outlives the command.
	Standing bool
	// SharedFS means that remote tasks always see the caller's files, as if -shared-fs were set.
	SharedFS bool
	// Inherits means that tasks outside containers have all variables of the caller.
	Inherits bool
	// MayHavePods means that its nodes may run only containers. So -image applies to the plain tasks of a jobspec too.
	MayHavePods bool
}

// WithTarget returns the request for a target with these traits.
func (r Request) WithTarget(on Traits) *Request {
	r.On = on
	r.Remote.SharedFS = on.Remote && (on.SharedFS || r.Remote.SharedFS)
	return &r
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
