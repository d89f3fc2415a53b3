package wasm

import (
	"io"
	"os"
	"strings"
	"syscall"

	"github.com/sheaf-run/agent/drivers"
)

// workerExit describes how a worker process exited.
type workerExit struct {
	message  string
	signal   string
	outOfMem bool
}

func (c *workerProcess) exitInfo() workerExit {
	output := c.output.String()
	state := c.cmd.ProcessState
	d := workerExit{message: "worker ended unexpectedly"}
	if status, ok := state.Sys().(syscall.WaitStatus); ok && status.Signaled() {
		d.signal = drivers.SignalName(status.Signal())
		d.outOfMem = status.Signal() == syscall.SIGKILL && oomKills() > c.oomKillsAtStart
	}
	if strings.Contains(output, "out of memory") || strings.Contains(output, "cannot allocate memory") {
		d.outOfMem = true
	}
	switch {
	case d.outOfMem:
		d.message = "worker ran out of memory"
	case output != "":
		d.message += ": " + firstLines(output, 2)
	default:
		d.message += ": " + state.String()
	}
	return d
}

// maxOutputBytes is how much of a worker's own output is kept: its beginning, where a crashing Go program reports
// the reason.
const maxOutputBytes = 2 << 10

// outputBuffer collects a worker's own output. The output of guests uses another channel.
type outputBuffer struct {
	done chan struct{}
	buf  []byte
}

func captureOutput(r *os.File) *outputBuffer {
	t := &outputBuffer{done: make(chan struct{})}
	go func() {
		defer close(t.done)
		defer r.Close()
		t.buf, _ = io.ReadAll(io.LimitReader(r, maxOutputBytes))
		_, _ = io.Copy(io.Discard, r)
	}()
	return t
}

// wait waits until the output is closed, which happens when the process exits.
func (t *outputBuffer) wait() { <-t.done }

func (t *outputBuffer) String() string {
	t.wait()
	return strings.TrimSpace(string(t.buf))
}
