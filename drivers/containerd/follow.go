package containerd

import (
	"context"
	"errors"
	"time"

	"github.com/containerd/containerd/api/services/tasks/v1"
	client "github.com/containerd/containerd/v2/client"
	"github.com/containerd/errdefs"
	"github.com/containerd/errdefs/pkg/errgrpc"

	"github.com/sheaf-run/agent/drivers"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/internal/wait"
)

// lastOutputTimeout is how long the pipes of an exited container may stay open.
const lastOutputTimeout = 30 * time.Second

// exitStatus describes how a container exited; err means that this is unknown.
type exitStatus struct {
	code     uint32 // from the shim: 128 plus the number for a signal
	exitedAt time.Time
	err      error
}

// follow forwards a container's output and delivers its signals until it exits. It returns nil if the client
// closes the stream first.
func (s *session) follow(e *execution, p pipes) *driverpb.Exited {
	conn, ctx, err := s.driver.daemon.connect(s.ctx)
	if err != nil { // it was created or recovered over this connection
		p.close()
		return &driverpb.Exited{ExitCode: -1, Error: err.Error(), StartedUnixMs: e.startTime.UnixMilli()}
	}
	if tree, err := cgroupTree(); err == nil {
		e.probe.Store(new(drivers.Probe(func() (bool, int64) { return tree.Sample(e.group) })))
		if e.logs == nil { // a worker may serve requests after such a kill
			defer tree.WatchOOM(e.group, 0, e.kill)()
		}
	}
	readCtx, detach := context.WithCancel(s.clientCtx)
	defer detach()
	readers := s.forward(readCtx, e, p)
	ended := make(chan exitStatus, 1)
	go func() { ended <- waitForExit(ctx, conn, e.container) }()
	var sent signalState
	var retry <-chan time.Time
	for {
		select {
		case x := <-ended:
			if ctx.Err() != nil {
				continue // the session has ended; handled below
			}
			e.window.Open()
			drainTimer := time.AfterFunc(lastOutputTimeout, detach)
			readers.Wait()
			drainTimer.Stop()
			if s.clientCtx.Err() != nil {
				return nil
			}
			return newExited(e, x, sent)
		case <-e.stop.wake:
		case <-retry:
		case <-ctx.Done():
			detach()
			readers.Wait()
			return nil
		}
		retry = nil
		if next := sent.deliver(ctx, conn, e, time.Now()); next > 0 {
			retry = time.After(next)
		}
	}
}

// waitForExit waits for a container's exit. If the daemon goes down meanwhile, it waits for the daemon: the shims keep running.
func waitForExit(ctx context.Context, conn *client.Client, container string) exitStatus {
	var since time.Time // first of the consecutive errors that do not mean a missing daemon
	for {
		x, err := conn.TaskService().Wait(ctx, &tasks.WaitRequest{ContainerID: container})
		if err == nil {
			return exitStatus{code: x.GetExitStatus(), exitedAt: x.GetExitedAt().AsTime()}
		}
		err = errgrpc.ToNative(err)
		switch {
		case errdefs.IsNotFound(err):
			return exitStatus{exitedAt: time.Now(), err: errors.New("containerd no longer knows how it ended")}
		case isDaemonDown(err):
			since = time.Time{}
		case since.IsZero():
			since = time.Now()
		case time.Since(since) > daemonRestartTimeout:
			return exitStatus{exitedAt: time.Now(), err: err}
		}
		if wait.Sleep(ctx, reconnectDelay) != nil {
			return exitStatus{err: ctx.Err()}
		}
	}
}

// newExited returns the Exited of a container that has ended and still exists.
func newExited(e *execution, x exitStatus, sent signalState) *driverpb.Exited {
	out := &driverpb.Exited{
		ExitCode: -1, StartedUnixMs: e.startTime.UnixMilli(), DurationMs: max(x.exitedAt.Sub(e.startTime).Milliseconds(), 0),
	}
	if x.err != nil {
		out.Error = x.err.Error()
		return out
	}
	used := readUsage(e.group)
	out.CpuMs, out.PeakMemoryBytes = (used.cpu + time.Millisecond - 1).Milliseconds(), used.peak
	out.OutOfMemory = used.oomKills > 0
	out.OutOfPids = x.code != 0 && used.pidsHits > 0 // a program may have retried a rejected fork
	out.Signal = sent.signalName(x.code)
	if out.Signal == "" {
		out.ExitCode = int32(x.code)
	}
	return out
}
