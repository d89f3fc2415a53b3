package store

import (
	"crypto/sha256"
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

// Record describes an attempt that ended.
type Record struct {
	Partition  int
	Attempt    uint32 // starts at 1
	Generation uint32
	Outcome    sheaf.Outcome
	Failure    sheaf.FailureKind
	ExitCode   int32 // -1 without one
	Started    time.Time
	Duration   time.Duration // stored in whole milliseconds
	CPU        time.Duration // stored in whole milliseconds
	PeakMemory int64         // bytes, stored in whole KiB
	Message    string        // reason of a failure; truncated to MaxMessage bytes
	Executor   string        // the transient client that ran the attempt, if it was pushed
	Trace      []byte        // the files that the task has used, if it was traced; only for Append, see [Run.Trace]

	Manifest []byte            // of the outputs, from output.Manifest.Encode; empty without files
	Digest   [sha256.Size]byte // of Manifest; zeros unless the attempt succeeded or saved a checkpoint

	Stdout, Stderr LogInfo // set by Append from the attempt's logs
	Acked          bool    // set when reading
}

// SameExecution reports whether two records of one attempt describe the same execution of its task.
func (r Record) SameExecution(other Record) bool {
	return r.Outcome == other.Outcome && r.Digest == other.Digest && r.Started.UnixMilli() == other.Started.UnixMilli()
}

// LogInfo describes a log.
type LogInfo struct {
	Size    int64 // bytes that the task wrote
	Dropped int64 // bytes dropped from the middle
}

// MaxMessage is the longest stored message in bytes. It is short because it is sent to the servers with the result.
const MaxMessage = 1024

// Key identifies an attempt at a partition.
type Key struct {
	Partition int
	Attempt   uint32
}

// Span is one attempt at each of the partitions First to First+Count-1; attempt 0 is the latest stored one.
type Span struct {
	First, Count int
	Attempt      uint32
}
