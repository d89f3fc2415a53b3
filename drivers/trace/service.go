package trace

import (
	"errors"
	"fmt"
	"net/rpc"
	"os"
	"os/signal"
	"path/filepath"
	"runtime"
	"slices"
	"sync"
	"syscall"

	"github.com/sheaf-run/agent/internal/fsuser"
)

const (
	serviceName = "Tracer"
	// maxRuns bounds the runs whose state is kept. A run that returns later only sends its sets again.
	maxRuns = 16
)

// Main is the main function of the tracer process. It serves the driver on stdin, and returns the exit code. Its tasks die with it.
func Main() int {
	signal.Ignore(syscall.SIGCHLD) // otherwise each stop of a tracee runs a handler. wait4 needs no signal
	s := &service{watchers: map[int]*watcher{}}
	server := rpc.NewServer()
	if server.RegisterName(serviceName, s) != nil {
		return 1
	}
	server.ServeConn(os.Stdin)
	return 0
}

// BeginRequest is a message to the tracer process. Package rpc needs exported types.
type BeginRequest struct {
	Thread int
	Settings
}

// FinishRequest ends what a [BeginRequest] began.
type FinishRequest struct {
	Thread int
	Ending
}

// ListenRequest names the listener of a thread's filter, among the descriptors of the driver.
type ListenRequest struct{ Thread, Process, FD int }

// service has the methods that the driver calls.
type service struct {
	mu       sync.Mutex
	watchers map[int]*watcher // by the driver's thread
	runs     []*run           // the most recently used is last
}

// Attach starts a watcher for a thread of the driver.
func (s *service) Attach(thread int, _ *bool) error {
	attached := make(chan error)
	go func() {
		runtime.LockOSThread() // only the thread that has attached may control its tracees
		w, err := seize(thread)
		if err != nil {
			attached <- fmt.Errorf("the system forbids ptrace: %w", err)
			return
		}
		s.mu.Lock()
		s.watchers[thread] = w
		s.mu.Unlock()
		attached <- nil
		w.watch()
		s.mu.Lock()
		if s.watchers[thread] == w {
			delete(s.watchers, thread)
		}
		s.mu.Unlock()
		w.listener.Load().stop()
	}()
	return <-attached
}

// Listen takes over a listener. For thread 0 it only tries that.
func (s *service) Listen(req ListenRequest, _ *bool) error {
	fd, err := takeListener(req.Process, req.FD)
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	w := s.watchers[req.Thread]
	if w == nil {
		return syscall.Close(fd)
	}
	w.listener.Store(w.startListener(fd))
	return nil
}

// Begin implements [Thread.Begin].
func (s *service) Begin(req BeginRequest, _ *bool) error {
	w, err := s.watcher(req.Thread)
	if err != nil {
		return err
	}
	c, err := newContext(s.run(req.Run), req.Settings)
	if err != nil {
		return err
	}
	c.openFiles = w.openFiles
	task := newRecorder(c)
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.task != nil {
		w.task.close()
	}
	w.task, w.user = task, req.User
	for _, file := range req.Opens {
		task.open(name{absolute(task.scope.Dir, file.Path), !filepath.IsAbs(file.Path)}, file.Flags)
	}
	return nil
}

// Finish implements [Thread.Finish].
func (s *service) Finish(req FinishRequest, result *Result) error {
	w, err := s.watcher(req.Thread)
	if err != nil {
		return err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.task == nil {
		return nil
	}
	return fsuser.Do(w.user, func() error {
		*result = w.task.finish(req.Ending)
		return nil
	})
}

func (s *service) watcher(thread int) (*watcher, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if w := s.watchers[thread]; w != nil {
		return w, nil
	}
	return nil, errors.New("the thread is not traced")
}

func (s *service) run(id string) *run {
	s.mu.Lock()
	defer s.mu.Unlock()
	i := slices.IndexFunc(s.runs, func(r *run) bool { return r.id == id })
	if i < 0 {
		s.runs = append(s.runs[max(len(s.runs)+1-maxRuns, 0):], newRun(id))
		return s.runs[len(s.runs)-1]
	}
	r := s.runs[i]
	s.runs = append(slices.Delete(s.runs, i, i+1), r)
	return r
}
