package executor

import (
	"strings"
	"syscall"
	"time"

	"github.com/sheaf-run/agent/client/execution"
	"github.com/sheaf-run/agent/client/executor/loop"
	"github.com/sheaf-run/agent/client/executor/uplink"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// signalNotice is how long after ExpectSignal the signal may take to reach all processes, on a node that is overloaded.
	signalNotice = 3 * time.Second
	// terminationWindow is how far apart SIGTERM may reach a task and its client.
	terminationWindow = time.Second
	// minExitHold is the time that a client needs to act on a signal that has reached it together with its tasks.
	minExitHold = 10 * time.Millisecond
	// exitHoldDuty is the ratio of a task's duration to the delay of its exit, between these two. It bounds the added latency.
	exitHoldDuty = 50
)

// exitHandler reports the end of a task to the core, once all of its output is written.
type exitHandler struct {
	cfg  *Config
	loop *loop.Loop
	link *uplink.Link
	logs *taskLogs

	signalExpectedUntil time.Time
}

// handle handles the exit of a task. It ignores executions that are not running.
func (h *exitHandler) handle(ev *driverpb.Exited) {
	x := h.loop.Core.Find(ev.GetExecution())
	if x == nil || x.Phase != execution.Running || x.Exited {
		return
	}
	if delay := h.exitDelay(x, ev); delay > 0 {
		h.loop.Core.Hold(x, !terminated(ev))
		h.loop.After(delay, func() { h.release(x, ev) })
		return
	}
	if ev.GetLeftFiles() {
		ensureTask(x).leftovers = true
	}
	runState(x.Run).tracing.noteExit(x, ev)
	h.logs.end(x, func() {
		h.loop.Core.Exited(ev)
		describeFailure(x, ev)
	})
}

// lose reports that nobody knows how x has ended.
func (h *exitHandler) lose(x *execution.Execution, reason string) {
	h.logs.end(x, func() { h.loop.Core.Lost(x, reason, h.loop.Now) })
}

// describeFailure masks secrets in the message of a result, and adds the last lines of stderr if it is a failure.
func describeFailure(x *execution.Execution, ev *driverpb.Exited) {
	if x.Result == nil || x.Result.Text == nil {
		return
	}
	text := x.Result.Text
	text.Message = runState(x.Run).secrets.set.Mask(text.Message)
	t := findTask(x)
	if t != nil && t.log.store != nil && x.Result.Outcome != sheaf.OutcomeSucceeded {
		failure := runState(x.Run).task.Explain(text.Message, int(ev.GetExitCode()), string(t.log.store.Tail(true, execution.MaxStderr)))
		text.Stderr = execution.LastLines([]byte(runState(x.Run).traps().Join(failure.Stderr)))
		if x.Result.Failure == sheaf.FailExit {
			if text.Message = failure.Cause; failure.Hint != "" { // the last line of stderr follows
				text.Message += " (" + failure.Hint + ")"
			}
		}
		d := runState(x.Run)
		if ev.GetInNamespace() && x.Result.Failure == sheaf.FailExit && d.job.Retry.Attempts == 1 && !d.spec.GetShare() {
			text.Message += " (its large inputs were mounted; with retry { attempts = 2 }, a second attempt would get copies)"
		}
		if hitReadOnlyRoot(x, text.Stderr) {
			text.Message += readOnlyHint(&runState(x.Run).job.Task)
		}
		if dirs := runState(x.Run).closedDirs; len(dirs) > 0 && strings.Contains(strings.ToLower(text.Stderr), syscall.EACCES.Error()) {
			text.Message += "; this node hides its files, so tasks can neither list nor create files in " + strings.Join(dirs, ", ") +
				": use $TMPDIR or an existing subdirectory"
		}
		text.Message = execution.Clip(text.Message, execution.MaxMessage)
	}
}

// readOnlyHint names the output path first: with a writable root, a task that misspells it succeeds without files.
func readOnlyHint(t *sheaf.Task) string {
	hint := "; the image is read-only: check the output path, or else add -writable-root (writable_root = true)"
	if !t.IsShell() && len(t.WorkingFiles()) > 0 {
		hint += "; a job with image and shell may write beside its scripts"
	}
	return hint
}

// hitReadOnlyRoot reports whether a failed container with a read-only root has printed the message of EROFS.
func hitReadOnlyRoot(x *execution.Execution, stderr string) bool {
	task := &runState(x.Run).job.Task
	if !task.IsContainer() || task.HasWritableRoot() || x.Result.Failure != sheaf.FailExit {
		return false
	}
	printed := stderr + string(findTask(x).log.store.Tail(false, execution.MaxStderr))
	return strings.Contains(strings.ToLower(printed), syscall.EROFS.Error())
}

func terminated(ev *driverpb.Exited) bool { return ev.GetExitCode() == 128+int32(syscall.SIGTERM) }

// exitDelay returns how long a transient client waits before it handles an exit.
//
// Slurm and systemd signal all processes of a job, in any order. If the client is leaving a moment after a task has exited, the task was
// stopped and has not failed. A task with a checkpoint handles the signal and may exit with any code, so its exit is always delayed. Any
// other task may trap the signal too, so its exit is delayed briefly if signals are shared.
func (h *exitHandler) exitDelay(x *execution.Execution, ev *driverpb.Exited) time.Duration {
	if !h.cfg.Transient || x.Stop != execution.StopNone || x.Held {
		return 0
	}
	t := &runState(x.Run).job.Task
	hasCheckpoint := t.Checkpoint || t.Env[sheaf.CheckpointVariable] != ""
	switch {
	case terminated(ev), hasCheckpoint:
		return terminationWindow
	case !h.cfg.SharedSignal, x.Worker != nil: // a worker succeeds by its reply, not by exiting
		return 0
	}
	duration := time.Duration(ev.GetDurationMs()) * time.Millisecond
	return min(max(duration/exitHoldDuty, minExitHold), terminationWindow)
}

func (h *exitHandler) expectSignal() { h.signalExpectedUntil = h.loop.Now.Add(signalNotice) }

// release handles an exit that was delayed, unless a signal is still expected.
func (h *exitHandler) release(x *execution.Execution, ev *driverpb.Exited) {
	if x.Stop == execution.StopNone && h.loop.Now.Before(h.signalExpectedUntil) {
		h.loop.After(minExitHold, func() { h.release(x, ev) })
		return
	}
	if terminated(ev) && h.link.Leaving() {
		h.loop.Core.EvictExecution(x, h.loop.Now)
	}
	h.handle(ev)
}
