package plugin

import (
	"context"
	"errors"
	"io"
	"os"
	"os/exec"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/go-plugin/runner"

	"github.com/sheaf-run/agent/drivers/proctree"
)

// outputGrace is how long output of an exited process may still arrive. After it only orphans can hold its
// pipes.
const outputGrace = time.Second

// inheritedEnv lists the variables that a plugin inherits: paths of programs and temporary files, access to the
// network and a container runtime, and Go's own.
var inheritedEnv = []string{
	"PATH", "HOME", "TMPDIR", "SSL_CERT_FILE", "SSL_CERT_DIR",
	"HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY", "http_proxy", "https_proxy", "no_proxy", "CONTAINERD_ADDRESS", "CONTAINERD_SNAPSHOTTER",
	"GODEBUG", "GOGC", "GOMAXPROCS", "GOMEMLIMIT", "GOTRACEBACK", "GOCOVERDIR",
}

// procRunner runs the process for go-plugin. Unlike go-plugin's own runner, it gives the process no terminal
// and no inherited environment, terminates it with the thread that started it, kills it with its tree, and reports
// its exit immediately.
type procRunner struct {
	cfg    Config
	env    []string
	cmd    *exec.Cmd
	out    *os.File
	err    *drainReader
	id     atomic.Int64
	exited chan struct{} // closed when the process has exited or could not be started

	exitStatus string        // how it exited; read after exited
	drained    chan struct{} // closed when go-plugin has read stderr to its end
}

var _ runner.Runner = (*procRunner)(nil)

func newProcRunner(cfg Config) *procRunner {
	r := &procRunner{cfg: cfg, exited: make(chan struct{}), drained: make(chan struct{})}
	for _, name := range inheritedEnv {
		if v, ok := os.LookupEnv(name); ok {
			r.env = append(r.env, name+"="+v)
		}
	}
	r.env = append(r.env, cfg.Env...)
	return r
}

func (r *procRunner) Start(context.Context) error {
	outR, outW, err := os.Pipe()
	if err != nil {
		return r.failStart(err)
	}
	defer outW.Close()
	errR, errW, err := os.Pipe()
	if err != nil {
		outR.Close()
		return r.failStart(err)
	}
	defer errW.Close()
	r.out, r.err = outR, &drainReader{File: errR, drained: r.drained}
	r.cmd = &exec.Cmd{
		Path: r.cfg.Command[0], Args: r.cfg.Command, Env: r.env, Stdout: outW, Stderr: errW,
		// Its own session: no terminal, and a Ctrl-C for the agent does not reach it.
		SysProcAttr: &syscall.SysProcAttr{Setsid: true, Pdeathsig: syscall.SIGKILL},
	}
	wait, err := proctree.StartHelper(r.cmd)
	if err != nil {
		outR.Close()
		errR.Close()
		return r.failStart(err)
	}
	r.id.Store(int64(r.cmd.Process.Pid))
	go func() {
		_ = wait() // ProcessState has the result
		r.exitStatus = r.cmd.ProcessState.String()
		deadline := time.Now().Add(outputGrace)
		_ = outR.SetReadDeadline(deadline)
		_ = errR.SetReadDeadline(deadline)
		close(r.exited)
	}()
	return nil
}

func (r *procRunner) failStart(err error) error {
	r.exitStatus = "not started"
	close(r.exited)
	return err
}

// maxLateBytes is the capacity of a pipe in bytes.
const maxLateBytes = 64 << 10

// drainReader closes drained when it was read to its end. After the deadline it still returns the content of
// the pipe, since the reader may have been late.
type drainReader struct {
	*os.File
	drained   chan struct{}
	once      sync.Once
	lateBytes int // read past the deadline, in bytes
}

func (d *drainReader) Read(b []byte) (int, error) {
	n, err := d.File.Read(b)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		n, err = d.readRemaining(b)
	}
	if err != nil {
		d.once.Do(func() { close(d.drained) })
	}
	return n, err
}

// readRemaining reads without blocking. It does not wait for orphans that keep writing.
func (d *drainReader) readRemaining(b []byte) (n int, err error) {
	raw, err := d.SyscallConn()
	if err != nil {
		return 0, err
	}
	b = b[:min(len(b), maxLateBytes-d.lateBytes)]
	if err := raw.Control(func(fd uintptr) { n, _ = syscall.Read(int(fd), b) }); err != nil {
		return 0, err
	}
	if n <= 0 {
		return 0, io.EOF
	}
	d.lateBytes += n
	return n, nil
}

func (r *procRunner) Wait(context.Context) error {
	<-r.exited
	return nil
}

// Kill terminates the process and all its descendants. It may be called again.
func (r *procRunner) Kill(context.Context) error {
	if r.pid() == 0 {
		return nil
	}
	select {
	case <-r.exited:
		return nil
	default:
	}
	proctree.Kill(r.pid())
	<-r.exited
	return nil
}

func (r *procRunner) pid() int      { return int(r.id.Load()) }
func (r *procRunner) state() string { return r.exitStatus }

func (r *procRunner) Stdout() io.ReadCloser           { return r.out }
func (r *procRunner) Stderr() io.ReadCloser           { return r.err }
func (r *procRunner) Name() string                    { return r.cfg.Command[0] }
func (r *procRunner) ID() string                      { return strconv.Itoa(r.pid()) }
func (r *procRunner) Diagnose(context.Context) string { return "" }
func (r *procRunner) PluginToHost(network, addr string) (string, string, error) {
	return network, addr, nil
}
func (r *procRunner) HostToPlugin(network, addr string) (string, string, error) {
	return network, addr, nil
}
