package plugin

import (
	"context"
	"errors"
	"io"
	"time"

	"google.golang.org/grpc"

	"github.com/sheaf-run/agent/drivers"
	"github.com/sheaf-run/agent/drivers/driverpb"
)

// cancelTimeout is how long a driver may take to end its executions once Execute's context is done, for
// example to remove its containers from a busy disk. After it the stream is cut.
const cancelTimeout = 30 * time.Second

// call is one unary call.
func call[Req, Resp any](ctx context.Context, h *Host, req Req,
	method func(driverpb.DriverClient, context.Context, Req, ...grpc.CallOption) (Resp, error)) (Resp, error) {
	var zero Resp
	p, err := h.process(ctx)
	if err != nil {
		return zero, err
	}
	resp, err := method(p.client, ctx, req)
	if err != nil {
		return zero, h.convertError(ctx, p, err)
	}
	return resp, nil
}

// Execute calls the Execute of the process that Recover was called for. It returns ErrCrashed if the process
// dies: executions without an Exited are lost. When ctx is done, it waits until the driver has ended the
// executions that cannot be recovered.
func (h *Host) Execute(ctx context.Context, commands <-chan *driverpb.Command, events chan<- *driverpb.Event) error {
	p, err := h.process(ctx)
	if err != nil {
		return err
	}
	if err := h.checkRecovered(p); err != nil {
		return err
	}
	// The stream outlives ctx, so that the host can wait for the driver's Execute to return.
	streamCtx, cancelStream := context.WithCancel(context.WithoutCancel(ctx))
	defer cancelStream()
	stream, err := p.client.Execute(streamCtx)
	if err != nil {
		return h.convertError(ctx, p, err)
	}
	defer context.AfterFunc(ctx, func() {
		t := time.AfterFunc(cancelTimeout, cancelStream)
		context.AfterFunc(streamCtx, func() { t.Stop() })
	})()

	sent := make(chan struct{})
	go func() {
		defer close(sent)
		sendCommands(ctx, stream, commands)
	}()
	err = receiveEvents(ctx, stream, events)
	cancelStream()
	<-sent
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return h.convertError(ctx, p, err)
}

// sendCommands sends until commands is closed, ctx is done or the stream is over.
func sendCommands(ctx context.Context, stream driverpb.Driver_ExecuteClient, commands <-chan *driverpb.Command) {
	for {
		select {
		case c, ok := <-commands:
			if !ok {
				_ = stream.CloseSend() // the receiving side reports the stream's error
				return
			}
			batch := collectBatch(c, commands, commandBytes)
			for _, c := range batch {
				encodeEnv(c.GetStart())
			}
			if stream.Send(&driverpb.Commands{Commands: batch}) != nil {
				return
			}
		case <-ctx.Done():
			if stream.Send(&driverpb.Commands{Cancel: true}) == nil {
				_ = stream.CloseSend()
			}
			return
		case <-stream.Context().Done():
			return
		}
	}
}

// receiveEvents passes events on until the stream ends. Once ctx is done it drops them.
func receiveEvents(ctx context.Context, stream driverpb.Driver_ExecuteClient, events chan<- *driverpb.Event) error {
	for {
		msg, err := stream.Recv()
		if err != nil {
			return err
		}
		for _, ev := range msg.GetEvents() {
			if x := ev.GetExited(); x != nil {
				x.ExitCode = drivers.ExitCode(x)
			}
			select {
			case events <- ev:
			case <-ctx.Done():
			}
		}
	}
}
