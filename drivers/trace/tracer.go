// Package trace observes which files the tasks of the exec driver use, with a seccomp filter and ptrace. DESIGN.md explains how.
package trace

import (
	"bytes"
	"errors"
	"fmt"
	"net/rpc"
	"os"
	"os/exec"
	"runtime"
	"sync"
	"sync/atomic"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/drivers/proctree"
)

// ProcessName is the name under which the agent's binary runs [Main], as in "agent plugin exec-tracer".
const ProcessName = "exec-tracer"

// Kind says which files of a task count.
type Kind uint8

// The kinds.
const (
	InPlace  Kind = iota
	OnCopies      // Private has copies of the user's files, and is within Own
	Job           // those outside Private, by their absolute paths
)

// Settings describe the next task of a thread.
type Settings struct {
	Run    string // tasks with the same value share sets, and do not see each other's new files in listings
	Dir    string // the working directory
	Home   string
	Temp   string // $TMPDIR
	OldDir string // $OLDPWD, which every bash probes when it starts
	User   uint32 // the task's user and group; 0 is the driver's
	Path   string // for a Job, the PATH that a later comparison searches; otherwise the task's
	Kind   Kind
	// System has the system files count that the task reads. Connections has its trace note a TCP connection.
	System, Connections bool
	// ByTime has no input read.
	ByTime bool
	// HasLoader says that the first program is not the task's, and only prepares the process for the second.
	HasLoader bool
	// Private is the directory that Sheaf has made for the task, or "". HostPrivate is its path outside the task's mounts.
	Private, HostPrivate string
	Roots, Own           []string // see deps.Scope
	// Masked has the paths where the task's mounts show other files than the tracer's, except at Mounted. The tracer reads none there.
	Masked, Mounted []string
	// Opens has the files that the thread is about to open for the task. Its own calls are not recorded. They count for one task only.
	Opens []Open
}

// Open is a call of open.
type Open struct {
	Path  string
	Flags uint64
}

// Ending describes the end of a task, or of a request to a worker.
type Ending struct {
	Succeeded bool
	// Items has the arguments of a task, or the values of a request. Some are the paths of its items.
	Items []string
	// Continues says that the worker gets another request.
	Continues bool
}

// Result is what the tracer has observed.
type Result struct {
	Trace []byte // an encoded deps.Trace
	// AbortCause, unless it is "", says why the tracer has killed the task.
	AbortCause string
	// Changed is a file that keeps an aborted task from starting again: its item, or one that it has changed without truncating it.
	Changed string
}

// Tracer starts the tracer process when it is first needed. Its methods may be called concurrently.
type Tracer struct {
	Binary string // the agent's, which calls [Main]
	// OnlyStops has all calls come as ptrace stops, as on a system that gives no listener.
	OnlyStops bool

	mu      sync.Mutex
	process *process // nil before the first use
}

// process is a running tracer.
type process struct {
	*rpc.Client
	exited  chan struct{}
	listens atomic.Bool // filters can have a listener
}

// Thread is a thread of this process whose descendants are traced.
type Thread struct {
	process *process
	tid     int
	err     error // why its filter has lost its listener, so that its calls fail
}

// Attach has all processes traced that the calling thread starts from now on. That cannot be undone, so the goroutine must keep the
// thread locked until it exits, even after an error. The error says why tracing is unavailable.
func (t *Tracer) Attach() (*Thread, error) {
	p, err := t.start()
	if err != nil {
		return nil, err
	}
	thread := &Thread{process: p, tid: unix.Gettid()}
	if err := thread.call("Attach", thread.tid, new(bool)); err != nil {
		return nil, err
	}
	if p.listens.Load() {
		if listener, err := installFilter(buildFilter(true), true); err == nil {
			if err := thread.pass(listener); err != nil {
				p.listens.Store(false)
				thread.err = fmt.Errorf("the tracer cannot take the listener: %w", err)
			}
			return thread, nil
		}
	}
	if _, err := installFilter(buildFilter(false), false); err != nil {
		return nil, fmt.Errorf("the system does not allow a seccomp filter: %w", err)
	}
	return thread, nil
}

// pass moves a listener to the tracer. Calls wait for ever while anybody has one that nobody reads, so it makes no trapped call itself.
func (t *Thread) pass(listener int) error {
	return errors.Join(t.call("Listen", ListenRequest{t.tid, os.Getpid(), listener}, new(bool)), unix.Close(listener))
}

// tryListener finds out whether filters can have a listener. The kernel may be too old, and a sandbox may have the only one, or forbid
// passing it. A filter cannot be removed, so the calling goroutine must exit, and its thread with it.
func (p *process) tryListener() {
	runtime.LockOSThread()
	if unix.Gettid() == os.Getpid() { // that thread would stay
		defer runtime.UnlockOSThread()
		var other sync.WaitGroup
		other.Go(p.tryListener)
		other.Wait()
		return
	}
	listener, err := installFilter([]unix.SockFilter{allow}, true)
	p.listens.Store(err == nil && (&Thread{process: p}).pass(listener) == nil)
}

func (t *Tracer) start() (*process, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.process != nil && !t.process.hasExited() {
		return t.process, nil
	}
	switch status, _ := os.ReadFile("/proc/self/status"); {
	case nativeArch == 0, t.Binary == "":
		return nil, errors.New("this agent cannot trace")
	case !bytes.Contains(status, []byte("\nTracerPid:\t0\n")):
		return nil, errors.New("the agent is itself being traced")
	}
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return nil, fmt.Errorf("start the tracer: %w", err)
	}
	ours, theirs := os.NewFile(uintptr(fds[0]), "tracer"), os.NewFile(uintptr(fds[1]), "driver")
	defer theirs.Close()
	// In a session of its own, it gets no signals from the terminal. Stopped by Ctrl-Z, it would keep its tracees from stopping.
	cmd := &exec.Cmd{Path: t.Binary, Args: []string{t.Binary, "plugin", ProcessName}, Env: []string{}, Dir: "/", Stdin: theirs,
		SysProcAttr: &syscall.SysProcAttr{Setsid: true}}
	// The calling thread may be in the cgroup or the mount namespace of a task, which the tracer must not inherit.
	var wait func() error
	var started sync.WaitGroup
	started.Go(func() { wait, err = proctree.StartHelper(cmd) })
	started.Wait()
	if err != nil {
		return nil, errors.Join(fmt.Errorf("start the tracer: %w", err), ours.Close())
	}
	_ = unix.Prctl(unix.PR_SET_PTRACER, uintptr(cmd.Process.Pid), 0, 0, 0) // fails without Yama
	p := &process{Client: rpc.NewClient(ours), exited: make(chan struct{})}
	go func() {
		_ = errors.Join(wait(), p.Close()) // it may have been killed
		close(p.exited)
	}()
	if canRestartCalls && !t.OnlyStops {
		started.Go(p.tryListener)
		started.Wait()
	}
	t.process = p
	return p, nil
}

func (p *process) hasExited() bool {
	select {
	case <-p.exited:
		return true
	default:
		return false
	}
}

// stop closes the connection, which ends the process.
func (p *process) stop() {
	_ = p.Close() // it may have exited
	<-p.exited
}

// Close ends the tracer process. Call it when the attached threads are no longer used.
func (t *Tracer) Close() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.process != nil {
		t.process.stop()
	}
}

// IsOrphaned reports whether a thread has lost its tracer, so that it cannot start any program. t may be nil.
func (t *Thread) IsOrphaned() bool { return t != nil && (t.err != nil || t.process.hasExited()) }

// Begin describes the tasks that the thread starts from now on, one at a time.
func (t *Thread) Begin(s Settings) error { return t.call("Begin", BeginRequest{t.tid, s}, new(bool)) }

// Finish returns the trace of the task whose processes have exited, or of the request that a worker has replied to. An error means that
// the tracer has died, so that the task was killed, and system calls of the thread fail.
func (t *Thread) Finish(e Ending) (r Result, err error) {
	err = t.call("Finish", FinishRequest{t.tid, e}, &r)
	return r, err
}

func (t *Thread) call(method string, request, reply any) error {
	if t.err != nil {
		return t.err
	}
	err := t.process.Call(serviceName+"."+method, request, reply)
	if _, replied := errors.AsType[rpc.ServerError](err); err == nil || replied {
		return err
	}
	t.process.stop()
	return fmt.Errorf("the tracer has exited: %w", err)
}
