// Package plugin runs a task driver in a process of its own, and calls it over go-plugin and gRPC. [Host] is
// the client's side: a drivers.Driver that starts its process at the first call and reports its death
// ([ErrCrashed]). The next call may start it again. When the host's Run ends, it terminates the process with its
// whole tree. [Serve] is the process's side.
//
// A message on the Execute stream carries all commands or events that are waiting, up to a limit. Queues are
// bounded on both sides, so a slow reader slows its writer, and nothing is dropped.
package plugin

import (
	"context"
	"errors"

	goplugin "github.com/hashicorp/go-plugin"
	"google.golang.org/grpc"

	"github.com/sheaf-run/agent/drivers/driverpb"
)

// The errors of a [Host]'s methods.
var (
	// ErrCrashed: the process exited during the call. Its executions are lost unless Recover finds them.
	ErrCrashed = errors.New("driver process ended unexpectedly")
	// ErrStart: no process that speaks this protocol could be started. For [RestartPause] further calls fail
	// in the same way without another attempt.
	ErrStart = errors.New("driver process cannot be started")
	// ErrClosed: the host's Run has ended.
	ErrClosed = errors.New("driver host is closed")
)

const (
	// queueLen bounds the commands and events between stream and driver: a few batches, so that neither side
	// waits for the other to wake up.
	queueLen = 1024
	// maxBatch and batchBytes bound one message, so that a Stop never waits behind megabytes of logs.
	maxBatch   = 256
	batchBytes = 256 << 10
	// pluginName is the name that go-plugin dispenses; every process serves just one driver.
	pluginName = "driver"
)

// flowWindow is the fixed window of flow control, in bytes. To find one by itself, gRPC would follow most messages with a
// ping, and each wakes both processes.
const flowWindow = 1 << 20

// handshake keeps the host from using a program that is not a plugin, and people from starting a plugin by
// hand. The version is that of the driver contract.
var handshake = goplugin.HandshakeConfig{
	ProtocolVersion:  1,
	MagicCookieKey:   "SHEAF_DRIVER_PLUGIN",
	MagicCookieValue: "b7a0f1f2c5d94e0f",
}

// grpcPlugin connects both sides to go-plugin.
type grpcPlugin struct {
	goplugin.NetRPCUnsupportedPlugin
	guest *guest // nil in the host
}

func (p *grpcPlugin) GRPCServer(_ *goplugin.GRPCBroker, s *grpc.Server) error {
	driverpb.RegisterDriverServer(s, p.guest)
	return nil
}

func (p *grpcPlugin) GRPCClient(_ context.Context, _ *goplugin.GRPCBroker, conn *grpc.ClientConn) (any, error) {
	return driverpb.NewDriverClient(conn), nil
}

// collectBatch adds the items that already wait in from to first, up to the bounds of a message.
func collectBatch[T any](first T, from <-chan T, size func(T) int) []T {
	batch := []T{first}
	for bytes := size(first); len(batch) < maxBatch && bytes < batchBytes; {
		select {
		case next, ok := <-from:
			if !ok {
				return batch
			}
			batch = append(batch, next)
			bytes += size(next)
		default:
			return batch
		}
	}
	return batch
}

// eventBytes and commandBytes estimate sizes: they count only the parts that can be large.
func eventBytes(ev *driverpb.Event) int {
	return 64 + len(ev.GetLog().GetData()) + len(ev.GetExited().GetError()) + len(ev.GetExited().GetTrace()) +
		len(ev.GetTraced().GetTrace())
}

func commandBytes(c *driverpb.Command) int {
	start := c.GetStart()
	n := 64 + len(start.GetConfigJson())
	for _, e := range start.GetEnv() {
		n += len(e)
	}
	return n + 64*len(start.GetMounts())
}
