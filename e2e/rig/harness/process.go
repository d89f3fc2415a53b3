package harness

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

const (
	// readyInterval is how often WaitReady reads the log. Benchmarks time an agent's start with it.
	readyInterval = 2 * time.Millisecond
	// stackDumpTimeout is how long a Go program may take to print its stacks after SIGQUIT.
	stackDumpTimeout = 10 * time.Second
	// tailLines is how much of a log is shown with a failure.
	tailLines = 40
)

// Process is a child process that logs to a file.
type Process struct {
	cmd     *exec.Cmd
	logFile string
	offset  int64 // where this process's output begins in logFile
	exited  chan struct{}
}

// StartProcess starts cmd and appends its output to logFile, unless cmd already has a destination for it.
func StartProcess(cmd *exec.Cmd, logFile string) (*Process, error) {
	log, err := os.OpenFile(logFile, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o644)
	if err != nil {
		return nil, err
	}
	defer log.Close()
	fmt.Fprintf(log, "--- %s: %s\n", time.Now().Format(time.RFC3339Nano), cmd)
	p := &Process{cmd: cmd, logFile: logFile, exited: make(chan struct{})}
	if p.offset, err = log.Seek(0, io.SeekEnd); err != nil {
		return nil, err
	}
	if cmd.Stderr == nil {
		cmd.Stdout, cmd.Stderr = log, log
	}
	if err := cmd.Start(); err != nil {
		return nil, fmt.Errorf("start %s: %w", cmd.Path, err)
	}
	go func() {
		_ = cmd.Wait()
		close(p.exited)
	}()
	return p, nil
}

// StartDaemon starts a helper service, such as an S3 gateway, and kills it when the test ends.
func StartDaemon(t testing.TB, cmd *exec.Cmd) *Process {
	t.Helper()
	p, err := StartProcess(cmd, filepath.Join(TempDir(t), "log"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		p.Kill()
		if t.Failed() {
			t.Logf("log of %s:\n%s", cmd, p.Tail())
		}
	})
	return p
}

// WaitReady waits until the process, an agent, logs that it is ready, and returns the URL of its API.
func (p *Process) WaitReady(ctx context.Context) (address string, err error) {
	log, err := os.Open(p.logFile)
	if err != nil {
		return "", err
	}
	defer log.Close()
	if _, err := log.Seek(p.offset, io.SeekStart); err != nil {
		return "", err
	}
	reader, line := bufio.NewReader(log), ""
	err = Poll(ctx, readyInterval, func() (ready bool, err error) {
		running := p.Running()
		for !ready {
			more, err := reader.ReadString('\n')
			if line += more; err != nil {
				break
			}
			address, ready = strings.CutPrefix(strings.TrimSpace(line), "ready at ")
			line = ""
		}
		if !ready && !running {
			err = errors.New(p.State().String())
		}
		return ready, err
	})
	if err != nil {
		return "", fmt.Errorf("the agent is not ready: %w\n%s", err, p.Tail())
	}
	return address, nil
}

// PID returns the process ID.
func (p *Process) PID() int { return p.cmd.Process.Pid }

// Exited returns a channel that is closed once the process has exited.
func (p *Process) Exited() <-chan struct{} { return p.exited }

// Running reports whether the process exists, even if it is frozen.
func (p *Process) Running() bool {
	select {
	case <-p.exited:
		return false
	default:
		return true
	}
}

// State waits until the process exits, and returns its exit status and resource usage.
func (p *Process) State() *os.ProcessState {
	<-p.exited
	return p.cmd.ProcessState
}

// Kill sends SIGKILL to the process, but not to its children, and waits until it exits.
func (p *Process) Kill() {
	_ = p.cmd.Process.Kill() // it may have exited already
	<-p.exited
}

// Stop sends SIGTERM and waits until the process exits. After Timeout it has the process log its stacks, kills it, and
// returns an error.
func (p *Process) Stop() error {
	if p.signal(syscall.SIGTERM, Timeout) {
		return nil
	}
	before := len(p.Log())
	p.signal(syscall.SIGQUIT, stackDumpTimeout)
	p.Kill()
	return fmt.Errorf("still running %s after SIGTERM:\n%s", Timeout, p.Log()[before:])
}

// signal sends a signal, and reports whether the process exits within the timeout.
func (p *Process) signal(sig os.Signal, timeout time.Duration) bool {
	_ = p.cmd.Process.Signal(sig) // it may have exited already
	select {
	case <-p.exited:
		return true
	case <-time.After(timeout):
		return false
	}
}

// Log returns all that the process has logged.
func (p *Process) Log() string { return p.readLog(p.offset) }

// Tail returns the end of the log file without debug lines. It may include earlier processes with the same file.
func (p *Process) Tail() string {
	lines := slices.DeleteFunc(slices.Collect(strings.Lines(p.readLog(0))), func(line string) bool {
		return strings.Contains(line, "level=DEBUG")
	})
	return strings.Join(lines[max(0, len(lines)-tailLines):], "")
}

func (p *Process) readLog(offset int64) string {
	b, err := os.ReadFile(p.logFile)
	if err != nil {
		return err.Error()
	}
	return string(b[offset:])
}
