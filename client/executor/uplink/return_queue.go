package uplink

import (
	"context"
	"time"

	"github.com/sheaf-run/agent/client/execution"
	"github.com/sheaf-run/agent/client/executor/loop"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// returnTimeout limits how long a client that is stopping waits for the leader. Two round trips usually take milliseconds.
const returnTimeout = 2 * time.Second

// departure is the state of a client that returns its queue.
type departure struct {
	acked    chan struct{} // closed when the leader has handled the heartbeat with sequence; nil if nobody waits
	sequence uint64
}

// ack records that the leader has handled the messages up to a heartbeat, or will handle no more. d may be nil.
func (d *departure) ack(sequence uint64) {
	if d != nil && d.acked != nil && sequence >= d.sequence {
		close(d.acked)
		d.acked = nil
	}
}

// Leaving reports whether ReturnQueue has been called.
func (l *Link) Leaving() bool { return l.departure != nil }

// ReturnQueue makes the node reject further work, and returns the partitions that have not begun to the leader. Otherwise
// they would wait until the node is declared lost, and each would count a loss. Call it while the loop still runs.
func (l *Link) ReturnQueue(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, returnTimeout)
	defer cancel()
	// Assignments may be on their way, so it repeats until a round trip has brought none.
	for first := true; ; first = false {
		var acked chan struct{}
		err := l.loop.Call(ctx, func() { acked = l.returnQueued(first) })
		if err != nil || acked == nil {
			return
		}
		select {
		case <-acked:
		case <-l.loop.Done():
			return
		case <-ctx.Done():
			return
		}
	}
}

// returnQueued returns a channel that is closed once the leader has freed the partitions, or nil if there is nothing to wait for.
func (l *Link) returnQueued(first bool) chan struct{} {
	if first {
		l.departure = &departure{}
		l.setRejection(loop.ErrStopped.Msg) // before the partitions are free, so that they are placed elsewhere
	}
	if !l.Connected() {
		return nil
	}
	returned := false
	for r := range l.loop.Core.Runs {
		if r.Kind() == wire.Kind_KIND_PARTITION && l.ReturnRun(r) {
			returned = true
		}
	}
	if returned {
		l.Heartbeat() // the leader handles messages in order
	} else if !first {
		return nil
	}
	l.departure.acked, l.departure.sequence = make(chan struct{}), l.last.sequence
	return l.departure.acked
}

// ReturnRun returns the queued partitions of a run to the leader, and reports whether there were any.
func (l *Link) ReturnRun(r *execution.Run) bool {
	dropped := l.loop.Core.Retract(r.ID, r.Generation, sheaf.MaxPartitions)
	if len(dropped.First) == 0 {
		return false
	}
	l.Send(&wire.FromClient{Body: &wire.FromClient_TakenBack{TakenBack: &wire.TakenBack{Dropped: dropped}}})
	return true
}
