// Package worker carries out the decisions of the client's core (package execution). One loop owns the core
// and all data of runs and executions. Slow work (staging, harvesting, syncs, calls) runs beside the loop and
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
	"github.com/sheaf-run/agent/data/output/store"
	"github.com/sheaf-run/agent/data/publish"
	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/data/source/httpio"
	"github.com/sheaf-run/agent/drivers"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/drivers/plugin"
	"github.com/sheaf-run/agent/internal/datatoken"
	"github.com/sheaf-run/agent/internal/wire"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// tickEvery is the interval of the core's Tick, and so the precision of timeouts.
	tickEvery = 100 * time.Millisecond
	// idleTickEvery is the longest interval while the node has no work. Waking up is most of the cost of an idle agent.
	idleTickEvery = time.Second
	// maxDrain bounds the events handled before effects are carried out, so that a flood of logs never delays
	// a start by much.
	maxDrain = 1024
	// eventBuffer lets drivers run ahead of the loop by some batches.
	eventBuffer = 4096
	// inboxLen bounds the functions that wait for the loop; beyond it, callers of post wait.
	inboxLen = 256
	// restAfter is how long an idle driver's process is kept: longer than the pauses of a person who submits
	// again and again.
	restAfter = 30 * time.Second
)

// Config configures a Worker. The caller keeps ownership of everything in it.
type Config struct {
	Place     sandbox.Place
	Resources sheaf.Resources
	Slots     int
	AtMost    int                // executions at once, whatever resources are free; 0: no limit
	Devices   *devices.Inventory // until SetDevices
	Drivers   []plugin.Config
	// KeepDrivers keeps the processes of idle drivers after the recovery, as if they had just had work.
	KeepDrivers bool
	Within      map[string]func() drivers.Driver // makes the drivers that run in this process, by name
	Sockets     map[string]string                // of the daemons that drivers need, by name
	DriverDir   string                           // each driver has its own directory in it
	Store       *store.Store
	Checkpoint  *checkpoint.File
	Spaces      *sandbox.Root
	Secrets     *secret.Files
	Sources     source.Config
	Places      publish.Config
	TempDir     string // for spools
	// Ahead limits the bytes that are fetched or staged for partitions before they begin.
	Ahead int64
	// Held returns the cached bytes by origin. It may be nil.
	Held func() map[string]int64
	// Paused lists the hosts that asked this node to come back later. It may be nil.
	Paused func() []httpio.Pause
	// Peer connects to the service of another node.
	Peer func(id sheaf.NodeID) (client wire.NodesClient, done func(), err error)
	// PeerAt connects to the service of the node at an address.
	PeerAt func(address string) (wire.NodesClient, error)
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

	durable   *durable
	saver     *saver
	deletions *serialQueue  // of runs; they may take long, and no result must wait for them
	pool      chan struct{} // a token for each running disk job
	handOff   chan func()   // to the goroutines that wait for a disk job
	waiting   atomic.Int32  // their number
	jobs      sync.WaitGroup

	transfers chan struct{} // a token for each batch being copied
	searches  chan struct{} // a token for the one running search for outputs

	// Owned by the loop.
	ctx     context.Context // of Run
	core    *execution.Core
	fx      execution.Effects
	now     time.Time
	engines map[string]*engine
	up      up
	watch   watch
	strays  strays
	unknown unknown
	devices *devices.Inventory
	failure error // ends Run
	idle    bool  // there has been no work since the last tick

	announce func([]sheaf.NodeDriver)

	stopping *stopping // nil until ReturnQueue

	deleting int // runs that are being deleted or wait for deletion
}

// New returns a worker without starting anything.
func New(cfg Config) *Worker {
	w := &Worker{
		cfg: cfg, log: cfg.Logger,
		events: make(chan *driverpb.Event, eventBuffer), inbox: make(chan func(), inboxLen), done: make(chan struct{}),
		pool: make(chan struct{}, 2*runtime.GOMAXPROCS(0)), handOff: make(chan func()),
		transfers: make(chan struct{}, transfersAtOnce), searches: make(chan struct{}, 1),
		core:    execution.New(execution.NewAccountant(execution.NeedOf(cfg.Resources), cfg.Slots).AtMost(cfg.AtMost)),
		engines: map[string]*engine{},
	}
	w.core.FetchAhead(cfg.Ahead)
	w.setDevices(cfg.Devices)
	w.durable, w.deletions = newDurable(w), newSerialQueue()
	w.saver = newSaver(cfg.Checkpoint, cfg.Logger)
	w.reader = manifest.New(func(ctx context.Context) (wire.ServersClient, error) {
		leader, _, err := w.session.Leader(ctx)
		return leader, err
	})
	for _, p := range cfg.Drivers {
		w.engines[p.Name] = newEngine(w, p)
	}
	return w
}

// Attach sets the session for the worker's answers.
func (w *Worker) Attach(s *session.Session) { w.session = s }

// Run recovers the executions of an earlier process, and then works until ctx ends. It announces the drivers
// after the recovery, and again whenever their health changes. When it returns, the executions that outlive it
// are in the checkpoint and go on. All others have ended.
func (w *Worker) Run(ctx context.Context, announce func([]sheaf.NodeDriver)) error {
	// The drivers and the disk end after the loop, so that it can send them its last commands and records.
	tail, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	loopCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	w.ctx = loopCtx
	var engines, disk errgroup.Group
	for _, e := range w.engines {
		engines.Go(func() error { return e.driver.Run(tail) })
	}
	disk.Go(func() error { return w.durable.run(tail) })
	disk.Go(func() error { w.deletions.run(tail); return nil })
	disk.Go(func() error { w.saver.queue.run(tail); return nil })

	err := w.recover(loopCtx)
	if err == nil {
		w.announce = announce
		announce(w.drivers())
		err = w.loop(loopCtx)
	}
	cancel()
	close(w.done)
	w.leave()
	w.jobs.Wait()
	stop()
	return errors.Join(err, engines.Wait(), disk.Wait())
}

// post has the loop run f. After the loop has ended f is dropped.
func (w *Worker) post(f func()) {
	select {
	case w.inbox <- f:
	case <-w.done:
	}
}

// ask has the loop run f, and waits for it.
func (w *Worker) ask(ctx context.Context, f func()) error {
	ran := make(chan struct{})
	g := func() { f(); close(ran) }
	select {
	case w.inbox <- g:
	case <-w.done:
		return errEnded
	case <-ctx.Done():
		return ctx.Err()
	}
	select {
	case <-ran:
		return nil
	case <-w.done:
		return errEnded
	}
}

// errEnded is the answer after the loop has ended.
var errEnded = sheaf.Unavailable.New("the client is shutting down")

func (w *Worker) loop(ctx context.Context) error {
	every := tickEvery
	tick := time.NewTicker(every)
	defer tick.Stop()
	for {
		select {
		case ev := <-w.events:
			w.now = time.Now()
			w.event(ev)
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
		w.carryOut()
		if w.failure != nil {
			return w.failure
		}
		if next := w.tickInterval(); next != every {
			every = next
			tick.Reset(every)
		}
	}
}

// tickInterval lets a node without work sleep longer, but never so long that a pulse would be much too late. Only a tick
// finds it idle, so that a series of short runs cannot put off the next tick for ever.
func (w *Worker) tickInterval() time.Duration {
	w.idle = w.idle && w.core.Idle() && w.up.welcomed && len(w.up.deleted) == 0 && w.up.told == w.up.refused
	if !w.idle {
		return tickEvery
	}
	return min(max(w.up.lease/16, tickEvery), idleTickEvery)
}

// drain handles up to most waiting items without blocking.
func (w *Worker) drain(most int) {
	for range most {
		select {
		case ev := <-w.events:
			w.event(ev)
		case f := <-w.inbox:
			f()
		default:
			return
		}
	}
}

func (w *Worker) tick() {
	w.core.Tick(w.now, func(r *execution.Run) time.Duration { return dataOf(r).grace() })
	w.restIdle()
	w.checkHealth()
	w.sendDeleted()
	w.expireUnknown()
	w.pulse(false)
	w.idle = true
}

// fail ends Run with err.
func (w *Worker) fail(err error) {
	if w.failure == nil {
		w.failure = err
	}
}
