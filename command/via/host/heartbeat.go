package host

import (
	"context"
	"io"
	"time"

	"github.com/sheaf-run/agent/command/via/mirror"
	"github.com/sheaf-run/agent/internal/stall"
	"github.com/sheaf-run/agent/internal/wait"
)

// ssh's own keepalive does not apply to a session on a ControlMaster. So the host sends heartbeats, and the client closes a connection
// that delivers nothing. They need no reply, which would wait behind a slow upload.
const (
	heartbeatInterval = 10 * time.Second
	silenceLimit      = time.Minute
)

func sendHeartbeats(ctx context.Context, stream *mirror.Stream) error {
	for wait.Sleep(ctx, heartbeatInterval) == nil {
		if err := stream.Encode(status{}); err != nil {
			return err
		}
		if err := stream.Flush(); err != nil {
			return err
		}
	}
	return ctx.Err()
}

// receiveHeartbeats requests heartbeats, and discards them until the connection ends.
func (c *Client) receiveHeartbeats() {
	if call, err := c.begin(opHeartbeat, true); err == nil {
		_, _ = io.Copy(io.Discard, call.conn) // other calls report the end
	}
}

func closeWhenSilent(conn io.ReadWriteCloser) io.ReadWriteCloser {
	return struct {
		io.Reader
		io.WriteCloser
	}{stall.Reader(conn, silenceLimit, func() { _ = conn.Close() }), conn}
}
