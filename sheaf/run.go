package sheaf

import (
	"strings"
	"time"
)

// RunStatus is the state of a run.
type RunStatus string

// The states of a run, in their usual order.
const (
	RunPending   RunStatus = "pending"
	RunSplitting RunStatus = "splitting"
	RunRunning   RunStatus = "running"
	RunReducing  RunStatus = "reducing"
	RunMerging   RunStatus = "merging"
	RunSucceeded RunStatus = "succeeded"
	RunFailed    RunStatus = "failed"
	RunCancelled RunStatus = "cancelled"
)

// Terminal reports whether the run has finished. A retry starts a new generation, which is not terminal.
func (s RunStatus) Terminal() bool {
	return s == RunSucceeded || s == RunFailed || s == RunCancelled
}

// RunStub is a run as lists return it.
type RunStub struct {
	ID         RunID           `json:"id"`             // unique in the cluster
	Name       string          `json:"name"`           // the job's
	Namespace  string          `json:"namespace"`      // of its job
	Priority   int             `json:"priority"`       // 1..100
	Held       bool            `json:"held,omitempty"` // paused: nothing is placed until the run is released
	Status     RunStatus       `json:"status"`         // succeeded, failed and cancelled are final, until a retry
	Generation int             `json:"generation"`     // increases with each retry of the run
	Partitions PartitionCounts `json:"partitions"`
	Error      string          `json:"error,omitempty"`     // the root cause
	Submitted  time.Time       `json:"submitted"`           // when it was created
	Started    *time.Time      `json:"started,omitempty"`   // time of its first placement
	Ended      *time.Time      `json:"ended,omitempty"`     // when it reached a final status
	Stuck      string          `json:"stuck,omitempty"`     // why nothing of it runs; only in summaries, and lists with active runs first
	Unreached  int             `json:"unreached,omitempty"` // of a finished run: outputs that are lost or on nodes that are down
	Expired    bool            `json:"expired,omitempty"`   // its result is past retention; it stays because later runs reuse its outputs

	Submitter string       `json:"submitter,omitempty"` // name of the caller's token or certificate
	Totals    *UsageTotals `json:"totals,omitempty"`    // of all attempts; absent if the run was submitted below level 8
	Params    *Params      `json:"params,omitempty"`    // the values of its parameters
	// Home is set in lists with shares: the run belongs to that region, and the counts are those of this one's part.
	Home string `json:"home,omitempty"`
}

// RunSummary is a run with its progress.
type RunSummary struct {
	RunStub
	Rate         float64         `json:"rate"`                    // partitions ended per second, recently
	ETALow       *Duration       `json:"eta_low,omitempty"`       // lower bound; absent if there is no estimate
	ETAHigh      *Duration       `json:"eta_high,omitempty"`      // upper bound of the remaining time
	Bytes        int64           `json:"bytes,omitempty"`         // total size of the shards, if there is a split
	Waiting      []string        `json:"waiting,omitempty"`       // the reasons why it waits, in words
	Slowest      []Partition     `json:"slowest,omitempty"`       // longest running partitions, at most 3
	Backups      int             `json:"backups,omitempty"`       // running second attempts at slow partitions
	Failures     []ErrorGroup    `json:"failures,omitempty"`      // grouped by message, at most 10
	Warnings     []string        `json:"warnings,omitempty"`      // from the split and from checks during the run
	Remedies     []Remedy        `json:"remedies,omitempty"`      // for the warnings about the results that it reads
	Conflict     *OutputConflict `json:"conflict,omitempty"`      // the first one found between committed outputs: the merge will fail
	Unreached    int             `json:"unreached,omitempty"`     // committed outputs that are lost or on nodes that are down
	Copies       *SingleCopies   `json:"copies,omitempty"`        // of a finished run; absent with one client, or with copies = 1
	ResultSHA    string          `json:"result_sha,omitempty"`    // digest of the sealed result's manifest
	Published    string          `json:"published,omitempty"`     // URL of the published manifest, or of the CAR file
	PublishedCID string          `json:"published_cid,omitempty"` // root of that CAR file
	Reduce       *Partition      `json:"reduce,omitempty"`        // once the job's partitions have ended; its index is their number
	Gaps         []LogGap        `json:"gaps,omitempty"`          // in stdout and stderr, if requested
	GapsUnknown  string          `json:"gaps_unknown,omitempty"`  // why there may be more gaps
	Usage        *Usage          `json:"usage,omitempty"`         // with the gaps
	// tasks left files in their working directory that are not kept; with the gaps
	LeftFiles  bool           `json:"left_files,omitempty"`
	KeepOutput bool           `json:"keep_output,omitempty"` // the outputs of failed attempts are kept for a day
	Regions    []RunRegion    `json:"regions,omitempty"`     // of a run over several regions, as in its job
	Parameters []JobParameter `json:"parameters,omitempty"`  // of the job, with the values of this run
	// RunningTotals has the number of running attempts at partitions, and what they have reserved so far. Totals counts them once
	// they end.
	RunningTotals *UsageTotals `json:"running_totals,omitempty"`
	Reads         []RunID      `json:"reads,omitempty"`      // the runs whose results are inputs, in the order of those inputs
	StartedBy     *StartedBy   `json:"started_by,omitempty"` // why a standing job has started it
	// Stages has all runs of its pipeline with the same samples, each after those that it follows, if there are several.
	Stages []RunID `json:"stages,omitempty"`
	// StageSets divides Stages into those with the same partitions, if some gather, pair or scatter.
	StageSets [][]RunID `json:"stage_sets,omitempty"`
	Trial     bool      `json:"trial,omitempty"` // it has run on a part of its data, with -limit
}

// LogGap has the number of bytes missing from a log, over all partitions: they printed more than the limit.
type LogGap struct {
	Log        string `json:"log"`        // "stdout" or "stderr"
	Missing    int64  `json:"missing"`    // bytes
	Partitions Ranges `json:"partitions"` // whose logs have gaps
}

// ErrorGroup is a group of failures with the same cause.
type ErrorGroup struct {
	Message    string `json:"message"`             // the cause
	ExitCode   *int   `json:"exit_code,omitempty"` // absent if there is none
	Partitions Ranges `json:"partitions"`          // that failed so
	Count      int    `json:"count"`               // their number
	Example    string `json:"example,omitempty"`   // last lines of one partition's stderr
	Cause      string `json:"cause,omitempty"`     // the line of Example that names the error, such as an exception
	// ExamplePartition is the partition that Message and Example are from. Without it, they describe the group.
	ExamplePartition *int `json:"example_partition,omitempty"`
	// Inputs names the files of the group's first partitions, for callers who may read outputs.
	Inputs []FailedInput `json:"inputs,omitempty"`
	// Row is the row or combination of the first partition, if the job has such.
	Row NamedValues `json:"row,omitempty"`
}

// FailedInput names the files that a failed partition read.
type FailedInput struct {
	Partition int    `json:"partition"`      // its number, from 0
	Path      string `json:"path"`           // of its first atom
	More      int    `json:"more,omitempty"` // number of its other atoms
}

// InputChanged reports whether the partitions failed because an input changed after the split. A retry fails too,
// because it expects the files that the split listed.
func (g ErrorGroup) InputChanged() bool {
	return strings.Contains(g.Message, MsgChangedSinceSplit) || strings.Contains(g.Message, MsgChangedSinceListing)
}

// MsgCopyingUploads is the error about a standing job that can be stored soon.
const MsgCopyingUploads = "its uploads are still being copied to a second client"

// Reasons why outputs have only one copy.
const (
	CopyPending     = "pending"     // it is being made, or waits for its turn
	CopyWaived      = "waived"      // the same, for a run that could not wait for it
	CopyDown        = "down"        // a client that has or could take it is down
	CopyFull        = "full"        // no other client has room
	CopyUnreachable = "unreachable" // the clients cannot reach each other
	CopyUnreadable  = "unreadable"  // the first copy cannot be read
	CopyNoClient    = "no_client"   // the other clients are ineligible or draining, or there are none
)

// SingleCopies counts outputs that the loss of one client would destroy. The manifest of a result counts as one.
type SingleCopies struct {
	Outputs int    `json:"outputs"`          // 0 if everything is on two clients
	Code    string `json:"code,omitempty"`   // pending, waived, down, full, unreachable, unreadable or no_client
	Reason  string `json:"reason,omitempty"` // the same in words
}

// RunName identifies a run.
type RunName struct {
	ID        RunID  `json:"id"`        // of the run
	Namespace string `json:"namespace"` // of its job
}

// Losses counts what has no copy on a client that is up. Results that have expired do not count.
type Losses struct {
	Runs    int       `json:"runs"`            // finished runs with such outputs
	Uploads int       `json:"uploads"`         // uploads with such files
	Named   []RunName `json:"named,omitempty"` // the newest 10 of those runs that the caller may read
}

// CopyReport says what has fewer than two copies in a region. It leaves out runs that are still working. Jobs with copies = 1 count only
// when that copy is lost.
type CopyReport struct {
	Lost       Losses         `json:"lost"`              // what has no copy
	Runs       int            `json:"runs"`              // with outputs that have only one copy
	Uploads    int            `json:"uploads"`           // likewise
	Reasons    []SingleCopies `json:"reasons,omitempty"` // one for each code, the most outputs first
	Oldest     Duration       `json:"oldest,omitempty"`  // how long the leader has known of the first of them
	RepairRate float64        `json:"repair_rate"`       // bytes per second, recently
	// IsActive is false if the region makes no copies: it has only one lasting client, or its log is below level 23.
	IsActive bool `json:"active"`
}
