package sheaf

// Outcome is the result of an execution, as its client reports it.
type Outcome uint8

// The outcomes. The log stores their numbers, so the order must not change.
const (
	OutcomeSucceeded Outcome = iota + 1
	OutcomeFailed            // counts against retry.attempts
	OutcomeLost              // the driver crashed, or the client no longer knows the execution: counts as a loss
)

// FailureKind is the reason for a failed execution, apart from its message.
type FailureKind uint8

// The kinds. The log stores their numbers, so the order must not change.
const (
	FailNone      FailureKind = iota
	FailExit                  // the program ended non-zero
	FailSignal                // a signal killed the program, or it trapped
	FailTimeout               // exceeded the task's timeout
	FailMemory                // exceeded its memory
	FailPids                  // exceeded its pids
	FailDisk                  // exceeded its disk
	FailPrepare               // the image or module could not be prepared
	FailStage                 // its inputs could not be staged, or changed after the split
	FailOutput                // its outputs could not be stored
	FailDriver                // the driver rejected or failed to start it
	FailLosses                // lost too often
	FailRegion                // its region was unreachable for too long, or could not run it
	FailPreempted             // stopped in order for the guarantee of another namespace; it costs nothing
)

var failureKindNames = [...]string{"", "exit", "signal", "timeout", "memory", "pids", "disk", "prepare", "stage", "output", "driver",
	"losses", "region", "preempted"}

// String returns the name of the kind.
func (k FailureKind) String() string {
	if int(k) < len(failureKindNames) {
		return failureKindNames[k]
	}
	return "unknown"
}

// Retryable reports whether another attempt may succeed. It is false once an execution was lost too often.
func (k FailureKind) Retryable() bool { return k != FailLosses }
