package worker

import (
	"context"
	"syscall"
	"time"

	"github.com/sheaf-run/agent/client/execution"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/sheaf"
)

// Activity returns the node's present activity.
func (w *Worker) Activity(ctx context.Context) (a execution.Activity, err error) {
	reply := make(chan execution.Activity, 1)
	if err := w.call(ctx, func() { reply <- w.core.Activity() }); err != nil {
		return a, err
	}
	return <-reply, nil
}

// Evict stops the running tasks in order, so that they continue on other nodes.
func (w *Worker) Evict() { w.post(func() { w.core.Evict(w.now) }) }

// ExpectSignal delays the exits of tasks for a while, because SIGTERM may be on its way to them and to the client.
func (w *Worker) ExpectSignal() { w.post(func() { w.signalExpectedUntil = w.now.Add(signalNotice) }) }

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

// holdTerminated delays the exit of a task that SIGTERM has killed on a transient client, and reports whether it does. Slurm and systemd
// signal all processes of a job, in any order. If the client is leaving a moment later, the task was stopped and has not failed. A task
// with a checkpoint handles the signal and may exit with any code, so its exit is always delayed. Any other task may trap it too, so
// with a shared signal its exit is delayed briefly.
func (w *Worker) holdTerminated(x *execution.Execution, ev *driverpb.Exited) bool {
	if !w.cfg.Transient || x.Stop != execution.StopNone || x.Held {
		return false
	}
	task, killed := &runState(x.Run).job.Task, ev.GetExitCode() == 128+int32(syscall.SIGTERM)
	hold := terminationWindow
	if !killed && !task.Checkpoint && task.Env[sheaf.CheckpointVariable] == "" {
		if !w.cfg.SharedSignal || x.Worker != nil { // a worker succeeds by its reply, not by exiting
			return false
		}
		hold = min(max(time.Duration(ev.GetDurationMs())*time.Millisecond/exitHoldDuty, minExitHold), terminationWindow)
	}
	w.core.Hold(x, !killed)
	var release func()
	release = func() {
		if x.Stop == execution.StopNone && w.now.Before(w.signalExpectedUntil) {
			time.AfterFunc(minExitHold, func() { w.post(release) })
			return
		}
		if killed && w.shutdown != nil {
			w.core.EvictExecution(x, w.now)
		}
		w.handleExit(ev)
	}
	time.AfterFunc(hold, func() { w.post(release) })
	return true
}
