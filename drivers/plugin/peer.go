package plugin

import (
	"context"
	"errors"
	"fmt"
	"net"

	"golang.org/x/sys/unix"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
)

// peerCredentials allows only one process at the other end of a socket; the kernel reports which one it is. Between an
// agent and its own program this replaces certificates: creating and checking them costs more than the rest
// of a start, and encryption costs with every message.
type peerCredentials struct {
	credentials.TransportCredentials
	pid func() int
}

func requirePeer(pid func() int) credentials.TransportCredentials {
	return peerCredentials{insecure.NewCredentials(), pid}
}

func (p peerCredentials) ClientHandshake(ctx context.Context, authority string, conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	if err := p.check(conn); err != nil {
		return nil, nil, err
	}
	return p.TransportCredentials.ClientHandshake(ctx, authority, conn)
}

func (p peerCredentials) ServerHandshake(conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	if err := p.check(conn); err != nil {
		return nil, nil, err
	}
	return p.TransportCredentials.ServerHandshake(conn)
}

func (p peerCredentials) Clone() credentials.TransportCredentials {
	return peerCredentials{p.TransportCredentials.Clone(), p.pid}
}

// check rejects a connection that another process has opened.
func (p peerCredentials) check(conn net.Conn) error {
	socket, ok := conn.(*net.UnixConn)
	if !ok {
		return fmt.Errorf("cannot identify the peer of %s: it is not a Unix socket", conn.RemoteAddr())
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return fmt.Errorf("identify the peer of the socket: %w", err)
	}
	var cred *unix.Ucred
	var sockErr error
	if err := raw.Control(func(fd uintptr) {
		cred, sockErr = unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED)
	}); err != nil || sockErr != nil {
		return fmt.Errorf("identify the peer of the socket: %w", errors.Join(err, sockErr))
	}
	if want := p.pid(); int(cred.Pid) != want {
		return fmt.Errorf("the peer of the socket is process %d, not %d", cred.Pid, want)
	}
	return nil
}
