package driverpool

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"reflect"
	"slices"
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

const (
	// baseHealthBackoff and maxHealthBackoff bound the exponential backoff between health checks of an unhealthy driver. Each check
	// starts its process. At boot containerd is often a second behind the agent; later an operator waits for it.
	baseHealthBackoff = time.Second
	maxHealthBackoff  = 30 * time.Second
)

// health is the last fingerprint of a driver, and the schedule of the next.
type health struct {
	fingerprint sheaf.NodeDriver
	checking    bool
	next        time.Time     // when to check an unhealthy driver again
	backoff     time.Duration // after the next check
	suspect     bool          // a healthy driver could not prepare a run
}

// Suspect schedules a health check of a driver that has failed although it was healthy.
func (d *Driver) Suspect() { d.health.suspect = true }

// LacksWorkers reports whether the driver is known not to support workers. Nothing is known of an unhealthy one.
func (d *Driver) LacksWorkers() bool {
	return d.health.fingerprint.Healthy && d.attribute("workers") == ""
}

// SendsSamples reports whether the driver measures its tasks on request.
func (d *Driver) SendsSamples() bool { return d.attribute("samples") != "" }

// EnforcesMemory reports whether a driver that sends samples always enforces the memory limits of its tasks.
func (d *Driver) EnforcesMemory() bool { return d.attribute("cgroup") != "none" }

func (d *Driver) attribute(name string) string {
	return d.health.fingerprint.Attributes["driver."+d.Name+"."+name]
}

func (d *Driver) setFingerprint(n sheaf.NodeDriver) {
	d.health.fingerprint = n
	d.HostPaths = d.attribute("mounts") == "none"
	d.Binds = d.attribute("binds") == "true"
	d.NoSignals = d.attribute("signals") == "none"
}

// Announce passes the fingerprints of all drivers to f, now and whenever one changes.
func (p *Pool) Announce(f func([]sheaf.NodeDriver)) {
	p.announce = f
	f(p.fingerprints())
}

func (p *Pool) fingerprints() (list []sheaf.NodeDriver) {
	for _, name := range slices.Sorted(maps.Keys(p.drivers)) {
		list = append(list, p.drivers[name].health.fingerprint)
	}
	return list
}

// checkHealth fingerprints a driver again if it is unhealthy or suspect.
func (p *Pool) checkHealth(d *Driver) {
	h := &d.health
	doubtful := !h.fingerprint.Healthy || h.suspect
	if !doubtful || h.checking || p.loop.Now.Before(h.next) {
		return
	}
	if !h.fingerprint.Healthy && p.socketMissing(d) {
		h.backoff, h.next = 0, p.loop.Now.Add(baseHealthBackoff)
		return
	}
	h.backoff = min(max(2*h.backoff, baseHealthBackoff), maxHealthBackoff)
	h.checking, h.suspect = true, false
	p.loop.Go(func() {
		n := d.Fingerprint(p.loop.Context())
		p.loop.Post(func() { p.healthChecked(d, n) })
	})
}

// socketMissing reports whether the daemon that a driver needs is down. Checking that is far cheaper than starting the driver.
func (p *Pool) socketMissing(d *Driver) bool {
	socket := p.cfg.Sockets[d.Name]
	if socket == "" {
		return false
	}
	_, err := os.Stat(socket)
	return errors.Is(err, fs.ErrNotExist)
}

func (p *Pool) healthChecked(d *Driver, n sheaf.NodeDriver) {
	h := &d.health
	before := h.fingerprint
	h.checking, h.next = false, p.loop.Now.Add(h.backoff)
	if d.phase == closed {
		p.suspend(d) // the check has started its process
	}
	if n.Healthy {
		h.backoff, h.next = 0, time.Time{}
	}
	if p.loop.Stopping() || reflect.DeepEqual(before, n) {
		return
	}
	d.setFingerprint(n)
	if n.Healthy != before.Healthy {
		p.loop.Log.Info("driver's health changed", "driver", n.Name, "healthy", n.Healthy, "reason", n.Reason)
	}
	p.announce(p.fingerprints())
}
