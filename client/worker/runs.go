package worker

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/sheaf-run/agent/client/driver"
	"github.com/sheaf-run/agent/client/execution"
	"github.com/sheaf-run/agent/client/nodefiles"
	"github.com/sheaf-run/agent/client/results"
	"github.com/sheaf-run/agent/client/sandbox"
	"github.com/sheaf-run/agent/client/secret"
	"github.com/sheaf-run/agent/client/setup"
	"github.com/sheaf-run/agent/data/output/store"
	"github.com/sheaf-run/agent/drivers"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/internal/shareddir"
	"github.com/sheaf-run/agent/internal/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// maxPrepareCrashes is how many driver crashes during preparation make this node reject a run.
const maxPrepareCrashes = 3

// runData is the loop's data of a run, in addition to the core's.
type runData struct {
	spec           *wire.RunSpec // nil if only old results of the run are here
	job            *sheaf.Job
	task           *sandbox.Task
	taskErr        error // the task cannot be compiled here
	driverState    *driverState
	store          *store.Run
	inputs         *inputs // nil before the first staging
	handle         string
	digest         string            // digest of the prepared image or module
	warning        string            // the driver's warning about it
	programs       [sha256.Size]byte // of its workers, see [Worker.workerVersion]; from the last preparation
	preparing      bool
	digestWaiters  []func(error) // splits that wait for digest
	prepareCalls   int           // number of prepare calls; only the response to the latest counts
	failedStarts   failedStarts  // of its workers
	earlierWorker  bool          // it was reported that the run uses a worker of another one
	crashes        int
	specSaved      bool
	poolKey        string             // executions with the same value may run in one sandbox in turn; "" if each has its own
	secrets        secrets            // from the last preparation
	files          []*driverpb.Mount  // the job's, in the working directory; from the last preparation
	environment    *setup.Environment // from the last preparation; nil without a setup
	readingSecrets bool               // its secrets are being read to mask logs
	tracing        tracing
	isolated       bool   // see [Isolation.Enabled]
	user           uint32 // of its tasks; 0 is the client's
	reduce         bool   // the run is the reduce of a run
}

func runState(r *execution.Run) *runData { return r.Data.(*runData) }

// ensureRun returns a run. If it is unknown, it adds it without a spec, for its stored results.
func (w *Worker) ensureRun(id sheaf.RunID) (*execution.Run, error) {
	if r := w.core.Run(id); r != nil {
		return r, nil
	}
	st, err := w.cfg.Store.Run(id)
	if err != nil {
		return nil, fmt.Errorf("open the store of run %s: %w", id, err)
	}
	r := w.core.AddRun(execution.Spec{ID: id}, false)
	r.Data = &runData{store: st, job: &sheaf.Job{}}
	return r, nil
}

// addRun adds a run, or updates its spec.
func (w *Worker) addRun(spec *wire.RunSpec) (*execution.Run, error) {
	id := sheaf.RunID(spec.GetRun())
	if r := w.core.Run(id); r != nil && runState(r).spec != nil && proto.Equal(runState(r).spec, spec) {
		return w.core.AddRun(r.Spec, false), nil
	}
	job := &sheaf.Job{}
	if err := json.Unmarshal(spec.GetJobJson(), job); err != nil {
		return nil, fmt.Errorf("read the job of run %s: %w", id, err)
	}
	w.resolveCores(&job.Task.Resources)
	if job.Reduce != nil {
		w.resolveCores(&job.Reduce.Task.Resources)
	}
	r, err := w.ensureRun(id)
	if err != nil {
		return nil, err
	}
	d := runState(r)
	if d.spec.GetGeneration() != spec.GetGeneration() {
		d.failedStarts = failedStarts{}
	}
	if d.spec == nil && (spec.GetRerun() || spec.GetShare()) { // only the home of a share knows of -rerun
		w.retireProcesses(job)
	}
	d.spec, d.job, d.specSaved = spec, job, false
	d.driverState = w.driverStates[job.Task.Driver]
	d.poolKey = sandbox.PoolKey(job)
	d.task, d.taskErr = sandbox.Compile(id, job, int(spec.GetPartitions()), w.cfg.Node)
	if d.driverState == nil {
		d.taskErr = sheaf.Unavailable.Errorf("this node has no driver %q", job.Task.Driver)
	}
	w.isolate(d)
	reprepare := d.digest != "" && spec.GetImageDigest() != "" && spec.GetImageDigest() != d.digest
	return w.core.AddRun(coreSpec(spec, job), reprepare), nil
}

// coreSpec returns the core's spec of a run.
func coreSpec(spec *wire.RunSpec, job *sheaf.Job) execution.Spec {
	s := execution.Spec{
		ID: sheaf.RunID(spec.GetRun()), Generation: spec.GetGeneration(), Driver: job.Task.Driver,
		Need: execution.NewNeed(job.Task.Resources), Weight: runWeight(spec, job), Timeout: time.Duration(job.Task.Timeout),
		Shards: job.Split != nil || job.Splits() && len(job.Inputs) > 0, Stages: len(job.Inputs) > 0 || len(job.Outputs) > 0 ||
			secret.HasFiles(&job.Task), Limits: job.Task.Resources,
	}
	s.WorkerKey = sandbox.WorkerKey(job)
	s.DeviceRule = level.DeviceRule(spec.GetLevel(), level.Newest)
	// of records, only a part of a file is read
	s.Remote = s.Shards && (job.Split == nil || job.Split.Records == "") && hasRemoteInputs(job)
	s.Workspace = job.Task.Workspace != nil
	s.Local = s.Shards && s.Stages && !hasRemoteInputs(job) && !s.Workspace // staging ahead would need more workspaces
	if job.Task.Checkpoint {                                                // it is restored when the execution begins
		s.Checkpoint, s.Stages, s.Local = true, true, false
	}
	for _, p := range job.Failure.OnExit {
		s.OnExit = append(s.OnExit, p.Codes...)
		if p.Action == sheaf.ActionIgnore {
			s.Ignore = append(s.Ignore, p.Codes...)
		}
	}
	return s
}

// weightFloor is added to a run's priority, so that priority 100 gets about ten times as much of a node as
// priority 1, and not a hundred times. The servers weigh runs the same way.
const weightFloor = 10

func runWeight(spec *wire.RunSpec, job *sheaf.Job) int {
	if p := spec.GetPriority(); p > 0 {
		return weightFloor + int(p)
	}
	return weightFloor + job.Priority
}

// prepare has the driver prepare a run.
func (w *Worker) prepare(r *execution.Run) {
	d := runState(r)
	if d.taskErr != nil {
		w.prepared(r, nil, d.taskErr)
		return
	}
	e := d.driverState
	e.lastUsed = w.now
	d.prepareCalls++
	if e.phase != driverOpen {
		e.pending = append(e.pending, r)
		w.open(e)
		return
	}
	if err := d.checkWorkers(); err != nil {
		w.prepared(r, nil, err)
		return
	}
	d.preparing = true
	req := &driverpb.PrepareRequest{
		Run: string(r.BaseID()), ConfigJson: d.task.Raw(), PinnedDigest: d.spec.GetImageDigest(),
		MemoryBytes: int64(d.job.Task.Resources.Memory), Network: d.job.Task.Network,
		ReportsWarning: d.spec.GetLevel() >= level.Recovery && !d.spec.GetShare(), // a share's image warning stays in its region
	}
	ctx, call, job, user, isReduce := w.ctx, d.prepareCalls, d.job, d.user, d.reduce
	w.jobs.Go(func() {
		loaded, err := w.prepareSecrets(ctx, r, job)
		if err == nil {
			err = w.checkSharedDirs(job, user)
		}
		if err == nil {
			job, err = results.WithTaskFiles(ctx, job, w.cfg.Sources.For(job.Namespace))
		}
		var files []*driverpb.Mount
		if err == nil {
			files, err = w.cfg.Spaces.WriteFiles(r.ID, job.Task.Files)
		}
		var environment *setup.Environment
		if err == nil {
			environment, err = w.acquireEnvironment(ctx, r, job, user, files)
		}
		var programs [sha256.Size]byte
		if err == nil && job.Task.Worker != nil {
			programs = w.workerVersion(r.ID, job)
		}
		var traced *driverpb.Tracing
		if err == nil && !isReduce {
			traced = w.tracedPaths(job)
		}
		var resp *driverpb.PrepareResponse
		if err == nil {
			req.RegistryCredentials = loaded.set.Registry(&job.Task)
			resp, err = w.fetchAndPrepare(ctx, e, job, req)
		}
		err = loaded.maskError(err)
		w.post(func() {
			if call != d.prepareCalls {
				environment.Release()
				return // the driver's process has ended since, and the handle with it
			}
			if loaded.set != nil {
				d.secrets = loaded
			}
			if files != nil {
				d.files = workingFiles(&job.Task, files)
			}
			if environment != nil {
				d.environment.Release()
				d.environment = environment
			}
			d.preparing, d.programs, d.tracing.paths = false, programs, traced
			w.prepared(r, resp, err)
		})
	})
}

// workerVersion returns a value that must stay for a worker to serve a later run. With reuse, none does: no trace says whether what it
// has loaded is still current. It runs off the loop.
func (w *Worker) workerVersion(run sheaf.RunID, job *sheaf.Job) (version [sha256.Size]byte) {
	switch {
	case job.Task.Driver != "exec":
		return version
	case job.Reuse:
		return sha256.Sum256([]byte(run))
	}
	return nodefiles.Task{Task: &job.Task, Sources: w.cfg.Sources.For(job.Namespace)}.WorkerVersion()
}

// checkSharedDirs returns an error if tasks of a user would not find the submitter's directories. It runs off the loop.
func (w *Worker) checkSharedDirs(job *sheaf.Job, user uint32) error {
	var private []string
	if user != 0 {
		private = []string{"/tmp", "/var/tmp", "/dev/shm"}
	}
	return shareddir.Check(job.Meta, w.cfg.Node.NodeName, private...)
}

// fetchAndPrepare fetches the files that the driver needs, and has it prepare the run.
func (w *Worker) fetchAndPrepare(ctx context.Context, e *driverState, job *sheaf.Job,
	req *driverpb.PrepareRequest) (*driverpb.PrepareResponse, error) {
	files, err := w.fetchArtifacts(ctx, job, req.ConfigJson)
	if err != nil {
		return nil, err
	}
	defer files.releaseAll()
	req.ConfigJson = files.config
	resp, err := e.driver.Prepare(ctx, req)
	if err != nil && files.source != "" {
		err = fmt.Errorf("%s: %w", files.source, err)
	}
	return resp, err
}

// prepared continues after a run was prepared or failed to prepare, and reports to the servers.
func (w *Worker) prepared(r *execution.Run, resp *driverpb.PrepareResponse, err error) {
	d := runState(r)
	if w.ctx.Err() != nil {
		return
	}
	if errors.Is(err, context.Canceled) && r.Finished() { // the node is not at fault
		w.core.PrepareFailed(r)
		return
	}
	if err != nil && driver.Crashed(err) {
		d.crashes++
		if d.crashes < maxPrepareCrashes {
			w.unprepare(d.driverState)
			w.notifyDigestWaiters(d, err)
			return
		}
	}
	result := &wire.PrepareResult{Run: string(r.BaseID()), Kind: r.Kind()}
	if err != nil {
		w.log.Warn("run cannot be prepared", "run", r.ID, "driver", r.Driver, "error", err)
		d.crashes = 0
		if d.driverState != nil && sheaf.ClassOf(err) == sheaf.Unavailable {
			d.driverState.health.suspect = true
		}
		result.Error, result.RetryAfterMs = execution.Clip(withHint(err), execution.MaxMessage), drivers.RetryAfterMs(err)
		switch sheaf.ClassOf(err) {
		case sheaf.Invalid, sheaf.NotFound, sheaf.TooLarge, sheaf.Unsupported, sheaf.Denied:
			result.Invalid = true
		}
		w.core.PrepareFailed(r)
	} else {
		w.release(r, d)
		d.handle, d.digest, d.crashes = resp.GetHandle(), resp.GetDigest(), 0
		d.warning = execution.Clip(resp.GetWarning(), execution.MaxMessage)
		result.Digest, result.Warning = d.digest, d.warning
		w.core.Prepared(r, w.now)
	}
	w.upstream.prepared = append(w.upstream.prepared, result)
	w.sendPrepared()
	w.notifyDigestWaiters(d, err)
}

// withHint returns an error's message and its remedy: the servers keep only one string.
func withHint(err error) string {
	if e, ok := errors.AsType[*sheaf.Error](err); ok && e.Hint != "" {
		return err.Error() + "; " + e.Hint
	}
	return err.Error()
}

// release releases the handle of a prepared run, if it has one.
func (w *Worker) release(r *execution.Run, d *runData) {
	e, handle, ctx := d.driverState, d.handle, w.ctx
	d.handle = ""
	if e == nil || handle == "" || e.phase != driverOpen {
		return
	}
	w.jobs.Go(func() {
		if err := e.driver.Release(ctx, handle); err != nil && ctx.Err() == nil {
			w.log.Debug("cannot release handle", "run", r.ID, "error", err)
		}
	})
}

// forget drops a run of which nothing is left.
func (w *Worker) forget(r *execution.Run) {
	d := runState(r)
	d.inputs.close()
	d.inputs = nil
	d.environment.Release()
	d.environment = nil
	w.reader.Forget(r.ID)
	w.forgetSpaces(r.BaseID())
	if len(d.job.Task.Files) > 0 {
		if err := w.cfg.Spaces.RemoveFiles(r.ID); err != nil {
			w.log.Warn("cannot remove the files of a job", "run", r.ID, "error", err)
		}
	}
	if secret.HasFiles(&d.job.Task) {
		w.forgetSecrets(r.ID)
	}
	if d.specSaved {
		w.checkpoints.removeRun(r.ID)
	}
	w.release(r, d)
	if r.Deleted() && !d.reduce {
		w.deleteRun(r.ID)
	}
}
