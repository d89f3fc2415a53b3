package executor

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"time"

	"github.com/sheaf-run/agent/client/driver"
	"github.com/sheaf-run/agent/client/execution"
	"github.com/sheaf-run/agent/client/executor/driverpool"
	"github.com/sheaf-run/agent/client/executor/loop"
	"github.com/sheaf-run/agent/client/executor/uplink"
	"github.com/sheaf-run/agent/client/results"
	"github.com/sheaf-run/agent/client/secret"
	"github.com/sheaf-run/agent/client/setup"
	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/drivers"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/internal/shareddir"
	"github.com/sheaf-run/agent/jobspec/fixedpath"
	"github.com/sheaf-run/agent/sheaf"
)

// maxPrepareCrashes is how many driver crashes during preparation make this node reject a run.
const maxPrepareCrashes = 3

// preparer does what all executions of a run need once: it reads the secrets, builds the environment, and has the driver load the image
// or module.
type preparer struct {
	cfg     *Config
	loop    *loop.Loop
	link    *uplink.Link
	drivers *driverpool.Pool
	builder *builder

	waiting []*execution.Run // for their driver to open
	active  map[*activePreparation]struct{}
}

// activePreparation is a call of gather that has not returned.
type activePreparation struct {
	run    *execution.Run
	since  time.Time
	cancel context.CancelFunc
}

// preparation is the progress of preparing one run.
type preparation struct {
	active  bool
	calls   int           // only the result of the latest one counts
	crashes int           // of the driver, in a row
	waiters []func(error) // called when it ends
}

// runAssets is what a preparation has produced. After an error, only the first fields are set.
type runAssets struct {
	secrets     secrets
	files       []*driverpb.Mount
	environment *setup.Environment
	programs    [sha256.Size]byte
	tracedPaths *driverpb.Tracing
	tracedHost  string
	response    *driverpb.PrepareResponse
}

// prepare prepares a run in the background.
func (p *preparer) prepare(r *execution.Run) {
	d := runState(r)
	if d.taskErr != nil {
		p.finish(r, nil, d.taskErr)
		return
	}
	d.preparation.calls++
	p.drivers.Use(d.driver)
	if !d.driver.IsOpen() {
		p.waiting = append(p.waiting, r)
		return
	}
	if err := cmp.Or(d.checkWorkers(), d.checkMounts()); err != nil {
		p.finish(r, nil, err)
		return
	}
	d.preparation.active = true
	snapshot := *d // the loop may replace the spec meanwhile
	ctx, cancel := context.WithCancel(p.loop.Context())
	call := &activePreparation{run: r, since: p.loop.Now, cancel: cancel}
	p.active[call] = struct{}{}
	p.loop.Go(func() {
		defer cancel()
		assets, err := p.gather(ctx, r, &snapshot)
		wasCanceled := err != nil && ctx.Err() != nil
		if err = assets.secrets.maskError(err); wasCanceled {
			err = ctx.Err() // drivers and sources report a cancellation in their own words
		}
		p.loop.Post(func() {
			delete(p.active, call)
			if snapshot.preparation.calls != d.preparation.calls {
				assets.environment.Release()
				return // the driver's process has ended since, and the handle with it
			}
			d.preparation.active = false
			d.install(assets)
			if wasCanceled && !r.Finished() && !p.loop.Stopping() { // the run was retried meanwhile
				p.prepare(r)
				return
			}
			p.finish(r, assets.response, err)
		})
	})
}

// checkMounts rejects an ops run that uses paths which do not exist here. The scheduler keeps other such runs away.
func (d *runData) checkMounts() error {
	if d.job.Type == sheaf.JobOps && d.driver.HostPaths {
		if reason := fixedpath.Obstacle(d.job); reason != "" {
			return sheaf.Invalid.New("this node " + reason)
		}
	}
	return nil
}

// cancelFinished stops preparing runs that have ended.
func (p *preparer) cancelFinished() {
	for call := range p.active {
		if call.run.Finished() {
			call.cancel()
		}
	}
}

// report lists the runs that are being prepared, for a heartbeat.
func (p *preparer) report() (list []*wire.Preparing) {
	for call := range p.active {
		list = append(list, &wire.Preparing{Run: string(call.run.BaseID()), ElapsedMs: uint64(p.loop.Now.Sub(call.since).Milliseconds())})
	}
	return list
}

// gather is the slow part of a preparation. It runs off the loop.
func (p *preparer) gather(ctx context.Context, r *execution.Run, d *runData) (a runAssets, err error) {
	sources := p.cfg.Sources.For(d.job.Namespace)
	if a.secrets, err = loadSecrets(ctx, p.link, p.cfg.Secrets, r, d.job); err != nil {
		return a, err
	}
	if err := checkSharedDirs(d, p.cfg.Node.NodeName); err != nil {
		return a, err
	}
	if !d.job.Splits() && !d.reduce { // otherwise the split has checked them
		if err := source.CheckInputs(ctx, d.job, sources); err != nil {
			return a, sheaf.Invalid.New(withHint(err)) // no attempt could do better
		}
	}
	job, err := results.WithTaskFiles(ctx, d.job, sources)
	if err != nil {
		return a, err
	}
	files, err := p.cfg.Spaces.WriteFiles(r.ID, job.Task.Files)
	if err != nil {
		return a, err
	}
	a.files = workingFiles(&job.Task, files)
	if a.environment, err = p.builder.acquire(ctx, r, job, d.user, files); err != nil {
		return a, err
	}
	if job.Task.Worker != nil {
		a.programs = workerVersion(r.ID, job, sources)
	}
	if !d.reduce {
		a.tracedPaths = tracedPaths(job, sources, p.cfg.Dir)
		if copies := p.cfg.Spaces.Copies; a.tracedPaths != nil && copies != "" {
			a.tracedPaths.Own = append(a.tracedPaths.Own, []byte(copies))
		}
	}
	if p.cfg.Transient {
		a.tracedHost = p.cfg.Node.Attributes["hostname"]
	}
	a.response, err = prepareInDriver(ctx, d.driver, &job.Task, sources, &driverpb.PrepareRequest{
		Run:                 string(r.BaseID()),
		ConfigJson:          d.task.Raw(),
		PinnedDigest:        d.spec.GetImageDigest(),
		MemoryBytes:         int64(max(job.Task.Resources.Memory, d.limits.Memory)),
		Network:             job.Task.Network,
		RegistryCredentials: a.secrets.set.Registry(&job.Task),
		ReportsWarning:      !d.spec.GetShare(), // a share's warning stays in its region
	})
	return a, err
}

// install replaces the assets of an earlier preparation. It keeps those that a failed one did not reach.
func (d *runData) install(a runAssets) {
	if a.secrets.set != nil {
		d.secrets = a.secrets
	}
	if a.files != nil {
		d.files = a.files
	}
	if a.environment != nil {
		d.environment.Release()
		d.environment = a.environment
	}
	d.programs, d.tracing.paths, d.tracing.host = a.programs, a.tracedPaths, a.tracedHost
}

// checkSharedDirs returns an error if the tasks of a run would not find the submitter's directories.
func checkSharedDirs(d *runData, node string) error {
	var private []string
	if d.user != 0 {
		private = []string{"/tmp", "/var/tmp", "/dev/shm"}
	}
	return shareddir.Check(d.job.Meta, node, private...)
}

// finish reports the end of a preparation to the core and to the servers.
func (p *preparer) finish(r *execution.Run, resp *driverpb.PrepareResponse, err error) {
	d := runState(r)
	if p.loop.Stopping() {
		return
	}
	if errors.Is(err, context.Canceled) && r.Finished() { // the node is not at fault
		p.loop.Core.PrepareFailed(r)
		d.preparation.notify(err)
		return
	}
	if err != nil && driver.Crashed(err) {
		d.preparation.crashes++
		if d.preparation.crashes < maxPrepareCrashes {
			p.unprepare(d.driver)
			d.preparation.notify(err)
			return
		}
	}
	d.preparation.crashes = 0
	if err != nil {
		p.fail(r, err)
	} else {
		p.release(r)
		d.handle, d.digest = resp.GetHandle(), resp.GetDigest()
		d.warning = execution.Clip(resp.GetWarning(), execution.MaxMessage)
		p.loop.Core.Prepared(r, p.loop.Now)
		p.link.SendPrepared(preparedResult(r))
	}
	d.preparation.notify(err)
}

func (p *preparer) fail(r *execution.Run, err error) {
	p.loop.Log.Warn("run cannot be prepared", "run", r.ID, "driver", r.Driver, "error", err)
	result := &wire.PrepareResult{
		Run:          string(r.BaseID()),
		Kind:         r.Kind(),
		Error:        execution.Clip(withHint(err), execution.MaxMessage),
		RetryAfterMs: drivers.RetryAfterMs(err),
	}
	switch sheaf.ClassOf(err) {
	case sheaf.Unavailable:
		if d := runState(r).driver; d != nil {
			d.Suspect()
		}
	case sheaf.Invalid, sheaf.NotFound, sheaf.TooLarge, sheaf.Unsupported, sheaf.Denied:
		result.Invalid = true
	}
	p.loop.Core.PrepareFailed(r)
	p.link.SendPrepared(result)
}

func preparedResult(r *execution.Run) *wire.PrepareResult {
	d := runState(r)
	return &wire.PrepareResult{Run: string(r.BaseID()), Kind: r.Kind(), Digest: d.digest, Warning: d.warning}
}

// await calls f when the run has been prepared, or has failed to. It starts the preparation if necessary.
func (p *preparer) await(r *execution.Run, f func(error)) {
	state := &runState(r).preparation
	state.waiters = append(state.waiters, f)
	if p.loop.Core.MarkPreparing(r) {
		p.prepare(r)
	}
}

func (s *preparation) notify(err error) {
	waiters := s.waiters
	s.waiters = nil
	for _, f := range waiters {
		f(err)
	}
}

// repeat reports the digests again that the servers have not pinned yet. The first report may have been lost with the last stream.
func (p *preparer) repeat() {
	unpinned := map[sheaf.RunID]*wire.PrepareResult{}
	for r := range p.loop.Core.Runs {
		d := runState(r)
		if r.Active() && d.digest != "" && d.spec.GetImageDigest() == "" {
			unpinned[r.ID] = preparedResult(r)
		}
	}
	p.link.RepeatPrepared(unpinned)
}

// driverOpened continues with the runs that have waited for a driver.
func (p *preparer) driverOpened(d *driverpool.Driver, err error) {
	waiting := p.waiting
	p.waiting = nil
	for _, r := range waiting {
		switch {
		case runState(r).driver != d:
			p.waiting = append(p.waiting, r)
		case err != nil:
			p.finish(r, nil, err)
		default:
			p.prepare(r)
		}
	}
}

// uses reports whether a driver is preparing a run.
func (p *preparer) uses(d *driverpool.Driver) bool {
	for r := range p.loop.Core.Runs {
		if runState(r).driver == d && runState(r).preparation.active {
			return true
		}
	}
	return false
}

// unprepare marks all runs of a driver as unprepared. Handles end with the process that issued them, and must not be released in the
// next one.
func (p *preparer) unprepare(d *driverpool.Driver) {
	p.loop.Core.Unprepare(d.Name)
	for r := range p.loop.Core.Runs {
		if runState(r).driver == d {
			runState(r).handle = ""
		}
	}
}

// release releases the driver's handle of a run, if it has one.
func (p *preparer) release(r *execution.Run) {
	d := runState(r)
	issuer, handle := d.driver, d.handle
	d.handle = ""
	if handle == "" || issuer == nil || !issuer.IsOpen() {
		return
	}
	p.loop.Go(func() {
		err := issuer.Release(p.loop.Context(), handle)
		if err != nil && !p.loop.Stopping() {
			p.loop.Log.Debug("cannot release handle", "run", r.ID, "error", err)
		}
	})
}

// forget releases all that the preparations of a run have produced.
func (p *preparer) forget(r *execution.Run) {
	d := runState(r)
	d.environment.Release()
	d.environment = nil
	if len(d.job.Task.Files) > 0 {
		if err := p.cfg.Spaces.RemoveFiles(r.ID); err != nil {
			p.loop.Log.Warn("cannot remove the files of a job", "run", r.ID, "error", err)
		}
	}
	if secret.HasFiles(&d.job.Task) {
		if err := p.cfg.Secrets.Remove(r.ID); err != nil {
			p.loop.Log.Warn("cannot remove the files of secrets", "run", r.ID, "error", err)
		}
	}
	p.release(r)
}
