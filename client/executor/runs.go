package executor

import (
	"encoding/json"
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/sheaf-run/agent/client/execution"
	"github.com/sheaf-run/agent/client/executor/driverpool"
	"github.com/sheaf-run/agent/client/sandbox"
	"github.com/sheaf-run/agent/client/secret"
	"github.com/sheaf-run/agent/data/cache"
	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/internal/localexec"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/internal/shareddir"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/workdir"
)

// weightFloor is added to a run's priority, so that priority 100 gets about ten times as much of a node as
// priority 1, and not a hundred times. The servers weigh runs the same way.
const weightFloor = 10

// runTable adds the runs that the leader describes to the core, with their [runData].
type runTable struct {
	cfg     *Config
	core    *execution.Core
	drivers *driverpool.Pool
}

// ensure returns a run. If it is unknown, it is added without a spec, for its stored results.
func (t *runTable) ensure(id sheaf.RunID) (*execution.Run, error) {
	if r := t.core.Run(id); r != nil {
		return r, nil
	}
	st, err := t.cfg.Store.Run(id)
	if err != nil {
		return nil, fmt.Errorf("open the store of run %s: %w", id, err)
	}
	r := t.core.AddRun(execution.Spec{ID: id}, false)
	r.Data = &runData{store: st, job: &sheaf.Job{}, downloads: &cache.Progress{}}
	return r, nil
}

// described returns a run if its spec is known, and otherwise nil.
func (t *runTable) described(id sheaf.RunID) *execution.Run {
	r := t.core.Run(id)
	if r == nil || runState(r).spec == nil {
		return nil
	}
	return r
}

// add adds a run, or updates its spec.
func (t *runTable) add(spec *wire.RunSpec) (*execution.Run, error) {
	id := sheaf.RunID(spec.GetRun())
	known := t.described(id)
	if known != nil && proto.Equal(runState(known).spec, spec) {
		return t.core.AddRun(known.Spec, false), nil
	}
	job := &sheaf.Job{}
	if err := json.Unmarshal(spec.GetJobJson(), job); err != nil {
		return nil, fmt.Errorf("read the job of run %s: %w", id, err)
	}
	job = job.DetachSheet()
	t.resolveCores(job)
	r, err := t.ensure(id)
	if err != nil {
		return nil, err
	}
	d := runState(r)
	if d.spec.GetGeneration() != spec.GetGeneration() {
		d.workers.failedStarts, d.workers.startErr = 0, nil
	}
	d.specSaved, d.poolKey = false, sandbox.PoolKey(job)
	t.compile(d, spec, job, int(spec.GetPartitions()))
	return t.core.AddRun(d.coreSpec(), d.preparedOtherImage()), nil
}

// addReduce adds the reduce of a run, or updates its spec. It returns nil if the run was not described or has
// no reduce. The core treats it as a run of its own, with one task. It shares the run's store, where its
// output is the partition after the run's last.
func (t *runTable) addReduce(id sheaf.RunID) *execution.Run {
	base := t.described(id)
	if base == nil || runState(base).job.Reduce == nil {
		return nil
	}
	job := runState(base).job.Reducing()
	spec := proto.CloneOf(runState(base).spec)
	spec.ImageDigest = spec.GetReduceDigest()
	key := execution.RunKey(id, wire.Kind_KIND_REDUCE)

	d := &runData{store: runState(base).store, reduce: true, downloads: &cache.Progress{}}
	if known := t.core.Run(key); known != nil {
		d = runState(known)
		if proto.Equal(d.spec, spec) {
			return t.core.AddRun(known.Spec, false)
		}
	}
	t.compile(d, spec, job, 1)
	s := d.coreSpec()
	s.ID = key
	r := t.core.AddRun(s, d.preparedOtherImage())
	r.Data = d
	return r
}

// assign queues executions, and reports whether their run is known.
func (t *runTable) assign(a *wire.Executions, now time.Time) bool {
	if a.GetKind() == wire.Kind_KIND_REDUCE && t.addReduce(sheaf.RunID(a.GetRun())) == nil {
		return false
	}
	return t.core.Assign(a, now)
}

// resolveCores replaces the cores that a job requests by the CPU time that they are on this node.
func (t *runTable) resolveCores(job *sheaf.Job) {
	node := sheaf.Node{Resources: t.cfg.Resources, Attributes: t.cfg.Node.Attributes}
	job.Task.Resources.CPU = node.CPUFor(job.Task.Resources)
	if job.Reduce != nil {
		job.Reduce.Task.Resources.CPU = node.CPUFor(job.Reduce.Task.Resources)
	}
}

// compile fills in the fields of d that follow from its spec.
func (t *runTable) compile(d *runData, spec *wire.RunSpec, job *sheaf.Job, partitions int) {
	d.spec, d.job, d.driver = spec, job, t.drivers.Get(job.Task.Driver)
	d.limits = t.limits(d)
	node := t.cfg.Node
	node.IsPod = t.cfg.Spaces != nil && t.cfg.Spaces.WorkerDirs != nil
	d.task, d.taskErr = sandbox.Compile(sheaf.RunID(spec.GetRun()), job, partitions, node)
	if d.driver == nil {
		d.taskErr = sheaf.Unavailable.Errorf("this node has no driver %q", job.Task.Driver)
	}
	d.isolated = t.cfg.Isolation.Enabled && job.Task.Driver == "exec"
	if i := t.cfg.Isolation; d.isolated && (!i.SparesAdministrators || !job.Administrator) {
		d.closedDirs = i.ClosedDirs
	}
	if d.isolated && t.cfg.Isolation.Users != nil && d.taskErr == nil {
		d.user, d.taskErr = t.cfg.Isolation.Users.ID(job.Namespace) // only the first run of a namespace waits for the disk
	}
}

// preparedOtherImage reports whether the servers have pinned another image than the one that this node has prepared.
func (d *runData) preparedOtherImage() bool {
	pinned := d.spec.GetImageDigest()
	return d.digest != "" && pinned != "" && pinned != d.digest
}

// coreSpec returns the core's spec of a run.
func (d *runData) coreSpec() execution.Spec {
	spec, job := d.spec, d.job
	priority := job.Priority
	if spec.GetPriority() > 0 {
		priority = int(spec.GetPriority())
	}
	s := execution.Spec{
		ID:         sheaf.RunID(spec.GetRun()),
		Generation: spec.GetGeneration(),
		Namespace:  job.Namespace,
		Driver:     job.Task.Driver,
		Need:       execution.NewNeed(job.Task.Resources),
		Limits:     d.limits.Resources,
		Measured:   d.limits.measured,
		Weight:     weightFloor + priority,
		Timeout:    time.Duration(job.Task.Timeout),
		WorkerKey:  sandbox.WorkerKey(sheaf.RunID(spec.GetRun()), job),
		DeviceRule: level.DeviceRule(spec.GetLevel(), level.Newest),
		Workspace:  job.Task.Workspace != nil,
		Checkpoint: job.Task.Checkpoint,
		Uploads:    d.sendsDirectly(),
	}
	s.FirstStage, s.Depth = sheaf.RunID(spec.GetFirstStage()), int(spec.GetDepth())
	s.Slots = sheaf.RefersTo(&job.Task, workdir.SlotReference)
	s.SameProgram = job.Meta[localexec.SameProgramMeta] != ""
	s.MayRepeat = job.Meta[sheaf.DefaultAttemptsMeta] != ""
	hasFiles := len(job.Inputs) > 0 || len(job.Outputs) > 0 || secret.HasFiles(&job.Task)
	s.Stages = hasFiles || s.Checkpoint || job.Task.HasWritableRoot() || job.Task.IsShellInImage() || d.task.RecordsFailures()
	s.SyncsOut = job.Meta[shareddir.OutMeta] != ""
	s.Shards = job.Split != nil || (job.Splits() && len(job.Inputs) > 0)
	switch {
	case d.taskErr != nil: // fetching and staging ahead do not wait for the preparation, and need the compiled task
	case hasRemoteInputs(job):
		readsWholeFiles := job.Split == nil || job.Split.Records == ""
		s.Remote = s.Shards && readsWholeFiles
	default:
		// Staging ahead would need more workspaces, and a checkpoint is restored when the execution begins.
		s.Local = s.Shards && hasFiles && !s.Workspace && !s.Checkpoint
	}
	for _, rule := range job.Failure.OnExit {
		s.OnExit = append(s.OnExit, rule.Codes...)
		if rule.Action == sheaf.ActionIgnore {
			s.Ignore = append(s.Ignore, rule.Codes...)
		}
	}
	return s
}
