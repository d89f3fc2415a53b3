package worker

import (
	"context"
	"time"

	"github.com/sheaf-run/agent/internal/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// returnTimeout limits how long a client that is stopping waits for the leader. Two round trips usually take milliseconds.
const returnTimeout = 2 * time.Second

// shutdown is the state of a client that returns its queue.
type shutdown struct {
	acked    chan struct{} // closed when the leader has handled the heartbeat with sequence; nil if nobody waits
	sequence uint64
}

// ReturnQueue makes the node reject further work, and returns the partitions that have not begun to the leader. Otherwise
// they would wait until the node is declared lost, and each would count a loss. Call it before Run's context is done.
func (w *Worker) ReturnQueue(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, returnTimeout)
	defer cancel()
	// Assignments may be on their way, so it repeats until a round trip has brought none.
	for first := true; ; first = false {
		var acked chan struct{}
		if err := w.call(ctx, func() { acked = w.returnQueue(first) }); err != nil || acked == nil {
			return
		}
		select {
		case <-acked:
		case <-w.done:
			return
		case <-ctx.Done():
			return
		}
	}
}

// returnQueue returns a channel that is closed once the leader has freed the partitions, or nil if there is nothing to wait for.
func (w *Worker) returnQueue(first bool) chan struct{} {
	if first {
		w.shutdown = &shutdown{}
		w.core.SetRejecting(true)
		w.upstream.rejection = errShuttingDown.Msg
		w.heartbeat(true) // before the partitions are free, so that they are placed elsewhere
	}
	if w.upstream.out == nil || !w.upstream.welcomed {
		return nil
	}
	returned := false
	for r := range w.core.Runs {
		if r.Kind() != wire.Kind_KIND_PARTITION {
			continue
		}
		if dropped := w.core.Retract(r.ID, r.Generation, sheaf.MaxPartitions); len(dropped.First) > 0 {
			w.send(&wire.FromClient{Body: &wire.FromClient_TakenBack{TakenBack: &wire.TakenBack{Dropped: dropped}}})
			returned = true
		}
	}
	if returned {
		w.heartbeat(true) // the leader handles messages in order
	} else if !first {
		return nil
	}
	w.shutdown.acked, w.shutdown.sequence = make(chan struct{}), w.upstream.sequence
	return w.shutdown.acked
}

// ack records that the leader has handled the messages up to a heartbeat, or will handle no more. s may be nil.
func (s *shutdown) ack(sequence uint64) {
	if s != nil && s.acked != nil && sequence >= s.sequence {
		close(s.acked)
		s.acked = nil
	}
}
