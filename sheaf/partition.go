package sheaf

import "time"

// PartitionState is the state of a partition. Clients report "running", but the log does not store it: there, a
// running partition is assigned.
type PartitionState uint8

// The states. The log stores their numbers, so the order must not change.
const (
	PartitionPending PartitionState = iota
	PartitionAssigned
	PartitionRunning
	PartitionSucceeded
	PartitionFailed
	PartitionCancelled
	PartitionReused
	partitionStates
)

// PartitionStates is the number of states.
const PartitionStates = int(partitionStates)

var partitionStateNames = [...]string{"pending", "assigned", "running", "succeeded", "failed", "cancelled", "reused"}

// String returns the name of the state.
func (s PartitionState) String() string {
	if int(s) < len(partitionStateNames) {
		return partitionStateNames[s]
	}
	return "unknown"
}

// MarshalText writes the state's name.
func (s PartitionState) MarshalText() ([]byte, error) { return []byte(s.String()), nil }

// UnmarshalText reads the name of a state.
func (s *PartitionState) UnmarshalText(b []byte) error {
	for i, n := range partitionStateNames {
		if n == string(b) {
			*s = PartitionState(i)
			return nil
		}
	}
	return Invalid.New("unknown partition state " + string(b))
}

// Terminal reports whether the state is final within a generation.
func (s PartitionState) Terminal() bool { return s >= PartitionSucceeded && s < partitionStates }

// PartitionCounts has the number of a run's partitions in each state. They add up to Total.
type PartitionCounts struct {
	Total     int `json:"total"`     // 0 until a split has ended
	Pending   int `json:"pending"`   // wait for a node
	Assigned  int `json:"assigned"`  // wait on their node
	Running   int `json:"running"`   // have a running task
	Succeeded int `json:"succeeded"` // have a committed output
	Failed    int `json:"failed"`    // have no attempt left
	Cancelled int `json:"cancelled"` // were stopped with the run
	Reused    int `json:"reused"`    // have the output of an earlier run

	Waiting int `json:"waiting,omitempty"` // of the pending ones: have not succeeded upstream yet
	Skipped int `json:"skipped,omitempty"` // of the cancelled ones: have not succeeded upstream
}

// Partition is a partition as the API returns it.
type Partition struct {
	Index      int                `json:"index"`                       // its number, from 0
	Name       string             `json:"name,omitempty"`              // the values that tell its row from the others, if the job has rows
	Row        NamedValues        `json:"row,omitempty"`               // its row or combination, if the job has such
	Batch      []NamedValues      `json:"batch,omitempty"`             // all rows of its batch, if they were requested
	State      PartitionState     `json:"state"`                       // in the run's current generation
	Attempt    uint32             `json:"attempt"`                     // of the latest execution; 0 if there was none
	Failures   int                `json:"failures"`                    // attempts that count against retry.attempts
	Losses     int                `json:"losses"`                      // in this generation
	Node       NodeID             `json:"node,omitempty"`              // of the latest attempt; once that has ended, a node that stores it
	Copy       NodeID             `json:"copy,omitempty"`              // a second node that stores it
	ExitCode   *int               `json:"exit_code,omitempty"`         // of the latest attempt
	Reason     string             `json:"reason,omitempty"`            // why it failed, or why it waits
	Started    *time.Time         `json:"started,omitempty"`           // when that attempt began
	Ended      *time.Time         `json:"ended,omitempty"`             // when it ended
	CPUMs      int64              `json:"cpu_ms,omitempty"`            // its CPU time
	PeakMem    int64              `json:"peak_memory_bytes,omitempty"` // its highest use of memory
	Output     string             `json:"output_digest,omitempty"`     // sha256 of the output manifest, hex
	MadeBy     *MadeBy            `json:"made_by,omitempty"`           // the source of a reused output
	File       *FailedInput       `json:"file,omitempty"`              // its first file, if that was requested
	Skipped    bool               `json:"skipped,omitempty"`           // it is cancelled because one that it reads has not succeeded
	SkippedFor *UpstreamPartition `json:"skipped_for,omitempty"`       // the failed partition of an earlier stage that is the cause
}

// UpstreamPartition is a partition of an earlier stage.
type UpstreamPartition struct {
	Run       RunID  `json:"run"`       // of that stage
	Job       string `json:"job"`       // the name of the run's job
	Partition int    `json:"partition"` // its number there
}

// MadeBy identifies the partition of an earlier run whose output was reused.
type MadeBy struct {
	Run       RunID `json:"run"`       // that executed it
	Partition int   `json:"partition"` // its number in that run
}
