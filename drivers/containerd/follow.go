package containerd

import (
	"context"
	"errors"
	"time"

	"github.com/containerd/containerd/api/services/tasks/v1"
	client "github.com/containerd/containerd/v2/client"
	"github.com/containerd/errdefs"
	"github.com/containerd/errdefs/pkg/errgrpc"

	"github.com/sheaf-run/agent/drivers/driverpb"
)

// lastOutput is how long the pipes of an ended container may stay open.
const lastOutput = 30 * time.Second

// end describes how a container ended; err means that this is unknown.
type end struct {
	code uint32 // from the shim: 128 plus the number for a signal
	at   time.Time
	err  error
}

// follow forwards a container's output and delivers its signals until it ends. It returns nil if the client
// closes the stream first.
func (s *session) follow(e *execution, p pipes) *driverpb.Exited {
	conn, ctx, err := s.driver.daemon.connect(s.ctx)
	if err != nil { // it was created or recovered over this connection
		p.close()
		return &driverpb.Exited{ExitCode: -1, Error: err.Error(), StartedUnixMs: e.began.UnixMilli()}
	}
	reading, detach := context.WithCancel(s.client)
	defer detach()
	readers := s.forward(reading, e, p)
	ended := make(chan end, 1)
	go func() { ended <- wait(ctx, conn, e.container) }()
	var sent delivery
	var again <-chan time.Time
	for {
		select {
		case x := <-ended:
			if ctx.Err() != nil {
				continue // the session has ended; handled below
			}
			e.window.Open()
			late := time.AfterFunc(lastOutput, detach)
			readers.Wait()
			late.Stop()
			if s.client.Err() != nil {
				return nil
			}
			return report(e, x, sent)
		case <-e.stop.wake:
		case <-again:
		case <-ctx.Done():
			detach()
			readers.Wait()
			return nil
		}
		again = nil
		if next := sent.deliver(ctx, conn, e, time.Now()); next > 0 {
			again = time.After(next)
		}
	}
}

// wait waits for a container's end. If the daemon goes away meanwhile, it waits for the daemon: the shims go
// on.
func wait(ctx context.Context, conn *client.Client, container string) end {
	var since time.Time // first of the consecutive errors that do not mean a missing daemon
	for {
		x, err := conn.TaskService().Wait(ctx, &tasks.WaitRequest{ContainerID: container})
		if err == nil {
			return end{code: x.GetExitStatus(), at: x.GetExitedAt().AsTime()}
		}
		err = errgrpc.ToNative(err)
		switch {
		case errdefs.IsNotFound(err):
			return end{at: time.Now(), err: errors.New("containerd no longer knows how it ended")}
		case away(err):
			since = time.Time{}
		case since.IsZero():
			since = time.Now()
		case time.Since(since) > patience:
			return end{at: time.Now(), err: err}
		}
		if !pause(ctx) {
			return end{err: ctx.Err()}
		}
	}
}

// report returns the Exited of a container that has ended and still exists.
func report(e *execution, x end, sent delivery) *driverpb.Exited {
	out := &driverpb.Exited{
		ExitCode: -1, StartedUnixMs: e.began.UnixMilli(), DurationMs: max(x.at.Sub(e.began).Milliseconds(), 0),
	}
	if x.err != nil {
		out.Error = x.err.Error()
		return out
	}
	used := usageOf(e.group)
	out.CpuMs, out.PeakMemoryBytes = (used.cpu + time.Millisecond - 1).Milliseconds(), used.peak
	out.OutOfMemory = used.oomKills > 0
	out.OutOfPids = x.code != 0 && used.pidsHits > 0 // a program may have retried a refused fork
	if out.Signal = sent.endedBy(x.code); out.Signal == "" {
		out.ExitCode = int32(x.code)
	}
	return out
}
