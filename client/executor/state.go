package executor

import (
	"crypto/sha256"
	"errors"
	"time"

	"github.com/sheaf-run/agent/client/direct"
	"github.com/sheaf-run/agent/client/execution"
	"github.com/sheaf-run/agent/client/executor/driverpool"
	"github.com/sheaf-run/agent/client/sandbox"
	"github.com/sheaf-run/agent/client/setup"
	"github.com/sheaf-run/agent/data/cache"
	"github.com/sheaf-run/agent/data/output/store"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/internal/errorline"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// runData is the executor's data of a run, in addition to the core's. The loop owns it.
type runData struct {
	store  *store.Run
	reduce bool // the run is the reduce of another

	// From the run's spec; see [runTable].
	spec       *wire.RunSpec // nil if only old results of the run are here
	job        *sheaf.Job
	task       *sandbox.Task
	taskErr    error              // why the task cannot run here
	driver     *driverpool.Driver // nil if the node lacks it
	limits     taskLimits
	poolKey    string   // executions with the same value may run in one sandbox in turn; "" if each has its own
	closedDirs []string // of [Isolation], if they are closed to this task
	isolated   bool     // see [Isolation.Enabled]
	user       uint32   // of its tasks; 0 is the client's

	// From the last preparation; see [preparer].
	handle      string
	digest      string // of the image or module
	warning     string // the driver's, about that
	secrets     secrets
	files       []*driverpb.Mount  // the job's, in the working directory
	environment *setup.Environment // nil without a setup
	programs    [sha256.Size]byte  // see [workerVersion]
	tracing     tracing

	preparation    preparation
	inputs         *inputs         // nil before the first staging
	downloads      *cache.Progress // of its split, its stagings and its prefetches
	workers        workerHistory
	sender         *direct.Sender   // nil before its first direct upload
	largestOutput  int64            // bytes, of one execution
	trapLines      *errorline.Traps // nil before the first failure
	specSaved      bool             // in the state database
	readingSecrets bool             // to mask the logs of re-attached executions
}

func runState(r *execution.Run) *runData { return r.Data.(*runData) }

// traps returns what the traps in the task's scripts print.
func (d *runData) traps() errorline.Traps {
	if d.trapLines == nil {
		scripts := d.job.Task.Texts()
		for _, f := range d.job.Task.Files {
			scripts = append(scripts, string(f.Data))
		}
		d.trapLines = new(errorline.FindTraps(scripts))
	}
	return *d.trapLines
}

// grace is the time between the signal and the kill. A task that cannot receive the signal has none: it would
// only run on.
func (d *runData) grace() time.Duration {
	if d.driver != nil && d.driver.NoSignals {
		return 0
	}
	return time.Duration(d.job.Task.KillTimeout)
}

// diskLimit returns the bytes that an execution may use, or 0 if there is no limit.
func (d *runData) diskLimit() int64 { return int64(d.limits.Disk) }

// task is the executor's data of an execution with directories or logs. Most executions have neither, and no task.
type task struct {
	unstage  func() // cancels its staging
	space    *sandbox.Space
	restored checkpointOrigin
	log      taskLog
	manifest []byte // of its outputs, encoded
	trace    []byte // encoded

	leftovers   bool // it left files in its working directory
	wroteInputs bool
	background  string // what it waits for after its program has exited
	hasFiles    bool   // in its outputs
}

// findTask returns the task of x, or nil.
func findTask(x *execution.Execution) *task {
	t, _ := x.Data.(*task)
	return t
}

// ensureTask returns the task of x, and creates it if necessary.
func ensureTask(x *execution.Execution) *task {
	t := findTask(x)
	if t == nil {
		t = &task{}
		x.Data = t
	}
	return t
}

// findSpace returns the directories of x, or nil.
func findSpace(x *execution.Execution) *sandbox.Space {
	if t := findTask(x); t != nil {
		return t.space
	}
	return nil
}

func storeKey(partition, attempt uint32) store.Key {
	return store.Key{Partition: int(partition), Attempt: attempt}
}

// withHint returns an error's message and its remedy: the servers keep only one string.
func withHint(err error) string {
	if e, ok := errors.AsType[*sheaf.Error](err); ok && e.Hint != "" {
		return err.Error() + "; " + e.Hint
	}
	return err.Error()
}
