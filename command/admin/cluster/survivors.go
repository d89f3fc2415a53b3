package cluster

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/internal/network/wire"
)

// survivorTimeout is longer than the interval at which a leader dials a voter that is down.
const survivorTimeout = 3 * time.Second

// FindSurvivor returns a server of the cluster that is about to be restored, or "". It asks the saved addresses, and listens on the RPC
// address of this machine, which the others dial if it was one of them.
func FindSurvivor(ctx context.Context, saved api.Config, rpcAddress string) string {
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithTimeout(ctx, survivorTimeout)
	defer cancel()
	found := make(chan string)
	report := func(server string) {
		select {
		case found <- server:
		case <-ctx.Done():
		}
	}
	for address := range strings.FieldsFuncSeq(saved.Address, func(r rune) bool { return r == ',' || r == ' ' }) {
		conf := saved
		conf.Address = address
		wg.Go(func() {
			if isLive(ctx, conf) {
				report(address)
			}
		})
	}
	wg.Go(func() { listenForRaft(ctx, rpcAddress, report) })
	select {
	case server := <-found:
		return server
	case <-ctx.Done():
		return ""
	}
}

func isLive(ctx context.Context, conf api.Config) bool {
	client, err := api.New(conf)
	if err != nil {
		return false
	}
	defer client.Close()
	_, err = client.Health(ctx)
	return err == nil
}

// listenForRaft reports the hosts that open a connection for raft, until ctx is done. It completes no handshake.
func listenForRaft(ctx context.Context, address string, report func(host string)) {
	l, err := net.Listen("tcp", address)
	if err != nil {
		return // the agent will report that
	}
	defer l.Close()
	defer context.AfterFunc(ctx, func() { _ = l.Close() })()
	conf := &tls.Config{GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		if slices.Contains(hello.SupportedProtos, wire.RaftProtocol) {
			report(hello.Conn.RemoteAddr().(*net.TCPAddr).IP.String())
		}
		return nil, errors.ErrUnsupported
	}}
	for {
		conn, err := l.Accept()
		if err != nil {
			return
		}
		_ = tls.Server(conn, conf).HandshakeContext(ctx) // it always fails
		_ = conn.Close()
	}
}
