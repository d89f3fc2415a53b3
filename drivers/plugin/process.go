package plugin

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	goplugin "github.com/hashicorp/go-plugin"
	"github.com/hashicorp/go-plugin/runner"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/sheaf-run/agent/drivers/driverpb"
)

const (
	// maxSocketDir bounds the path of a directory for sockets: a socket's path has at most 107 bytes, and
	// go-plugin uses about 40.
	maxSocketDir = 64
	// stopGrace is how long a process may take to exit on request: enough to kill its executions.
	stopGrace = 3 * time.Second
	// exitTimeout is how long a process may outlive its broken connection.
	exitTimeout = time.Second
)

// process is one process of a driver, from its start to its end.
type process struct {
	cfg    Config
	runner *procRunner
	client driverpb.DriverClient // set before started is closed without error

	started       chan struct{} // closed when it has responded or failed to start
	startErr      error         // read after started
	startedAt     time.Time     // when the start failed or succeeded; read after started
	done          chan struct{} // closed when the process is gone and its files are removed
	stopRequested atomic.Bool   // stop was called
	stopOnce      sync.Once
	plugin        *goplugin.Client
	socketDir     string // created by go-plugin, removed by its Kill
	stderr        tailBuffer
}

func newProcess(cfg Config) *process {
	return &process{cfg: cfg, runner: newProcRunner(cfg), started: make(chan struct{}), done: make(chan struct{})}
}

// run starts the process and returns when it is gone. Until then its goroutine keeps its thread: the kernel
// kills the child when the thread that forked it exits.
func (p *process) run() {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	defer close(p.done)
	cfg := p.clientConfig()
	p.plugin = goplugin.NewClient(cfg)
	err := p.start(cfg)
	p.startedAt = time.Now()
	if err != nil {
		_ = p.runner.Kill(context.Background())
		if p.runner.pid() != 0 {
			<-p.runner.drained // the error quotes stderr
		}
		// Not go-plugin's Kill: it would connect to a process that never responded, and leak that connection.
		_ = os.RemoveAll(p.socketDir)
		p.startErr = fmt.Errorf("driver %q: %w: %w%s", p.cfg.Name, ErrStart, err, p.stderr.quoted())
		close(p.started)
		return
	}
	close(p.started)
	<-p.runner.exited
	p.stopPlugin()
	if !p.stopRequested.Load() {
		p.cfg.Log.Warn("driver process ended unexpectedly", "driver", p.cfg.Name, "pid", p.runner.pid(), "state", p.runner.state())
	}
}

func (p *process) clientConfig() *goplugin.ClientConfig {
	cfg := &goplugin.ClientConfig{
		HandshakeConfig:  handshake,
		Plugins:          goplugin.PluginSet{pluginName: &grpcPlugin{}},
		AllowedProtocols: []goplugin.Protocol{goplugin.ProtocolGRPC},
		StartTimeout:     p.cfg.StartTimeout,
		Logger:           newHclog(p.cfg.Log.With("driver", p.cfg.Name)),
		Stderr:           &p.stderr,
		AutoMTLS:         p.cfg.MTLS,
		SkipHostEnv:      true,
		UnixSocketConfig: &goplugin.UnixSocketConfig{TempDir: socketParent(p.cfg.SocketDir)},
		GRPCDialOptions:  []grpc.DialOption{grpc.WithStaticStreamWindowSize(flowWindow), grpc.WithStaticConnWindowSize(flowWindow)},
	}
	if !p.cfg.MTLS {
		cfg.GRPCDialOptions = append(cfg.GRPCDialOptions, grpc.WithTransportCredentials(requirePeer(p.runner.pid)))
	}
	cfg.RunnerFunc = func(_ hclog.Logger, spec *exec.Cmd, socketDir string) (runner.Runner, error) {
		p.socketDir = socketDir
		p.runner.env = append(p.runner.env, spec.Env...)
		return p.runner, nil
	}
	return cfg
}

// socketParent returns the first directory whose path is short enough for sockets. TMPDIR is often a long path on a scratch file system.
func socketParent(preferred string) string {
	for _, dir := range []string{preferred, os.TempDir(), "/tmp", "/var/tmp", "/dev/shm"} {
		if dir != "" && len(dir) <= maxSocketDir && unix.Access(dir, unix.W_OK) == nil {
			return dir
		}
	}
	return "/tmp" // the start reports what is wrong with it
}

// start starts the process and waits until it has responded a call.
func (p *process) start(cfg *goplugin.ClientConfig) error {
	if err := p.verify(); err != nil {
		return err
	}
	addr, err := p.plugin.Start()
	if err != nil {
		return firstLineError(err)
	}
	// go-plugin's own connection waits without a limit for a process that completes the handshake and then
	// hangs, so probe it first.
	if err := p.probe(addr, cfg); err != nil {
		return fmt.Errorf("no response within %v: %w", p.cfg.probeTimeout, err)
	}
	protocol, err := p.plugin.Client()
	if err != nil {
		return err
	}
	raw, err := protocol.Dispense(pluginName)
	if err != nil {
		return err
	}
	p.client = raw.(driverpb.DriverClient)
	return nil
}

func (p *process) verify() error {
	if len(p.cfg.Command) == 0 {
		return errors.New("no command")
	}
	if p.cfg.Checksum == nil {
		return nil
	}
	secure := &goplugin.SecureConfig{Checksum: p.cfg.Checksum, Hash: sha256.New()}
	ok, err := secure.Check(p.cfg.Command[0])
	if err != nil {
		return fmt.Errorf("check sum of %s: %w", p.cfg.Command[0], err)
	}
	if !ok {
		return fmt.Errorf("%s does not have the sha256 that the configuration lists for it", p.cfg.Command[0])
	}
	return nil
}

func (p *process) probe(addr net.Addr, cfg *goplugin.ClientConfig) error {
	creds := requirePeer(p.runner.pid)
	if cfg.TLSConfig != nil {
		creds = credentials.NewTLS(cfg.TLSConfig)
	}
	conn, err := grpc.NewClient("passthrough:driver", grpc.WithTransportCredentials(creds),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
			return (&net.Dialer{}).DialContext(ctx, addr.Network(), addr.String())
		}))
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	ctx, cancel := context.WithTimeout(context.Background(), p.cfg.probeTimeout)
	defer cancel()
	_, err = healthpb.NewHealthClient(conn).Check(ctx, &healthpb.HealthCheckRequest{Service: goplugin.GRPCServiceName})
	return err
}

func (p *process) alive() bool {
	select {
	case <-p.runner.exited:
		return false
	default:
		return true
	}
}

// needsRestart reports whether a call at the given time needs another process.
func (p *process) needsRestart(now time.Time) bool {
	select {
	case <-p.started:
	default:
		return false
	}
	if p.startErr != nil {
		return now.Sub(p.startedAt) >= RestartPause
	}
	return !p.alive()
}

// stop requests the process to exit, and kills it with its tree if it does not. It returns immediately.
func (p *process) stop() {
	p.stopRequested.Store(true)
	go func() {
		<-p.started
		if p.startErr == nil {
			p.stopPlugin()
		}
	}()
}

// stopPlugin has go-plugin terminate the process. go-plugin first requests a shutdown and waits for the response without a timeout, so an
// unresponsive process is killed meanwhile.
func (p *process) stopPlugin() {
	p.stopOnce.Do(func() {
		t := time.AfterFunc(stopGrace, func() { _ = p.runner.Kill(context.Background()) })
		defer t.Stop()
		p.plugin.Kill()
	})
}

// crashError returns the error of a call whose connection broke with err. It terminates a process that still runs behind
// a broken connection.
func (p *process) crashError(err error) error {
	select {
	case <-p.runner.exited:
	case <-time.After(exitTimeout):
		_ = p.runner.Kill(context.Background())
		<-p.runner.exited
	}
	if p.stopRequested.Load() {
		return fmt.Errorf("driver %q: %w", p.cfg.Name, ErrClosed)
	}
	<-p.done // stderr is complete
	return fmt.Errorf("driver %q: %w: %s (%w)%s", p.cfg.Name, ErrCrashed, p.runner.state(), err, p.stderr.quoted())
}
