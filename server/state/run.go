package state

import (
	"sync/atomic"

	"github.com/sheaf-run/agent/server/state/table"
	"github.com/sheaf-run/agent/sheaf"
)

// Run is one run. Neither a Run in a snapshot nor anything it points to ever changes.
type Run struct {
	ID         sheaf.RunID     `json:"id"`
	Job        *sheaf.Job      `json:"-"`
	JobJSON    []byte          `json:"job"`      // as submitted: submitting the same again yields the same run
	Created    uint64          `json:"created"`  // raft index
	Modified   uint64          `json:"modified"` // raft index of the last change of the run or a partition
	Status     sheaf.RunStatus `json:"status"`
	Generation uint32          `json:"generation"` // from 1; raised by every retry, and when the memory grows
	Stop       StopReason      `json:"stop,omitempty"`

	// Partitions is nil until their number is known.
	Partitions *table.Table `json:"-"`
	// Backups is the number of partitions that have a second valid attempt.
	Backups int `json:"backups,omitempty"`
	// Carryovers is the number of partitions that have a [Carryover].
	Carryovers int `json:"carryovers,omitempty"`
	// HasSoloPartitions is set once one of them has RunsAlone.
	HasSoloPartitions bool `json:"solo,omitempty"`
	// SharedFiles is set if the run reads files, and only from shared directories. So it does not depend on the node that listed them.
	SharedFiles bool `json:"sharedFiles,omitempty"`
	// Pin is the node whose private files a run without a split reads. It is set from [level.Copies] on, where outputs change their nodes.
	Pin uint32 `json:"pin,omitempty"`
	// OneCopy is the reason for which this generation does not wait for second copies.
	OneCopy string `json:"oneCopy,omitempty"`

	Split    Exec     `json:"split"`
	Merge    Exec     `json:"merge"`
	Reduce   Reduce   `json:"reduce,omitzero"`
	Manifest Manifest `json:"manifest"`
	Rows     []Chunk  `json:"rows,omitempty"`  // index of the table's rows, until the manifest is sealed
	Image    string   `json:"image,omitempty"` // digest of the image or module, once resolved
	Result   Result   `json:"result"`

	// RegionImage is the first image that another region has resolved for its share.
	RegionImage RegionImage `json:"regionImage,omitzero"`

	// ImageWarning and ReduceImageWarning are the drivers' warnings about the images that the run is pinned to.
	ImageWarning       string `json:"imageWarning,omitempty"`
	ReduceImageWarning string `json:"reduceImageWarning,omitempty"`

	// Adjustments holds changes to the run's scheduling since its submission.
	Adjustments Adjustments `json:"adjusted,omitzero"`
	// Memory, if set, has replaced the memory of the task in Job. AwaitingMemory counts the partitions for which [Run.AwaitsMemory]
	// holds, while the run is running.
	Memory         sheaf.Size `json:"memory,omitempty"`
	AwaitingMemory int        `json:"awaitingMemory,omitempty"`
	// After lists the runs that this one comes after: its job names them, and submission resolved the names. WaitsFor lists those among
	// them that have not succeeded yet.
	After    []sheaf.RunID `json:"after,omitempty"`
	WaitsFor []sheaf.RunID `json:"waits,omitempty"`
	// Reads lists the runs whose results are inputs, in the order of those inputs. They were pinned at submission.
	// Job names these runs; JobJSON is as submitted.
	Reads []sheaf.RunID `json:"reads,omitempty"`
	// Stage is set if the run has the rows of other runs. Dependents lists such runs of its own, and in a pipeline with stages also
	// those that wait for its whole result.
	Stage        Stage         `json:"stage,omitzero"`
	Dependents   []sheaf.RunID `json:"dependents,omitempty"`
	FollowsStage bool          `json:"followsStage,omitempty"` // it is among the Dependents of another run
	// Links has one for each of Stage.Upstream once a linked stage has its partitions.
	Links []*Link `json:"-"`
	// Covers lists, by job, later results that started no run of its standing job: they had the same files as those that this run read.
	// It is set from level 14 on.
	Covers map[string][]sheaf.RunID `json:"covers,omitempty"`
	// Rerun is set if the run reuses nothing although its job has reuse.
	Rerun bool  `json:"rerun,omitempty"`
	Reuse Reuse `json:"reuse,omitzero"`
	// Invalidated counts the invalidated outputs of a run whose job has reuse. While it is 0, everything that others reused from this run
	// is still committed.
	Invalidated int `json:"remade,omitempty"`
	// Spread assigns partitions to regions; nil for a run of one region.
	Spread *Spread `json:"spread,omitempty"`
	// Share identifies the run of another region that this one belongs to; nil for runs of this region.
	Share *Share `json:"share,omitempty"`
	// Standing records how a standing job started the run; nil for other runs.
	Standing *sheaf.StartedBy `json:"standing,omitempty"`
	// FailedBefore is set if the generation before this one failed; only for jobs with notify.
	FailedBefore bool `json:"failedBefore,omitempty"`
	// WasStuck is set once its receivers were told that no node can take it.
	WasStuck bool `json:"wasStuck,omitempty"`
	// Nodes holds, for each partition of an ops run, the number of the only node that may run it. It is nil for other
	// runs.
	Nodes []uint32 `json:"nodes,omitempty"`

	// HasDefaults is set for the runs from [level.Defaults] on. Earlier ones ran and merged without the checks of that level.
	HasDefaults bool `json:"hasDefaults,omitempty"`

	// Submitter names the caller who submitted the run, or its standing job. Totals changes by [RunTxn.Charge].
	Submitter string            `json:"submitter,omitempty"`
	Totals    sheaf.UsageTotals `json:"totals,omitzero"`
	// Restarts sums up the attempts that a region has repeated by itself: in a share under the key "", and at home under the region's
	// name, as far as they are charged. The map never changes.
	Restarts map[string]sheaf.UsageTotals `json:"restarts,omitempty"`

	SubmittedMs int64 `json:"submitted"`          // cluster time in Unix ms, like all times here
	StartedMs   int64 `json:"started,omitempty"`  // first placement
	EndedMs     int64 `json:"ended,omitempty"`    // 0 until terminal
	DeadlineMs  int64 `json:"deadline,omitempty"` // timeout after the generation's first placement; 0 if there is none

	// Conflict names outputs that cannot be merged, as far as they are known before the merge; see
	// [Snapshot.Conflict].
	Conflict *Conflict `json:"conflict,omitempty"`

	Error   string        `json:"error,omitempty"` // the root cause
	Lost    sheaf.Ranges  `json:"lost,omitempty"`  // outputs that nodes report missing after the run's end; at most MaxLost ranges
	Errors  *ErrorLog     `json:"errors,omitempty"`
	Prepare []PrepareMark `json:"prepare,omitempty"` // ascending by node number

	digest *atomic.Uint64 // of the row and its partitions; 0 until computed
}

// RegionImage is the digest of an image or module in a region.
type RegionImage struct {
	Region string `json:"region"`
	Digest string `json:"digest"`
}

// MaxLost limits Run.Lost. A node that lost its disk reports its outputs in few ranges; outputs beyond the limit are
// found missing when they are read.
const MaxLost = 1024

// StopReason is the reason why a run was stopped early. While it is set, pending and assigned partitions read as cancelled.
type StopReason uint8

// The reasons. Their order is part of the snapshot's format.
const (
	StopNone      StopReason = iota
	StopCancelled            // cancelled by a user
	StopAfter                // more partitions failed than failure.stop_after allows
	StopExit                 // a task exited with a code whose action is fail_job
	StopTimeout              // the job's timeout passed
	StopPrepare              // no node could prepare the run
	StopSplit                // the split failed
	StopAfterRun             // a run that this one comes after did not succeed
	StopConflict             // two partitions committed outputs that cannot be merged, and the job has failure.stop_after
	StopRegion               // a region was unreachable for too long, and the job has unreachable = "fail"
)

// Adjustments holds changes to a run's scheduling. The zero value means that the job's own settings apply.
type Adjustments struct {
	Paused      bool `json:"held,omitempty"` // paused: nothing more of it is placed
	Priority    int  `json:"priority,omitempty"`
	Parallelism *int `json:"parallelism,omitempty"` // 0 for no limit
	// Locked is set if a management token has paused the run. Only such a token resumes it.
	Locked bool `json:"locked,omitempty"`
}

// Reduce is the execution of a run's reduce, with its result.
type Reduce struct {
	Exec
	Copy       uint32            `json:"copy,omitempty"` // see [table.Holders]
	Runner     table.Runner      `json:"runner,omitempty"`
	Image      string            `json:"image,omitempty"`   // digest of its image or module, once resolved
	Output     table.Digest      `json:"output,omitzero"`   // digest of the manifest of its outputs, once it is done
	Started    int64             `json:"started,omitempty"` // start of the last attempt that ended, Unix ms by its client
	DurationMs uint32            `json:"duration,omitempty"`
	CPUMs      uint32            `json:"cpu,omitempty"`
	PeakKiB    uint32            `json:"peak,omitempty"`
	ExitCode   int32             `json:"exit,omitempty"`
	Failure    sheaf.FailureKind `json:"failure,omitempty"` // of that attempt
	Lost       bool              `json:"lost,omitempty"`    // its node reports the output missing, after the run ended
	Error      string            `json:"error,omitempty"`   // why it has no output: the run fails with it after the merge
}

// Reset returns the reduce as it is before it starts, in this generation or the next.
func (r Reduce) Reset() Reduce { return Reduce{Exec: Exec{Fence: r.Fence}, Image: r.Image} }

// Exec is the execution of a run's split, merge or reduce.
type Exec struct {
	Fence       uint32 `json:"fence,omitempty"`     // highest attempt ever placed
	Active      bool   `json:"active,omitempty"`    // Attempt is valid on Node
	Attempt     uint32 `json:"attempt,omitempty"`   // valid, committed (Done) or failed; 0 if it ended without a result
	Node        uint32 `json:"node,omitempty"`      // number of its node
	Done        bool   `json:"done,omitempty"`      // Attempt is committed: the manifest or result is sealed
	Failures    uint32 `json:"failures,omitempty"`  // in this generation
	Losses      uint32 `json:"losses,omitempty"`    // in this generation
	NotBeforeMs int64  `json:"notBefore,omitempty"` // cluster time before which it is not placed again
	// Interruptions is like that of a [Carryover].
	Interruptions uint32 `json:"interruptions,omitempty"`
}

// Valid reports whether this attempt on this node may still commit.
func (e Exec) Valid(attempt, node uint32) bool {
	return e.Active && e.Attempt == attempt && e.Node == node
}

// Ready reports whether the execution may be placed at cluster time nowMs.
func (e Exec) Ready(nowMs int64) bool { return !e.Active && !e.Done && e.NotBeforeMs <= nowMs }

// Place starts the next attempt on a node.
func (e *Exec) Place(node uint32) {
	e.Fence++
	e.Active, e.Attempt, e.Node = true, e.Fence, node
}

// Drop ends the valid attempt, if any, without a result.
func (e *Exec) Drop() {
	if e.Active {
		e.Active, e.Attempt = false, 0
	}
}

// Manifest is the index of a run's shard manifest. The [ChunkStore] holds the bytes of its chunks.
type Manifest struct {
	Attempt    uint32       `json:"attempt,omitempty"` // the split attempt that writes it, or wrote it
	Chunks     []Chunk      `json:"chunks,omitempty"`
	Sealed     bool         `json:"sealed,omitempty"`
	Partitions uint32       `json:"partitions,omitempty"`
	Root       table.Digest `json:"root"`
	Bytes      uint64       `json:"bytes,omitempty"` // total size of all atoms
	Warnings   []string     `json:"warnings,omitempty"`
	Largest    []uint32     `json:"largest,omitempty"` // partitions far above the mean size, ascending; at most sheaf.MaxLargest

	// These never change once they are set. Their keys are the names of inputs.
	Results    map[string]string `json:"results,omitempty"`    // see [sheaf.Input.Result]
	Broadcasts map[string]string `json:"broadcasts,omitempty"` // their identities, if several regions may list them
}

// Chunk is one piece of a manifest.
type Chunk struct {
	First  uint32       `json:"first"` // first partition that begins in this chunk
	Count  uint32       `json:"count"` // number of partitions that begin in this chunk
	Offset int64        `json:"offset"`
	Length uint32       `json:"length"`
	Digest table.Digest `json:"digest"`
}

// Result is the sealed result of a run.
type Result struct {
	Sealed  bool         `json:"sealed,omitempty"`
	Attempt uint32       `json:"attempt,omitempty"` // of the merge
	Node    uint32       `json:"node,omitempty"`    // where the merged manifest is stored
	Copy    uint32       `json:"copy,omitempty"`    // a second node that stores it
	Digest  table.Digest `json:"digest"`
	Files   uint64       `json:"files,omitempty"`
	Bytes   uint64       `json:"bytes,omitempty"`
	// Publishing is set while the run waits for its sealed result to be published. Published is set once a result has been published, in
	// this generation or an earlier one: a run is published only once.
	Publishing bool `json:"publishing,omitempty"`
	Published  bool `json:"published,omitempty"`
	// Car is the CAR file that was published, if the result is published as one. Like Published, it may be of an
	// earlier generation.
	Car Car `json:"car,omitzero"`
	// Superseded is set if the run was retried after it was published.
	Superseded bool `json:"superseded,omitempty"`
	// Expired replaces Sealed in a run that is past its retention, and stays only because others reuse its outputs.
	Expired bool `json:"expired,omitempty"`
}

// Carryover returns the parts of a result that remain when the run gets another one: a run is published only once.
func (r Result) Carryover() Result {
	if !r.Published {
		return Result{}
	}
	return Result{Published: true, Car: r.Car, Superseded: r.Superseded}
}

// Car is a published CAR file.
type Car struct {
	Root    string `json:"root"`    // its CID
	Attempt uint32 `json:"attempt"` // of the merge that wrote it
}

// PrepareMark records that preparing a run on a node failed.
type PrepareMark struct {
	Node        uint32 `json:"node"`
	Attempts    uint32 `json:"tries"`
	NotBeforeMs int64  `json:"notBefore"` // cluster time; the run gets no placement there before it
	Exhausted   bool   `json:"exhausted,omitempty"`
	Error       string `json:"error"`
	// Pool is set on the latest mark that counts against the pool of a transient node. PoolAttempts is that pool's count.
	Pool         string `json:"pool,omitempty"`
	PoolAttempts uint32 `json:"poolTries,omitempty"`
}

// Need describes the executions that a run needs placed.
type Need struct {
	Split, Merge, Reduce bool
	Ready                int   // pending partitions that may be placed now
	NextMs               int64 // cluster time at which more may be placed; 0 if there is none
}
