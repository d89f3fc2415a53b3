// Package worker carries out the decisions of the client's core (package execution). One loop owns the core
// and all data of runs and executions. Slow work (staging, collecting, syncs, calls) runs off the loop and
// comes back to it as a function. A short execution needs no goroutine or directory of its own: it is one
// command to its driver, one event back and one record in a batch.
package worker

import (
	"context"
	"errors"
	"log/slog"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sheaf-run/agent/client/checkpoint"
	"github.com/sheaf-run/agent/client/devices"
	"github.com/sheaf-run/agent/client/execution"
	"github.com/sheaf-run/agent/client/manifest"
	"github.com/sheaf-run/agent/client/sandbox"
	"github.com/sheaf-run/agent/client/secret"
	"github.com/sheaf-run/agent/client/session"
	"github.com/sheaf-run/agent/client/setup"
	"github.com/sheaf-run/agent/data/output/store"
	"github.com/sheaf-run/agent/data/publish"
	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/data/source/httpio"
	"github.com/sheaf-run/agent/drivers"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/drivers/plugin"
	"github.com/sheaf-run/agent/internal/datatoken"
	"github.com/sheaf-run/agent/internal/launcher"
	"github.com/sheaf-run/agent/internal/wire"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// activeTickInterval is the interval of the core's Tick, and so the precision of timeouts.
	activeTickInterval = 100 * time.Millisecond
	// idleTickInterval is the longest interval while the node has no work. Waking up is most of the cost of an idle agent.
	idleTickInterval = time.Second
	// maxDrain bounds the events handled before effects are carried out, so that a flood of logs never delays
	// a start by much.
	maxDrain = 1024
	// eventBuffer lets drivers run ahead of the loop by some batches.
	eventBuffer = 4096
	// inboxLen bounds the functions that wait for the loop; beyond it, callers of post wait.
	inboxLen = 256
	// driverIdleTimeout is how long an idle driver's process is kept: longer than the gaps between the jobs of an interactive user.
	driverIdleTimeout = 30 * time.Second
)

// Config configures a Worker. The caller keeps ownership of everything in it.
type Config struct {
	Node          sandbox.Node
	Resources     sheaf.Resources
	Slots         int
	MaxConcurrent int                // concurrent executions, whatever resources are free; 0: no limit
	Devices       *devices.Inventory // until SetDevices
	Drivers       []plugin.Config
	// KeepDrivers keeps the processes of idle drivers after the recovery, as if they had just had work.
	KeepDrivers  bool
	InProcess    map[string]func() drivers.Driver // creates the drivers that run in this process, by name
	Sockets      map[string]string                // of the daemons that drivers need, by name
	Dir          string                           // the client's
	DriverDir    string                           // each driver has its own directory in it
	Store        *store.Store
	Checkpoint   *checkpoint.File
	Spaces       *sandbox.Root
	Secrets      *secret.Files
	Environments *setup.Store
	SetupHost    setup.Host
	Isolation    Isolation
	Sources      source.Config
	Destinations publish.Config
	TempDir      string // for spools
	// PrefetchBytes limits the bytes that are fetched or staged for partitions before they begin.
	PrefetchBytes int64
	// CachedBytes returns the cached bytes by origin. It may be nil.
	CachedBytes func() map[string]int64
	// Paused lists the hosts that throttle this node. It may be nil.
	Paused func() []httpio.Pause
	// Peer connects to the service of another node.
	Peer func(id sheaf.NodeID) (client wire.NodesClient, done func(), err error)
	// PeerAt connects to the service of the node at an address.
	PeerAt func(address string) (wire.NodesClient, error)
	// BeforeAttempt is called before a worker gets a partition; see launcher.Shell. It may be nil.
	BeforeAttempt func(partition int) error
	// OnLateOutput is that of launcher.Shell. It may be nil.
	OnLateOutput func(launcher.LateOutput)
	// Transient makes the worker push its results to other nodes, instead of storing them.
	Transient bool
	// StopsOnFullDisk makes Run fail if the disk stays full, although FreeDisk has removed what can be fetched again.
	StopsOnFullDisk bool
	FreeDisk        func()
	// SharedSignal says that a SIGTERM for the client may reach its tasks too.
	SharedSignal bool
	// Keys are updated from the leader's messages.
	Keys   *datatoken.Keys
	Logger *slog.Logger
}

// Worker runs executions. Its exported methods may be called concurrently
// while Run lasts.
type Worker struct {
	cfg     Config
	log     *slog.Logger
	session *session.Session // set by Attach, before Run
	reader  *manifest.Reader

	events chan *driverpb.Event
	inbox  chan func()
	done   chan struct{} // closed when the loop has ended: later posts are dropped

	records     *recordWriter
	checkpoints *checkpointWriter
	deletions   *serialQueue  // of runs; they may take long, and no result must wait for them
	pool        chan struct{} // semaphore for disk jobs
	handOff     chan func()   // to the goroutines that wait for a disk job
	waiting     atomic.Int32  // their number
	jobs        sync.WaitGroup

	transfers chan struct{} // semaphore for the batches being copied
	searches  chan struct{} // semaphore for the one running check of expected outputs

	signalExpectedUntil time.Time // see ExpectSignal; owned by the loop

	// Owned by the loop.
	ctx          context.Context // of Run
	core         *execution.Core
	fx           execution.Effects
	now          time.Time
	driverStates map[string]*driverState
	processes    map[string]*workerProcess // by execution
	processCount int
	builds       map[string]*build                      // by execution
	setupCancels map[*context.CancelFunc]*execution.Run // of the runs that wait for an environment
	upstream     upstream
	diskWatch    diskWatch
	fullDisk     fullDisk
	pusher       pusher
	holder       holder
	orphans      orphanSet
	unknown      unknownRuns
	devices      *devices.Inventory
	failure      error // ends Run
	idle         bool  // there has been no work since the last tick

	announce func([]sheaf.NodeDriver)

	shutdown *shutdown // nil until ReturnQueue

	deleting int // runs that are being deleted or wait for deletion
}

// New returns a worker without starting anything.
func New(cfg Config) *Worker {
	w := &Worker{
		cfg: cfg, log: cfg.Logger,
		events: make(chan *driverpb.Event, eventBuffer), inbox: make(chan func(), inboxLen), done: make(chan struct{}),
		pool: make(chan struct{}, 2*runtime.GOMAXPROCS(0)), handOff: make(chan func()),
		transfers: make(chan struct{}, maxTransfers), searches: make(chan struct{}, 1),
		core: execution.New(execution.NewAccountant(execution.NewNeed(cfg.Resources), cfg.Slots).
			WithMaxConcurrent(cfg.MaxConcurrent)),
		processes:    map[string]*workerProcess{},
		driverStates: map[string]*driverState{}, builds: map[string]*build{}, setupCancels: map[*context.CancelFunc]*execution.Run{},
	}
	w.core.SetPrefetchLimit(cfg.PrefetchBytes)
	w.setDevices(cfg.Devices)
	w.pusher = pusher{unpushed: map[*execution.Result]bool{}, failed: map[string]time.Time{}}
	w.holder = holder{slots: make(chan struct{}, maxReceives), recovered: make(chan struct{}), pending: map[heldKey]heldItem{}}
	w.records, w.deletions = newRecordWriter(w), newSerialQueue()
	w.checkpoints = newCheckpointWriter(cfg.Checkpoint, cfg.Logger)
	w.reader = manifest.New(func(ctx context.Context) (wire.ServersClient, error) {
		leader, _, err := w.session.Leader(ctx)
		return leader, err
	})
	for _, p := range cfg.Drivers {
		w.driverStates[p.Name] = newDriverState(w, p)
	}
	return w
}

// Attach sets the session through which the worker calls the leader.
func (w *Worker) Attach(s *session.Session) { w.session = s }

// Run recovers the executions of an earlier process, and then works until ctx is done. It announces the drivers
// after the recovery, and again whenever their health changes. When it returns, the executions that outlive it
// are in the checkpoint and continue. All others have ended.
func (w *Worker) Run(ctx context.Context, announce func([]sheaf.NodeDriver)) error {
	// The drivers and the disk end after the loop, so that it can send them its last commands and records.
	shutdownCtx, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	loopCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	w.ctx = loopCtx
	var driverGroup, disk errgroup.Group
	for _, e := range w.driverStates {
		driverGroup.Go(func() error { return e.driver.Run(shutdownCtx) })
	}
	disk.Go(func() error { return w.records.run(shutdownCtx) })
	disk.Go(func() error { w.deletions.run(shutdownCtx); return nil })
	disk.Go(func() error { w.checkpoints.queue.run(shutdownCtx); return nil })

	err := w.recover(loopCtx)
	if err == nil {
		w.countRecovered(nil, nil)
		w.announce = announce
		announce(w.drivers())
		err = w.loop(loopCtx)
	}
	cancel()
	close(w.done)
	w.saveOnShutdown()
	w.jobs.Wait()
	stop()
	return errors.Join(err, driverGroup.Wait(), disk.Wait())
}

// post has the loop run f. After the loop has ended f is dropped.
func (w *Worker) post(f func()) {
	select {
	case w.inbox <- f:
	case <-w.done:
	}
}

// call has the loop run f, and waits for it.
func (w *Worker) call(ctx context.Context, f func()) error {
	ran := make(chan struct{})
	g := func() { f(); close(ran) }
	select {
	case w.inbox <- g:
	case <-w.done:
		return errShuttingDown
	case <-ctx.Done():
		return ctx.Err()
	}
	select {
	case <-ran:
		return nil
	case <-w.done:
		return errShuttingDown
	}
}

// errShuttingDown is returned after the loop has ended.
var errShuttingDown = sheaf.Unavailable.New("the client is shutting down")

func (w *Worker) loop(ctx context.Context) error {
	interval := activeTickInterval
	tick := time.NewTicker(interval)
	defer tick.Stop()
	for {
		select {
		case ev := <-w.events:
			w.now = time.Now()
			w.handleEvent(ev)
			w.drain(maxDrain)
		case f := <-w.inbox:
			w.now = time.Now()
			f()
			w.drain(maxDrain)
		case <-tick.C:
			w.now = time.Now()
			w.tick()
		case <-ctx.Done():
			return w.failure
		}
		w.applyEffects()
		if w.failure != nil {
			return w.failure
		}
		if next := w.tickInterval(); next != interval {
			interval = next
			tick.Reset(interval)
		}
	}
}

// tickInterval lets a node without work sleep longer, but never so long that a heartbeat would be much too late. Only a tick
// finds it idle, so that a series of short runs cannot postpone the next tick indefinitely.
func (w *Worker) tickInterval() time.Duration {
	w.idle = w.idle && w.core.Idle() && w.upstream.welcomed && len(w.upstream.deleted) == 0 &&
		w.upstream.reportedRejection == w.rejection()
	if !w.idle {
		return activeTickInterval
	}
	return min(max(w.upstream.lease/16, activeTickInterval), idleTickInterval)
}

// drain handles up to limit waiting items without blocking.
func (w *Worker) drain(limit int) {
	for range limit {
		select {
		case ev := <-w.events:
			w.handleEvent(ev)
		case f := <-w.inbox:
			f()
		default:
			return
		}
	}
}

func (w *Worker) tick() {
	w.core.Tick(w.now, func(r *execution.Run) time.Duration { return runState(r).grace() })
	w.cancelSetups()
	w.suspendIdle()
	w.checkHealth()
	w.checkFullDisk()
	w.sendDeleted()
	w.expireUnknown()
	w.heartbeat(false)
	w.idle = true
}

// fail ends Run with err.
func (w *Worker) fail(err error) {
	if w.failure == nil {
		w.failure = err
	}
}
