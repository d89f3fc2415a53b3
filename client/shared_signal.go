package client

import (
	"io"
	"log/slog"
	"os"
	"os/exec"
	"os/signal"
	"syscall"
)

// signalWatch detects a SIGTERM for all processes of a job or unit. A task may trap it and exit with 0, so its exit code proves nothing.
type signalWatch struct {
	// continued gets the SIGCONT that Slurm sends to all processes before it sends SIGTERM to any.
	continued chan os.Signal
	// canaryExited is closed when an idle child process has exited, which only a signal for all processes causes.
	canaryExited chan struct{}
	canaryStdin  io.Closer
}

// mayShareSignal reports whether a SIGTERM for the client may reach its tasks too. t may be nil.
func (t *Transient) mayShareSignal() bool { return t != nil && (t.SharedSignal || t.Supervised) }

func (t *Transient) watchSignals(log *slog.Logger) *signalWatch {
	w := &signalWatch{continued: make(chan os.Signal, 1)}
	if t.SharedSignal {
		signal.Notify(w.continued, syscall.SIGCONT)
	} else if t.Supervised {
		if err := w.startCanary(); err != nil {
			log.Warn("cannot detect a SIGTERM for the whole unit: set KillMode=mixed, or a task that traps it may count as a success",
				"error", err)
		}
	}
	return w
}

func (w *signalWatch) startCanary() (err error) {
	cmd := exec.Command("cat")
	cmd.Dir = "/"
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // like a task, it gets no signal from the terminal
	if w.canaryStdin, err = cmd.StdinPipe(); err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	exited := make(chan struct{})
	w.canaryExited = exited
	go func() {
		_ = cmd.Wait() // any end counts
		close(exited)
	}()
	return nil
}

func (w *signalWatch) close() {
	signal.Stop(w.continued)
	if w.canaryStdin != nil {
		_ = w.canaryStdin.Close() // Wait may have closed it
	}
}
