// Package uplink sends an executor's messages to the leader: results, heartbeats, and whether the node accepts work. Methods must be
// called on the loop, unless they take a context.
package uplink

import (
	"context"
	"time"

	"github.com/sheaf-run/agent/client/execution"
	"github.com/sheaf-run/agent/client/executor/loop"
	"github.com/sheaf-run/agent/client/session"
	"github.com/sheaf-run/agent/data/source/httpio"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// maxDeleted bounds the confirmed deletions in one message.
const maxDeleted = 1024

// Config configures a Link.
type Config struct {
	Node sheaf.NodeID
	// CachedBytes returns the cached bytes by origin. It may be nil.
	CachedBytes func() map[string]int64
	// Paused lists the hosts that throttle this node. It may be nil.
	Paused func() []httpio.Pause
	// WasReached reports whether a server has connected to this node. It may be nil.
	WasReached func() bool
	// Preparing lists the runs that are being prepared. It may be nil.
	Preparing func() []*wire.Preparing
	// Fetching lists the runs that wait for downloads. It may be nil.
	Fetching func() []*wire.Fetching
	// StopsOnFullDisk fails the loop if the disk stays full, although FreeDisk has removed what can be fetched again.
	StopsOnFullDisk bool
	FreeDisk        func()
}

// Link is the sending side of the node's session. Without a stream it drops messages, and their senders repeat them after the next
// Welcome.
type Link struct {
	cfg     Config
	loop    *loop.Loop
	session *session.Session

	out      *session.Outbox // nil without a stream
	number   uint64          // of the session
	welcomed bool            // Welcome has arrived on out's stream
	lease    time.Duration

	prepared []*wire.PrepareResult // not sent yet
	deleted  []string              // runs whose deletion is not confirmed yet

	last      heartbeat
	rejection string // why the node rejects work
	backlog   string // why a transient node starts no task
	fullDisk  fullDisk
	departure *departure // nil until ReturnQueue
}

// New returns a link without a stream.
func New(l *loop.Loop, cfg Config) *Link { return &Link{cfg: cfg, loop: l} }

// Attach sets the session. It must be called before the loop starts.
func (l *Link) Attach(s *session.Session) { l.session = s }

// Leader waits for a leader, and returns its service and the number of the session.
func (l *Link) Leader(ctx context.Context) (wire.ServersClient, uint64, error) {
	return l.session.Leader(ctx)
}

// Node returns the ID of this node.
func (l *Link) Node() sheaf.NodeID { return l.cfg.Node }

// Session returns the number of the latest session.
func (l *Link) Session() uint64 { return l.number }

// Connected reports whether the leader has welcomed the node on the current stream.
func (l *Link) Connected() bool { return l.out != nil && l.welcomed }

// Open switches to a new stream. Nothing is sent on it before Welcome.
func (l *Link) Open(out *session.Outbox, number uint64) {
	l.out, l.number, l.welcomed = out, number, false
	l.deleted = nil
}

// Welcome starts sending on the current stream.
func (l *Link) Welcome(m *wire.Welcome) {
	l.welcomed = true
	l.lease = time.Duration(m.GetLeaseMs()) * time.Millisecond
}

// Close discards a stream that has ended.
func (l *Link) Close(out *session.Outbox) {
	if l.out == out {
		l.out, l.welcomed = nil, false
		l.departure.ack(l.last.sequence)
	}
}

// Tick sends the messages that are due.
func (l *Link) Tick() {
	l.checkFullDisk()
	l.sendDeleted()
	if l.Connected() && l.heartbeatDue() {
		l.Heartbeat()
	}
}

// MaxIdle returns how long Tick may be delayed without making a heartbeat much too late. It is 0 if a message is waiting.
func (l *Link) MaxIdle() time.Duration {
	if !l.Connected() || len(l.deleted) > 0 || l.last.problem != l.problem() {
		return 0
	}
	return l.lease / 16
}

// Send sends a message, if the node is connected.
func (l *Link) Send(m *wire.FromClient) {
	if l.Connected() {
		l.out.Add(m)
	}
}

// SendResults sends durable results, in one message for each run.
func (l *Link) SendResults(list []*execution.Result) {
	if len(list) == 0 || !l.Connected() {
		return
	}
	for _, m := range execution.Columns(list, l.cfg.Node, l.number) {
		l.Send(&wire.FromClient{Body: &wire.FromClient_Results{Results: m}})
	}
}

// SendRunning reports executions that are running.
func (l *Link) SendRunning(list []*execution.Execution) {
	var messages []*wire.Executions
	byRun := map[*execution.Run]*wire.Executions{}
	for _, x := range list {
		m := byRun[x.Run]
		if m == nil || m.Generation != x.Generation {
			m = &wire.Executions{Run: string(x.Run.BaseID()), Generation: x.Generation, Kind: x.Kind}
			byRun[x.Run] = m
			messages = append(messages, m)
		}
		m.First, m.Count, m.Attempt = append(m.First, x.Partition), append(m.Count, 1), append(m.Attempt, x.Attempt)
	}
	for _, m := range messages {
		l.Send(&wire.FromClient{Body: &wire.FromClient_Running{Running: m}})
	}
}

// SendPrepared sends the result of a run's preparation. Without a stream, it keeps the result for RepeatPrepared.
func (l *Link) SendPrepared(result *wire.PrepareResult) {
	if !l.Connected() {
		l.prepared = append(l.prepared, result)
		return
	}
	l.Send(&wire.FromClient{Body: &wire.FromClient_Prepared{Prepared: result}})
}

// RepeatPrepared sends the results that have waited for a stream, and those in repeated for which no newer one has waited.
func (l *Link) RepeatPrepared(repeated map[sheaf.RunID]*wire.PrepareResult) {
	waiting := l.prepared
	l.prepared = nil
	for _, result := range waiting {
		delete(repeated, sheaf.RunID(result.GetRun()))
		l.SendPrepared(result)
	}
	for _, result := range repeated {
		l.SendPrepared(result)
	}
}

// ConfirmDeleted reports that no data of a run is left.
func (l *Link) ConfirmDeleted(id sheaf.RunID) {
	if !l.Connected() {
		return // the next Hello does not list the run
	}
	l.deleted = append(l.deleted, string(id))
	if len(l.deleted) >= maxDeleted {
		l.sendDeleted()
	}
}

func (l *Link) sendDeleted() {
	if len(l.deleted) > 0 {
		l.Send(&wire.FromClient{Body: &wire.FromClient_Deleted{Deleted: &wire.Deleted{Runs: l.deleted}}})
		l.deleted = nil
	}
}
