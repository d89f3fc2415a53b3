package kube

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/sheaf-run/agent/launch"
)

const (
	// maxSocketDir leaves room for a socket's name within the 104 bytes that every system allows.
	maxSocketDir = 70
	// renewInterval is how often the kubeconfig is read again while the cluster rejects its credential.
	renewInterval = 10 * time.Second
)

// proxy sends requests through one `kubectl proxy`. kubectl knows how to log in to every cloud, and this way it does so once. Whoever
// reaches the proxy acts as the user, so it listens on a Unix socket in a private directory.
type proxy struct {
	options []string // of kubectl
	say     func(string)

	mu      sync.Mutex
	current *proxyProcess
	started time.Time // of the last process
}

type proxyProcess struct {
	*launch.Daemon
	transport *http.Transport
	dir       string
	endGuard  func(isNeeded bool) error
}

// start returns the running process. It replaces one that has exited.
func (p *proxy) start(ctx context.Context) (*proxyProcess, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.current != nil && !p.current.HasExited() {
		return p.current, nil
	}
	p.current.stop()
	var err error
	p.current, err = p.startProcess(ctx)
	return p.current, err
}

func (p *proxy) startProcess(ctx context.Context) (*proxyProcess, error) {
	p.started = time.Now()
	parent := os.TempDir()
	if len(parent) > maxSocketDir {
		parent = "/tmp"
	}
	dir, err := os.MkdirTemp(parent, "sheaf-kubectl-")
	if err != nil {
		return nil, fmt.Errorf("start kubectl: %w", err)
	}
	socket := filepath.Join(dir, "api")
	args := []string{"proxy", "--unix-socket=" + socket, "--reject-paths=^$", "--append-server-path"}
	cmd := exec.Command("kubectl", slices.Concat(p.options, args)...)
	// kubectl would need 45 s to notice a connection that a load balancer has dropped, and pods wait no longer for their server.
	cmd.Env = []string{"HTTP2_READ_IDLE_TIMEOUT_SECONDS=5", "HTTP2_PING_TIMEOUT_SECONDS=10"}
	process := &proxyProcess{dir: dir, transport: &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", socket)
	}}}
	if process.Daemon, err = launch.StartDaemon(ctx, cmd, p.say); err == nil {
		process.endGuard, err = launch.StartOptionalWatchdog(`kill -- "-$1"; rm -rf "$2"`, strconv.Itoa(process.PID()), dir)
	}
	if err != nil {
		process.stop()
		return nil, fmt.Errorf("start kubectl: %w", err)
	}
	return process, nil
}

func (p *proxyProcess) stop() {
	if p == nil {
		return
	}
	if p.endGuard != nil {
		_ = p.endGuard(false) // it does nothing
	}
	if p.Daemon != nil {
		p.Stop()
	}
	p.transport.CloseIdleConnections()
	_ = os.RemoveAll(p.dir) // it has only the socket
}

// RoundTrip implements [http.RoundTripper].
func (p *proxy) RoundTrip(req *http.Request) (*http.Response, error) {
	process, err := p.start(req.Context())
	if err != nil {
		return nil, err
	}
	resp, err := process.send(req)
	if err == nil && resp.StatusCode == http.StatusUnauthorized {
		if renewed := p.renew(req); renewed != nil {
			_ = resp.Body.Close() // only read
			return renewed, nil
		}
	}
	return resp, err
}

// renew repeats a request with a new process, which reads the kubeconfig again: the user may have logged in anew. It returns nil if that
// does not help. The old process then stays, because its pipe to the relay still works.
func (p *proxy) renew(req *http.Request) *http.Response {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.current == nil || time.Since(p.started) < renewInterval {
		return nil
	}
	req = req.Clone(req.Context())
	if req.GetBody != nil {
		req.Body, _ = req.GetBody() // it is in memory
	}
	process, err := p.startProcess(req.Context())
	if err != nil {
		return nil
	}
	resp, err := process.send(req)
	if err != nil || resp.StatusCode == http.StatusUnauthorized {
		if resp != nil {
			_ = resp.Body.Close() // only read
		}
		process.stop()
		return nil
	}
	p.current.stop()
	p.current = process
	return resp
}

func (p *proxyProcess) send(req *http.Request) (resp *http.Response, err error) {
	err = p.Attend(req.Context(), func() error {
		resp, err = p.transport.RoundTrip(req) //nolint:bodyclose // the caller does
		return err
	})
	return resp, err
}

func (p *proxy) close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.current.stop()
	p.current = nil
}
