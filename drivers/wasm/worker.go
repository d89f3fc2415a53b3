package wasm

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"runtime"
	"syscall"

	"golang.org/x/sys/unix"
)

// The descriptors of a new worker. Standard output and error are a pipe too: a dying Go runtime writes its
// reason there, and the driver reports it.
const (
	commandFD = 3 + iota
	eventFD
	driverFD // see tieToDriver
	claimsFD
)

// readBuffer is the capacity of a pipe, and so the most that one read returns.
const readBuffer = 64 << 10

// WorkerMain is the main function of a worker process. It runs the executions that the driver sends through
// its pipes, one at a time, until the pipe closes. It returns the exit code. It ignores the arguments, which
// only mark the process.
func WorkerMain(_ ...string) int {
	signal.Ignore(syscall.SIGTERM) // like its driver: a signal for a whole Slurm job is no failure of the task
	if err := runWorker(); err != nil {
		fmt.Fprintln(os.Stderr, "wasm worker:", err)
		return 1
	}
	return 0
}

// runWorker uses one thread for everything: it reads commands between executions, and writes events where they
// occur. That saves two thread switches for each execution, and a kill loses no buffered data.
func runWorker() error {
	if err := tieToDriver(driverFD); err != nil {
		return err
	}
	claims, err := openClaimTable(claimsFD)
	if err != nil {
		return err
	}
	commands := newFrameReader(blockingFD(commandFD), readBuffer)
	var s setupMessage
	k, body, err := commands.next()
	if err != nil {
		return ignoreEOF(err)
	}
	if k != kindSetup {
		return fmt.Errorf("first frame is of kind %d", k)
	}
	if s, err = decodeSetup(body); err != nil {
		return err
	}
	limit := newDataLimit() // reads /proc, which restrict makes inaccessible
	if err := restrict(s); err != nil {
		return err
	}
	h, err := newHost(context.Background(), &eventWriter{w: blockingFD(eventFD)}, s, limit)
	if err != nil {
		return err
	}
	h.claims, h.memory.sharedSize = claims, claims.guestSize()
	runtime.LockOSThread() // the driver measures this thread
	r := readyMessage{thread: uint64(unix.Gettid())}
	if err := h.out.frame(kindReady, r.append); err != nil {
		return err
	}
	for {
		k, body, err := commands.next()
		if err != nil {
			return ignoreEOF(err)
		}
		if err := h.handleFrame(k, body); err != nil {
			return err
		}
	}
}

func (h *host) handleFrame(k frameKind, body []byte) error {
	switch k {
	case kindLoad:
		m, err := decodeModule(body)
		if err != nil {
			return err
		}
		l := h.load(m)
		return h.out.frame(kindLoaded, l.append)
	case kindRun:
		r, err := decodeRun(body, &h.previous)
		if err != nil {
			return err
		}
		if r.number != 0 && !h.claims.take(r.number) {
			return nil // the driver gave it to another worker
		}
		e := h.run(&r)
		h.previous = r
		return h.out.frame(kindExit, e.append)
	}
	return fmt.Errorf("frame of unknown kind %d", k)
}

func ignoreEOF(err error) error {
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

// blockingFD reads and writes with blocking system calls: a worker has nothing else to do meanwhile, and Go's
// poller would cost another call each time.
type blockingFD int

func (d blockingFD) Read(b []byte) (int, error) {
	for {
		n, err := unix.Read(int(d), b)
		switch {
		case err == unix.EINTR:
		case err != nil:
			return 0, fmt.Errorf("read commands: %w", err)
		case n == 0:
			return 0, io.EOF
		default:
			return n, nil
		}
	}
}

func (d blockingFD) Write(b []byte) (int, error) {
	written := 0
	for written < len(b) {
		n, err := unix.Write(int(d), b[written:])
		if err == unix.EINTR {
			continue
		}
		if err != nil {
			return written, fmt.Errorf("write events: %w", err)
		}
		written += n
	}
	return written, nil
}

// eventWriter sends frames, each in one write if the pipe has room.
type eventWriter struct {
	w   io.Writer
	buf []byte
}

func (e *eventWriter) frame(k frameKind, body func([]byte) []byte) error {
	e.buf = appendFrame(e.buf[:0], k, body)
	_, err := e.w.Write(e.buf)
	return err
}

// logWriter is a guest's standard output or error. A write blocks while the pipe is full, so the reader slows
// down a guest that prints endlessly.
type logWriter struct {
	out    *eventWriter
	stream byte
}

func (l *logWriter) Write(b []byte) (int, error) {
	for rest := b; len(rest) > 0; {
		chunk := rest[:min(len(rest), maxLogChunk)]
		rest = rest[len(chunk):]
		err := l.out.frame(kindLog, func(buf []byte) []byte {
			return append(append(buf, l.stream), chunk...)
		})
		if err != nil {
			// The driver is gone, so there is no other place for the error.
			fmt.Fprintln(os.Stderr, "wasm worker:", err)
			os.Exit(1)
		}
	}
	return len(b), nil
}
