package client

import (
	"context"
	"sync"
	"time"

	"github.com/sheaf-run/agent/client/devices"
	"github.com/sheaf-run/agent/client/executor"
	"github.com/sheaf-run/agent/client/fingerprint"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// handler implements session.Handler: the executor handles executions, and handler itself the registration.
type handler struct {
	*executor.Executor
	client      *Client
	fingerprint fingerprint.Fingerprint

	mu      sync.Mutex
	drivers []sheaf.NodeDriver // set before the session begins
	devices *devices.Inventory
	disk    sheaf.Size // replaces that of the fingerprint
}

// setDevices records the node's devices.
func (h *handler) setDevices(v *devices.Inventory) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.devices = v
}

// setDisk records the space that the node has now.
func (h *handler) setDisk(disk sheaf.Size) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.disk = disk
}

// setDrivers records the drivers' health and attributes.
func (h *handler) setDrivers(list []sheaf.NodeDriver) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.drivers = list
}

// Receive passes the leader's message on. The first one is the welcome: the node is known and may get work.
func (h *handler) Receive(ctx context.Context, m *wire.FromServer) error {
	h.client.welcomed.Do(func() { close(h.client.ready) })
	t := h.client.cfg.Transient
	if t != nil && m.GetAssign() != nil {
		now := time.Now()
		t.assigned.Store(&now)
	}
	if t != nil && m.GetLease().GetRetired() {
		t.retired.Store(true)
	}
	return h.Executor.Receive(ctx, m)
}
