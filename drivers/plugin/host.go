package plugin

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/sheaf-run/agent/drivers"
	"github.com/sheaf-run/agent/drivers/driverpb"
)

const (
	// DefaultStartTimeout bounds the time from the start of a process to its first response. On a busy machine
	// this can take thousands of times as long as on an idle one.
	DefaultStartTimeout = time.Minute
	// RestartPause is how long a failed start is remembered, so that a plugin that cannot start is not forked
	// for every call.
	RestartPause = time.Second
)

// Config configures a driver's process.
type Config struct {
	Name         string        // of the driver, for errors and logs
	Command      []string      // program and arguments, as in {"/usr/bin/agent", "plugin", "exec"}
	Env          []string      // NAME=value, added to the few inherited ones (PATH, proxies, Go's own)
	SocketDir    string        // for sockets; "", or a path too long for a socket, is a temporary directory of the system
	Log          *slog.Logger  // nil is slog's default
	StartTimeout time.Duration // 0 is DefaultStartTimeout
	Checksum     []byte        // sha256 of the program, checked at every start; nil is unchecked
	MTLS         bool          // certificates on both sides, new for each process; else the kernel identifies the peer

	probeTimeout time.Duration // of the first response alone; 0 is StartTimeout
}

// Host is a driver whose process is started at the first call, and again at the first call after it died. It
// has the methods of drivers.Driver. They may be called concurrently, and wait until Run has begun. Handles
// and executions are lost with their process: after ErrCrashed a client calls Recover, and then Prepare
// again.
type Host struct {
	cfg     Config
	running chan struct{} // closed when Run begins

	processes sync.WaitGroup // none starts once closed

	mu        sync.Mutex
	closed    bool
	current   *process // the newest; nil before the first
	recovered *process // the process of the last Recover; nil before the first
}

var _ drivers.Driver = (*Host)(nil)

// NewHost returns a host without starting a process.
func NewHost(cfg Config) *Host {
	if cfg.Log == nil {
		cfg.Log = slog.Default()
	}
	if cfg.StartTimeout <= 0 {
		cfg.StartTimeout = DefaultStartTimeout
	}
	if cfg.probeTimeout <= 0 {
		cfg.probeTimeout = cfg.StartTimeout
	}
	return &Host{cfg: cfg, running: make(chan struct{})}
}

// Run allows processes to start until ctx is done. Then it terminates the current process with its whole tree, waits
// until this and earlier ones are gone, and returns ctx's error. It may be called once.
func (h *Host) Run(ctx context.Context) error {
	close(h.running)
	<-ctx.Done()
	h.mu.Lock()
	h.closed = true
	p := h.current
	h.mu.Unlock()
	if p != nil {
		p.stop()
	}
	h.processes.Wait()
	return ctx.Err()
}

// Rest terminates the process if there is one, so that an idle driver takes no memory. The caller must have no open
// calls. The next call starts another process, in which earlier handles are invalid.
func (h *Host) Rest() {
	h.mu.Lock()
	p := h.current
	h.current = nil
	h.mu.Unlock()
	if p != nil {
		p.stop()
		<-p.done
	}
}

// Pid is the ID of the current process, 0 if there is none.
func (h *Host) Pid() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.current == nil || !h.current.alive() {
		return 0
	}
	return h.current.runner.pid()
}

// process returns a process that has responded, and starts one if needed.
func (h *Host) process(ctx context.Context) (*process, error) {
	select {
	case <-h.running:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	h.mu.Lock()
	if h.closed {
		h.mu.Unlock()
		return nil, fmt.Errorf("driver %q: %w", h.cfg.Name, ErrClosed)
	}
	p := h.current
	if p == nil || p.needsRestart(time.Now()) {
		p = newProcess(h.cfg)
		h.current = p
		h.processes.Go(p.run)
	}
	h.mu.Unlock()
	select {
	case <-p.started:
		return p, p.startErr
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// Fingerprint calls the driver's Fingerprint.
func (h *Host) Fingerprint(ctx context.Context) (*driverpb.FingerprintResponse, error) {
	return call(ctx, h, &driverpb.FingerprintRequest{}, driverpb.DriverClient.Fingerprint)
}

// Prepare calls the driver's Prepare.
func (h *Host) Prepare(ctx context.Context, req *driverpb.PrepareRequest) (*driverpb.PrepareResponse, error) {
	return call(ctx, h, req, driverpb.DriverClient.Prepare)
}

// Release calls the driver's Release. A handle of a dead process is already released.
func (h *Host) Release(ctx context.Context, handle string) error {
	if h.Pid() == 0 {
		return nil
	}
	_, err := call(ctx, h, &driverpb.ReleaseRequest{Handle: handle}, driverpb.DriverClient.Release)
	if errors.Is(err, ErrCrashed) {
		return nil
	}
	return err
}

// Recover calls the driver's Recover. It must be called for every new process: from then on Execute fails
// in any other process.
func (h *Host) Recover(ctx context.Context, req *driverpb.RecoverRequest) (*driverpb.RecoverResponse, error) {
	p, err := h.process(ctx)
	if err != nil {
		return nil, err
	}
	resp, err := p.client.Recover(ctx, req)
	if err != nil {
		return nil, h.convertError(ctx, p, err)
	}
	h.mu.Lock()
	h.recovered = p
	h.mu.Unlock()
	return resp, nil
}

// checkRecovered rejects a process that was started after the one that recovered: it does not know the running
// executions.
func (h *Host) checkRecovered(p *process) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.recovered == nil || h.recovered == p {
		return nil
	}
	return fmt.Errorf("driver %q: %w: its process ended between recovering and executing", h.cfg.Name, ErrCrashed)
}

// convertError converts the error of a call that went to p.
func (h *Host) convertError(ctx context.Context, p *process, err error) error {
	if err == nil {
		return nil
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if converted, ok := fromStatus(err); ok && p.alive() {
		return converted
	}
	return p.crashError(err)
}
