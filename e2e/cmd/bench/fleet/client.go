// Package fleet simulates many clients in one process. To the servers, each is a node of its own: it registers, holds a
// session over its own connection, renews its lease, tracks its executions with the clients' real core, merges, and
// commits. Only its driver, which just waits, and its disk, which it does not have, are simulated.
package fleet

import (
	"container/heap"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"math"
	"math/rand/v2"
	"strconv"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/sheaf-run/agent/client/execution"
	"github.com/sheaf-run/agent/client/session"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// tickInterval is how often a client checks its timers. Real clients check more often, but a thousand clients on two CPUs
// would then do little else.
const tickInterval = 250 * time.Millisecond

// Work describes the tasks of a client.
type Work struct {
	Mean        time.Duration // mean duration of a task; durations are exponentially distributed
	FailureRate float64       // share of the tasks that fail
	Slots       int           // concurrent tasks
}

// client is a simulated client.
type client struct {
	id   sheaf.NodeID
	work Work
	rng  *rand.Rand
	log  *slog.Logger
	dir  string // for merges

	session *session.Session
	inbox   chan func()
	jobs    sync.WaitGroup

	// Used only by the loop.
	ctx           context.Context
	now           time.Time
	core          *execution.Core
	fx            execution.Effects
	exits         exitHeap
	out           *session.Outbox // nil without a welcomed stream
	sessionNumber uint64          // number of the session
	lease         time.Duration
	lastHeartbeat time.Time // the last one
	seq           uint64

	cluster  string
	welcomed chan struct{} // closed on the first welcome
	once     sync.Once
}

// newClient creates the client with this number; servers are the addresses of RPC listeners.
func newClient(number int, work Work, servers []string, dir string, log *slog.Logger) *client {
	m := &client{
		id: sheaf.NodeID(fmt.Sprintf("fleet-%04d", number)), work: work, rng: rand.New(rand.NewPCG(uint64(number), 1)), log: log, dir: dir,
		inbox: make(chan func(), 64), welcomed: make(chan struct{}),
		core: execution.New(execution.NewAccountant(execution.NewNeed(resources(work.Slots)), work.Slots)),
	}
	first := number % len(servers)
	known := append(append([]string(nil), servers[first:]...), servers[:first]...)
	m.session = session.New(session.Config{
		Servers: func() []string { return known }, Dial: func(a string) (*grpc.ClientConn, error) { return wire.Dialer{}.Server(a) },
		BootID: string(m.id), Handler: m, Logger: log,
	})
	return m
}

// resources returns the resources of a node with capacity for this many tasks with default requirements: 100 MHz each.
func resources(slots int) sheaf.Resources {
	return sheaf.Resources{CPU: slots * 100, Memory: sheaf.Size(slots) << 30, Disk: sheaf.Size(slots) << 34, Pids: slots * 4096}
}

// run runs the client until ctx ends.
func (m *client) run(ctx context.Context) error {
	m.ctx = ctx
	done := make(chan error, 1)
	go func() { done <- m.session.Run(ctx) }()
	defer m.jobs.Wait()
	timer := time.NewTimer(tickInterval)
	defer timer.Stop()
	lastTick := time.Now()
	for {
		select {
		case f := <-m.inbox:
			m.now = time.Now()
			f()
			for more := true; more; {
				select {
				case f := <-m.inbox:
					f()
				default:
					more = false
				}
			}
		case <-timer.C:
			m.now = time.Now()
		case err := <-done:
			if ctx.Err() != nil {
				return nil
			}
			return fmt.Errorf("%s: %w", m.id, err)
		}
		for len(m.exits) > 0 && !m.exits[0].time.After(m.now) {
			m.exit(heap.Pop(&m.exits).(taskExit).id, "")
		}
		if m.now.Sub(lastTick) >= tickInterval {
			lastTick = m.now
			m.core.Tick(m.now, func(*execution.Run) time.Duration { return 0 })
			m.heartbeat()
		}
		m.applyEffects()
		next := lastTick.Add(tickInterval)
		if len(m.exits) > 0 && m.exits[0].time.Before(next) {
			next = m.exits[0].time
		}
		timer.Reset(time.Until(next))
	}
}

// post makes the loop call f.
func (m *client) post(f func()) {
	select {
	case m.inbox <- f:
	case <-m.ctx.Done():
	}
}

// call is like post, but waits until f has returned.
func (m *client) call(ctx context.Context, f func()) error {
	done := make(chan struct{})
	m.post(func() { f(); close(done) })
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-m.ctx.Done():
		return m.ctx.Err()
	}
}

// exit ends a task; killedBy is not empty if it was killed.
func (m *client) exit(id, killedBy string) {
	x := m.core.Find(id)
	if x == nil || x.Phase != execution.Running {
		return
	}
	exited := &driverpb.Exited{Execution: id, StartedUnixMs: x.Started.UnixMilli(), DurationMs: m.now.Sub(x.Started).Milliseconds()}
	if killedBy != "" {
		exited.Signal = "SIGKILL"
	} else if m.rng.Float64() < m.work.FailureRate {
		exited.ExitCode = 1
	}
	m.core.Exited(exited)
}

// applyEffects executes the core's actions until it has no more.
func (m *client) applyEffects() {
	for {
		m.core.Effects(m.now, &m.fx)
		if m.fx.Empty() {
			return
		}
		for _, r := range m.fx.Prepare {
			m.core.Prepared(r, m.now)
		}
		for _, x := range m.fx.Stage {
			m.core.Staged(x, m.now)
		}
		for _, x := range m.fx.Start {
			heap.Push(&m.exits, taskExit{m.now.Add(m.randomDuration()), x.ID})
		}
		for _, x := range m.fx.Stop {
			m.exit(x.ID, "the servers")
		}
		for _, x := range m.fx.Collect {
			m.core.Collected(x, noFiles)
		}
		for _, x := range m.fx.Store {
			m.core.Stored(x)
		}
		for _, c := range execution.Columns(m.fx.Send, m.id, m.sessionNumber) {
			m.send(&wire.FromClient{Body: &wire.FromClient_Results{Results: c}})
		}
		for _, x := range m.fx.StartBuiltin {
			m.startMerge(x)
		}
		for _, x := range m.fx.CancelBuiltin {
			x.Data.(context.CancelFunc)()
		}
		m.report(m.fx.Reports)
	}
}

// randomDuration returns a random task duration.
func (m *client) randomDuration() time.Duration {
	return time.Duration(-math.Log(1-m.rng.Float64()) * float64(m.work.Mean))
}

// report sends the running tasks to the server.
func (m *client) report(list []*execution.Execution) {
	byRun := map[*execution.Run]*wire.Executions{}
	for _, x := range list {
		e := byRun[x.Run]
		if e == nil {
			e = &wire.Executions{Run: string(x.Run.ID), Generation: x.Generation}
			byRun[x.Run] = e
		}
		e.First, e.Count, e.Attempt = append(e.First, x.Partition), append(e.Count, 1), append(e.Attempt, x.Attempt)
	}
	for _, e := range byRun {
		m.send(&wire.FromClient{Body: &wire.FromClient_Running{Running: e}})
	}
}

// heartbeat renews the lease when a third of it has passed.
func (m *client) heartbeat() {
	if m.out == nil || m.now.Sub(m.lastHeartbeat) < m.lease/3 {
		return
	}
	m.seq++
	p := &wire.Pulse{Sequence: m.seq, Rate: m.core.Rate()}
	for r := range m.core.Runs {
		if r.Active() {
			p.Runs = append(p.Runs, &wire.RunRate{Run: string(r.ID), Rate: r.Rate(), Slots: uint32(m.core.Slots(r))})
		}
	}
	m.lastHeartbeat = m.now
	m.send(&wire.FromClient{Body: &wire.FromClient_Pulse{Pulse: p}})
}

func (m *client) send(x *wire.FromClient) {
	if m.out != nil {
		m.out.Add(x)
	}
}

// node describes the client to the servers.
func (m *client) node() ([]byte, error) {
	return json.Marshal(sheaf.Node{
		ID: m.id, Name: string(m.id), Region: "global", Datacenter: "dc1", Address: "127.0.0.1:1",
		Attributes: map[string]string{level.Attribute: strconv.Itoa(level.Newest)},
		Resources:  resources(m.work.Slots), Drivers: []sheaf.NodeDriver{{Name: "mock", Healthy: true}},
	})
}

// taskExit is the time when a task ends.
type taskExit struct {
	time time.Time
	id   string
}

// exitHeap is a heap, the next one first.
type exitHeap []taskExit

func (h exitHeap) Len() int           { return len(h) }
func (h exitHeap) Less(i, j int) bool { return h[i].time.Before(h[j].time) }
func (h exitHeap) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }

// Push implements heap.Interface.
func (h *exitHeap) Push(x any) { *h = append(*h, x.(taskExit)) }

// Pop implements heap.Interface.
func (h *exitHeap) Pop() any {
	last := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return last
}
