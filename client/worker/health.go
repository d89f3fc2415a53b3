package worker

import (
	"errors"
	"io/fs"
	"os"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

const (
	// firstCheck and slowestCheck bound the growing pauses between questions to an unhealthy driver. Each
	// starts its process. At boot containerd is often a second behind the agent; later an operator waits for it.
	firstCheck   = time.Second
	slowestCheck = 30 * time.Second
)

// health is the loop's view of one driver's abilities on this node.
type health struct {
	node     sheaf.NodeDriver
	asking   bool
	next     time.Time     // when to ask an unhealthy driver again
	pause    time.Duration // after the next question
	doubtful bool          // a healthy driver could not prepare a run
}

// learn takes over a driver's answer. The first one comes from the recovery.
func (e *engine) learn(n sheaf.NodeDriver) {
	e.health.node = n
	e.hostPaths = n.Attributes["driver."+e.driver.Name+".mounts"] == "none"
	e.deaf = n.Attributes["driver."+e.driver.Name+".signals"] == "none"
}

// checkHealth asks unhealthy and doubtful drivers again. A changed answer is announced to the servers.
func (w *Worker) checkHealth() {
	for _, e := range w.engines {
		h := &e.health
		if h.asking || h.node.Healthy && !h.doubtful || w.now.Before(h.next) {
			continue
		}
		if socket := w.cfg.Sockets[e.driver.Name]; socket != "" && !h.node.Healthy {
			if _, err := os.Stat(socket); errors.Is(err, fs.ErrNotExist) {
				h.pause, h.next = 0, w.now.Add(firstCheck)
				continue
			}
		}
		h.pause = min(max(2*h.pause, firstCheck), slowestCheck)
		h.asking, h.doubtful = true, false
		ctx := w.ctx
		w.jobs.Go(func() {
			n := e.driver.Fingerprint(ctx)
			w.post(func() { w.checked(e, n) })
		})
	}
}

func (w *Worker) checked(e *engine, n sheaf.NodeDriver) {
	h := &e.health
	before := h.node
	h.asking, h.next = false, w.now.Add(h.pause)
	if e.state == engineClosed {
		w.rest(e) // the question has started its process
	}
	if n.Healthy {
		h.pause, h.next = 0, time.Time{}
	}
	if w.ctx.Err() != nil || reflect.DeepEqual(before, n) {
		return
	}
	e.learn(n)
	if n.Healthy != before.Healthy {
		w.log.Info("driver's health changed", "driver", n.Name, "healthy", n.Healthy, "reason", n.Reason)
	}
	w.announce(w.drivers())
}

// drivers lists the health and attributes of the node's drivers, by name.
func (w *Worker) drivers() []sheaf.NodeDriver {
	var list []sheaf.NodeDriver
	for _, e := range w.engines {
		list = append(list, e.health.node)
	}
	slices.SortFunc(list, func(a, b sheaf.NodeDriver) int { return strings.Compare(a.Name, b.Name) })
	return list
}
