package execution

import (
	"fmt"
	"slices"
	"time"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// Phase is the phase of an execution. A queued execution is not an object and has no phase; while a run is
// being prepared, all of its executions wait.
type Phase uint8

// The phases, in order. A phase without work may be skipped.
const (
	Staging    Phase = iota // its directories are being created, or its worker is starting
	Running                 // its driver runs it
	Collecting              // its outputs are being digested or removed, and its directories removed
	Storing                 // its record is being written to disk
	Durable                 // its result may be sent; only the Result remains
)

var phaseNames = [...]string{"staging", "running", "collecting", "storing", "durable"}

// String is the phase's name.
func (p Phase) String() string { return phaseNames[p] }

// Stop is the reason why the client stops an execution early.
type Stop uint8

// The reasons. The first reason stays, except that Killed replaces any other: nobody waits for that result
// any more.
const (
	StopNone Stop = iota
	StopTimeout
	StopDisk
	StopStdout  // its stdout cannot be kept
	StopEvicted // its node is going away, or it is preempted
	StopKilled  // superseded or cancelled
)

// Execution is one attempt that has begun and is not durable yet. The core owns all of it except Data, which
// belongs to the caller.
type Execution struct {
	Run        *Run
	Kind       wire.Kind
	Partition  uint32
	Attempt    uint32
	Generation uint32
	ID         string
	Phase      Phase
	Shard      *sheaf.Shard // nil without a split
	Prefetch   *Prefetch    // the work that started while it waited, or nil
	Need       Need         // reserved; all but the disk is released when it ends, the disk when it is durable
	Devices    []string     // names of the devices that only it uses; see [Device]
	Worker     *Worker      // nil if its run has none
	Begun      time.Time    // when it left the queue
	Started    time.Time    // when the start was sent to the driver; zero before
	Stop       Stop
	StopSent   time.Time
	Held       bool   // its task has exited, and the caller delays the report; see [Core.Hold]
	Exited     bool   // its driver has reported its end, and its last output is being written
	State      []byte // by which the driver finds it after a restart; empty if it cannot outlive the driver
	Data       any

	Saved  bool    // in the checkpoint, and removed from it once durable
	Result *Result // set when it has ended

	stdoutErr    string // why its stdout cannot be kept
	busy         bool   // the split or merge is running
	reported     bool   // reported to the servers as running
	preempted    bool   // evicted for a guarantee, or for memory
	isShed       bool   // evicted for memory
	isStaged     bool   // it has only waited for its turn since
	beganAlone   bool   // nothing else had a reservation
	ownUsage     usage  // unless it has a worker
	holdsCore    bool   // it counts in Run.running
	hadStarved   bool   // its run was starving when it began
	slot         int    // see [Run.TakeSlot]
	holdsDisk    bool
	holdsCompute bool
	share        float64 // of the node, that it counts for its run
}

// Result is the result of an ended execution. Text is nil if there is no message.
type Result struct {
	Run        *Run
	Kind       wire.Kind
	Partition  uint32
	Attempt    uint32
	Generation uint32
	Outcome    sheaf.Outcome
	Failure    sheaf.FailureKind
	ExitCode   int32 // -1 if there is none
	StartedMs  int64 // Unix
	DurationMs uint32
	CPUMs      uint32
	PeakKiB    uint32
	Digest     [32]byte
	Content    uint64 // see output.Manifest.Content; 0 if it is unknown
	Text       *Text
	// Unwanted results belong to killed executions: their record is kept for its logs and never sent.
	Unwanted bool
	// Ignored failures may count as succeeded by the job's on_exit; the servers decide. The client keeps
	// their outputs and sends their digest until the verdict arrives.
	Ignored bool
	// Orphan results belong to attempts whose output was found without a record when this process started.
	// They query whether the output is committed, and are not listed in Hello.
	Orphan bool
	// Recovered results were stored by an earlier process.
	Recovered bool
	// Rejected results have outputs that no holder accepts; see [Result.Reject].
	Rejected bool
	// Bytes is the size of its files and logs, on a transient client.
	Bytes int64
	// HasObjects results have files in the bucket of their run.
	HasObjects bool
}

// KeepsOutput reports whether the outputs are kept until the result is acked.
func (r *Result) KeepsOutput() bool { return r.Outcome == sheaf.OutcomeSucceeded || r.Ignored }

// Text is the message and the last stderr lines of a failed execution.
type Text struct {
	Message string // at most MaxMessage bytes
	Stderr  string // at most MaxStderr bytes, the last lines
}

// Bounds of Text, by the protocol.
const (
	MaxMessage = 1 << 10
	MaxStderr  = 2 << 10
)

// transitions lists the phases that may follow each.
var transitions = [...][]Phase{
	Staging:    {Running, Collecting, Storing},
	Running:    {Staging, Collecting, Storing},
	Collecting: {Storing},
	Storing:    {Durable},
	Durable:    nil,
}

// transition moves e to the next phase.
func (e *Execution) transition(to Phase) {
	if !slices.Contains(transitions[e.Phase], to) {
		panic(fmt.Sprintf("execution: %s cannot go from %v to %v", e.ID, e.Phase, to))
	}
	e.Phase = to
}

// Deadline is when e exceeds its timeout; zero if it has none.
func (e *Execution) Deadline() time.Time {
	if e.Run.Timeout <= 0 || e.Started.IsZero() {
		return time.Time{}
	}
	return e.Started.Add(e.Run.Timeout)
}

// taskRuns reports whether the task of e has started and has not exited.
func (e *Execution) taskRuns() bool { return e.Phase == Running && !e.Exited }

// Recoverable reports whether a restarted driver can find the execution by its state.
func (e *Execution) Recoverable() bool { return len(e.State) > 0 }
