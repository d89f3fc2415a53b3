package plugin

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	goplugin "github.com/hashicorp/go-plugin"
	"google.golang.org/grpc"

	"github.com/sheaf-run/agent/drivers"
	"github.com/sheaf-run/agent/drivers/driverpb"
)

const (
	// maxMessage is the largest message that either side accepts. Batches stay below it, and a single Start
	// with its config and environment fits.
	maxMessage = 16 << 20
	// shutdownTimeout is how long a guest without a host waits for its Execute to terminate the running executions.
	shutdownTimeout = 5 * time.Second
)

// Serve runs this process as the plugin of driver d with the given name. It returns when the host releases
// the process and the executions of d have ended. slog's default logger then writes to the host's log.
//
// The process survives SIGTERM. Slurm and systemd send it to all processes of a job, and the host still needs the driver to stop its
// tasks in order.
func Serve(name string, d drivers.Driver) {
	signal.Notify(make(chan os.Signal, 1), syscall.SIGTERM) // tasks would inherit an ignored signal
	slog.SetDefault(guestLogger(name, os.Stderr))
	g := &guest{driver: d}
	host := os.Getppid()
	goplugin.Serve(&goplugin.ServeConfig{
		HandshakeConfig: handshake,
		Plugins:         goplugin.PluginSet{pluginName: &grpcPlugin{guest: g}},
		Logger:          newHclog(slog.Default()),
		GRPCServer: func(opts []grpc.ServerOption) *grpc.Server {
			if len(opts) == 0 { // no certificates
				opts = append(opts, grpc.Creds(requirePeer(func() int { return host })))
			}
			return grpc.NewServer(append(opts, grpc.MaxRecvMsgSize(maxMessage), grpc.StaticStreamWindowSize(flowWindow),
				grpc.StaticConnWindowSize(flowWindow))...)
		},
	})
	g.wait(shutdownTimeout)
}

// guest is the gRPC service of a driver.
type guest struct {
	driverpb.UnimplementedDriverServer
	driver drivers.Driver

	executing sync.WaitGroup
}

func (g *guest) wait(timeout time.Duration) {
	done := make(chan struct{})
	go func() {
		g.executing.Wait()
		close(done)
	}()
	select {
	case <-done:
	case <-time.After(timeout):
	}
}

func (g *guest) Fingerprint(ctx context.Context, _ *driverpb.FingerprintRequest) (*driverpb.FingerprintResponse, error) {
	resp, err := g.driver.Fingerprint(ctx)
	return resp, toStatus(err)
}

func (g *guest) Prepare(ctx context.Context, req *driverpb.PrepareRequest) (*driverpb.PrepareResponse, error) {
	resp, err := g.driver.Prepare(ctx, req)
	return resp, toStatus(err)
}

func (g *guest) Release(ctx context.Context, req *driverpb.ReleaseRequest) (*driverpb.ReleaseResponse, error) {
	return &driverpb.ReleaseResponse{}, toStatus(g.driver.Release(ctx, req.GetHandle()))
}

func (g *guest) Recover(ctx context.Context, req *driverpb.RecoverRequest) (*driverpb.RecoverResponse, error) {
	resp, err := g.driver.Recover(ctx, req)
	return resp, toStatus(err)
}

// Execute adapts the driver's channels to the stream. The driver's context is done when the host cancels it or
// disappears, and its commands are closed when the host closes its side. The stream ends when the driver's
// Execute has returned.
func (g *guest) Execute(stream grpc.BidiStreamingServer[driverpb.Commands, driverpb.Events]) error {
	g.executing.Add(1)
	defer g.executing.Done()
	ctx, cancel := context.WithCancel(stream.Context())
	defer cancel()

	commands := make(chan *driverpb.Command, queueLen)
	go func() {
		defer close(commands)
		for {
			msg, err := stream.Recv()
			if err != nil || msg.GetCancel() {
				if !errors.Is(err, io.EOF) {
					cancel()
				}
				return
			}
			for _, c := range msg.GetCommands() {
				decodeEnv(c.GetStart())
				select {
				case commands <- c:
				case <-ctx.Done():
					return
				}
			}
		}
	}()

	events := make(chan *driverpb.Event, queueLen)
	sent := make(chan struct{})
	go func() {
		defer close(sent)
		sendEvents(ctx, stream, events)
	}()
	err := g.driver.Execute(ctx, commands, events)
	close(events)
	<-sent
	return toStatus(err)
}

// sendEvents sends events until the channel is closed. If the stream breaks or ctx is done, it still receives
// events, so that the driver never blocks on them.
func sendEvents(ctx context.Context, stream grpc.BidiStreamingServer[driverpb.Commands, driverpb.Events], events <-chan *driverpb.Event) {
	for ev := range events {
		batch := collectBatch(ev, events, eventBytes)
		if ctx.Err() != nil {
			continue
		}
		if stream.Send(&driverpb.Events{Events: batch}) != nil {
			for range events {
			}
			return
		}
	}
}
