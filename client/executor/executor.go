// Package executor carries out the decisions of the client's core (package execution).
//
// [Executor] only routes: the leader's messages and the drivers' events to the core, and the core's effects to components that each own
// their state. All of them share one goroutine (package loop). A short execution needs no goroutine or directory of its own: it is one
// command to its driver, one event back, and one record in a batch.
package executor

import (
	"context"
	"errors"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sheaf-run/agent/client/execution"
	"github.com/sheaf-run/agent/client/executor/audit"
	"github.com/sheaf-run/agent/client/executor/driverpool"
	"github.com/sheaf-run/agent/client/executor/holder"
	"github.com/sheaf-run/agent/client/executor/loop"
	"github.com/sheaf-run/agent/client/executor/push"
	"github.com/sheaf-run/agent/client/executor/retention"
	"github.com/sheaf-run/agent/client/executor/unplaced"
	"github.com/sheaf-run/agent/client/executor/uplink"
	"github.com/sheaf-run/agent/data/output/store"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// activeTickInterval is the interval of the core's Tick, and so the precision of timeouts.
	activeTickInterval = 100 * time.Millisecond
	// idleTickInterval is the longest interval while the node has no work. Waking up is most of the cost of an idle agent.
	idleTickInterval = time.Second
	// maxDrain bounds the inputs that are handled before effects are carried out, so that a flood of logs never delays a start by much.
	maxDrain = 1024
)

// Executor runs executions. Its exported methods may be called concurrently while Run lasts.
type Executor struct {
	// These components have methods for other parts of the client.
	Link    *uplink.Link
	Holder  *holder.Holder
	Auditor *audit.Auditor
	Deleter *retention.Deleter

	cfg       *Config
	loop      *loop.Loop
	drivers   *driverpool.Pool
	results   resultSender
	unknown   *retention.UnknownRuns
	runs      *runTable
	shards    *shardFetcher
	builder   *builder
	preparer  *preparer
	stager    *stager
	starter   *starter
	workers   *workerPool
	logs      *taskLogs
	exits     *exitHandler
	collector *collector
	deliverer *deliverer
	diskWatch *diskWatch
	sampler   *sampler
	records   *recordWriter
	state     *stateWriter
	builtins  *builtins
	recovery  *recovery
}

// resultSender sends durable results: directly to the leader, or through a holder.
type resultSender interface {
	SendResults([]*execution.Result)
}

// New returns an executor without starting anything. Each component gets only those that were built before it.
func New(config Config) *Executor {
	cfg := &config
	core := execution.New(execution.NewAccountant(execution.NewNeed(cfg.Resources), cfg.Slots).WithMaxConcurrent(cfg.MaxConcurrent))
	core.SetStartInterval(cfg.StartInterval)
	l := loop.New(core, cfg.Logger)
	e := &Executor{cfg: cfg, loop: l}
	cfg.Link.Preparing = func() []*wire.Preparing { return e.preparer.report() }
	cfg.Link.Fetching = func() []*wire.Fetching { return e.stager.reportDownloads() }
	link := uplink.New(l, cfg.Link)
	e.Link, e.results = link, link
	e.drivers = driverpool.New(l, cfg.Drivers, driverHandler{e})
	e.Auditor = audit.New(l, link, cfg.Store)
	e.Deleter = retention.NewDeleter(l, link, cfg.Store, cfg.Destinations)
	e.deliverer = &deliverer{cfg: cfg, loop: l, link: link, unplaced: unplaced.NewTracker(cfg.Space.Capacity),
		uploads: map[*execution.Execution]context.CancelFunc{}}
	e.limitPrefetches()
	e.Holder = holder.New(l, link, cfg.Store, e.Deleter, cfg.Space, e.deliverer.unplaced)
	if cfg.Transient {
		runStore := func(r *execution.Run) *store.Run { return runState(r).store }
		keep := func(ctx context.Context, namespace, url string, r *execution.Result) error {
			return cfg.Sources.For(namespace).Keep(ctx, url, int(r.Partition), r.Attempt, r.Digest[:])
		}
		e.results = push.New(l, link,
			push.Config{Store: runStore, Peer: cfg.Peer, Keep: keep, KeepBytes: min(cfg.CacheBytes/2, int64(cfg.Resources.Disk)/4),
				Disk: cfg.Resources.Disk, Discard: e.deliverer.discard})
	}

	e.logs = &taskLogs{loop: l, link: link, stopsOnFullDisk: cfg.Link.StopsOnFullDisk}
	e.exits = &exitHandler{cfg: cfg, loop: l, link: link, logs: e.logs}
	e.workers = &workerPool{cfg: cfg, loop: l, link: link, logs: e.logs, exits: e.exits, processes: map[string]*workerProcess{}}
	e.runs = &runTable{cfg: cfg, core: core, drivers: e.drivers}
	e.shards = newShardFetcher(l, link)
	e.builder = newBuilder(cfg, l)
	e.preparer = &preparer{cfg: cfg, loop: l, link: link, drivers: e.drivers, builder: e.builder, active: map[*activePreparation]struct{}{}}
	e.builtins = &builtins{cfg: cfg, loop: l, link: link, preparer: e.preparer, auditor: e.Auditor}
	e.stager = &stager{cfg: cfg, loop: l, link: link, workers: e.workers, builtins: e.builtins}
	e.starter = &starter{cfg: cfg, loop: l, logs: e.logs, workers: e.workers}
	e.starter.setDevices(cfg.Devices)
	e.collector = &collector{loop: l, spaces: cfg.Spaces, logs: e.logs, workers: e.workers, deliverer: e.deliverer}
	e.diskWatch = &diskWatch{loop: l, workers: e.workers}
	e.sampler = &sampler{loop: l, link: link, workers: e.workers, series: map[*driverpool.Driver]*sampleSeries{}}
	e.state = &stateWriter{loop: l, db: cfg.State, logs: e.logs, queue: loop.NewSerialQueue()}
	e.records = newRecordWriter(cfg, l, link, e.state)
	e.unknown = retention.NewUnknownRuns(e.Deleter, e.state)
	e.recovery = &recovery{cfg: cfg, loop: l, drivers: e.drivers, runs: e.runs, logs: e.logs, state: e.state}
	e.recovery.onSettled = func() { e.records.afterDeletions(e.Holder.Open) }
	return e
}

// Run recovers the executions of an earlier process, and then works until ctx is done. It announces the drivers
// after the recovery, and again whenever their health changes. When it returns, the executions that outlive it
// are in the state database and continue. All others have ended.
func (e *Executor) Run(ctx context.Context, announce func([]sheaf.NodeDriver)) error {
	// The drivers and the writers stop after the loop, so that it can send them its last commands and records.
	servicesCtx, stopServices := context.WithCancel(context.WithoutCancel(ctx))
	defer stopServices()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	e.loop.Start(ctx)
	var services errgroup.Group
	services.Go(func() error { return e.drivers.Run(servicesCtx) })
	services.Go(func() error { return e.records.run(servicesCtx) })
	services.Go(func() error { e.Deleter.Run(servicesCtx); return nil })
	services.Go(func() error { e.state.queue.Run(servicesCtx); return nil })

	err := e.unknown.Load()
	if err == nil {
		err = e.recovery.run()
	}
	if err == nil {
		for x := range e.loop.Core.Executions {
			e.sampler.begin(x)
		}
		e.drivers.Announce(announce)
		err = e.serve(ctx)
	}
	cancel()
	e.loop.Stop()
	e.cfg.Sources.Versions.NoteTasks(false)
	e.recovery.saveForNextProcess()
	e.loop.Wait()
	stopServices()
	if serviceErr := services.Wait(); !errors.Is(err, serviceErr) { // a writer also ends the loop with its error
		return errors.Join(err, serviceErr)
	}
	return err
}

// serve is the loop: it handles inputs, and then carries out the effects that the core has derived from them.
func (e *Executor) serve(ctx context.Context) error {
	interval := activeTickInterval
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	var effects execution.Effects
	// Only a tick may find the node idle, so that a series of short runs cannot postpone the next tick indefinitely.
	idle := false
	for {
		var turn <-chan time.Time
		if at, ok := e.loop.Core.NextStart(e.loop.Now); ok {
			turn = time.After(time.Until(at))
		}
		select {
		case <-turn:
			e.loop.Now = time.Now()
		case ev := <-e.drivers.Events():
			e.loop.Now = time.Now()
			e.handleEvent(ev)
			e.drain()
		case f := <-e.loop.Inbox():
			e.loop.Now = time.Now()
			f()
			e.drain()
		case <-ticker.C:
			e.loop.Now = time.Now()
			e.tick()
			idle = true
		case <-ctx.Done():
			return e.loop.Failure()
		}
		e.applyEffects(&effects)
		if err := e.loop.Failure(); err != nil {
			return err
		}
		idle = idle && e.loop.Core.Idle() && e.Link.MaxIdle() > 0
		next := activeTickInterval
		if idle {
			next = min(max(e.Link.MaxIdle(), activeTickInterval), idleTickInterval)
		}
		if next != interval {
			interval = next
			ticker.Reset(interval)
		}
	}
}

// drain handles the inputs that are waiting, without blocking.
func (e *Executor) drain() {
	for range maxDrain {
		select {
		case ev := <-e.drivers.Events():
			e.handleEvent(ev)
		case f := <-e.loop.Inbox():
			f()
		default:
			return
		}
	}
}

func (e *Executor) tick() {
	e.loop.Core.Tick(e.loop.Now, func(r *execution.Run) time.Duration { return runState(r).grace() })
	e.preparer.cancelFinished()
	e.deliverer.update()
	e.limitPrefetches()
	e.drivers.Tick()
	e.unknown.Expire()
	e.Link.Tick()
	e.cfg.Sources.Versions.NoteTasks(!e.loop.Core.Idle())
}
