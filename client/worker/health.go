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
	// baseHealthBackoff and maxHealthBackoff bound the exponential backoff between health checks of an unhealthy driver. Each check
	// starts its process. At boot containerd is often a second behind the agent; later an operator waits for it.
	baseHealthBackoff = time.Second
	maxHealthBackoff  = 30 * time.Second
)

// health is the loop's view of one driver's abilities on this node.
type health struct {
	node     sheaf.NodeDriver
	checking bool
	next     time.Time     // when to check an unhealthy driver again
	backoff  time.Duration // after the next check
	suspect  bool          // a healthy driver could not prepare a run
}

// setFingerprint records a driver's fingerprint. The first one comes from the recovery.
func (e *driverState) setFingerprint(n sheaf.NodeDriver) {
	e.health.node = n
	e.hostPaths = n.Attributes["driver."+e.driver.Name+".mounts"] == "none"
	e.noSignals = n.Attributes["driver."+e.driver.Name+".signals"] == "none"
}

// checkHealth fingerprints unhealthy and suspect drivers again. A change is announced to the servers.
func (w *Worker) checkHealth() {
	for _, e := range w.driverStates {
		h := &e.health
		if h.checking || h.node.Healthy && !h.suspect || w.now.Before(h.next) {
			continue
		}
		if socket := w.cfg.Sockets[e.driver.Name]; socket != "" && !h.node.Healthy {
			if _, err := os.Stat(socket); errors.Is(err, fs.ErrNotExist) {
				h.backoff, h.next = 0, w.now.Add(baseHealthBackoff)
				continue
			}
		}
		h.backoff = min(max(2*h.backoff, baseHealthBackoff), maxHealthBackoff)
		h.checking, h.suspect = true, false
		ctx := w.ctx
		w.jobs.Go(func() {
			n := e.driver.Fingerprint(ctx)
			w.post(func() { w.healthChecked(e, n) })
		})
	}
}

func (w *Worker) healthChecked(e *driverState, n sheaf.NodeDriver) {
	h := &e.health
	before := h.node
	h.checking, h.next = false, w.now.Add(h.backoff)
	if e.phase == driverClosed {
		w.suspend(e) // the check has started its process
	}
	if n.Healthy {
		h.backoff, h.next = 0, time.Time{}
	}
	if w.ctx.Err() != nil || reflect.DeepEqual(before, n) {
		return
	}
	e.setFingerprint(n)
	if n.Healthy != before.Healthy {
		w.log.Info("driver's health changed", "driver", n.Name, "healthy", n.Healthy, "reason", n.Reason)
	}
	w.announce(w.drivers())
}

// drivers lists the health and attributes of the node's drivers, by name.
func (w *Worker) drivers() []sheaf.NodeDriver {
	var list []sheaf.NodeDriver
	for _, e := range w.driverStates {
		list = append(list, e.health.node)
	}
	slices.SortFunc(list, func(a, b sheaf.NodeDriver) int { return strings.Compare(a.Name, b.Name) })
	return list
}
