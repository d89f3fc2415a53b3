package executor

import (
	"slices"
	"time"

	"github.com/sheaf-run/agent/client/execution"
	"github.com/sheaf-run/agent/client/executor/loop"
	"github.com/sheaf-run/agent/client/sandbox"
)

// diskCheckInterval is how often the disk use of executions is measured.
const diskCheckInterval = time.Second

// diskWatch stops executions that exceed their disk limit. One measurement runs at a time.
type diskWatch struct {
	loop    *loop.Loop
	workers *workerPool

	busy bool
	last time.Time
}

// measure measures the executions in the background, if that is due.
func (w *diskWatch) measure(list []*execution.Execution) {
	if len(list) == 0 || w.busy || w.loop.Now.Sub(w.last) < diskCheckInterval {
		return
	}
	type watched struct {
		id    string
		space *sandbox.Space
		limit int64
	}
	var limited []watched
	for _, x := range list {
		space, limit := findSpace(x), runState(x.Run).diskLimit()
		if space == nil || limit <= 0 {
			continue
		}
		if x.Worker != nil {
			space = w.workers.slot(x).space.Usage(space)
		}
		limited = append(limited, watched{x.ID, space, limit})
	}
	w.busy, w.last = true, w.loop.Now
	w.loop.Go(func() {
		exceeded := slices.DeleteFunc(limited, func(e watched) bool { return e.space.Used(e.limit) <= e.limit })
		w.loop.Post(func() {
			w.busy = false
			for _, e := range exceeded {
				if x := w.loop.Core.Find(e.id); x != nil {
					w.loop.Core.OverDisk(x, w.loop.Now)
				}
			}
		})
	})
}
