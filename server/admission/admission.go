// Package admission is the servers' side of package membership: it admits machines and regions, renews the certificates of clients, and
// keeps clients out that are no members. See DESIGN.md.
package admission

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"io"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/sheaf-run/agent/internal/network/membership"
	"github.com/sheaf-run/agent/internal/network/pki"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/gateway"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// maxConnections limits the connections that are not authenticated yet, so that they cannot use up file descriptors.
const maxConnections = 1024

// Log is the server's part in the replicated log.
type Log interface {
	Snapshot() *state.Snapshot
	// Leader returns the RPC address of the leader, "" if there is none, and whether it is this server.
	Leader() (address string, self bool)
	// VerifyRead returns once a quorum has confirmed that this server leads.
	VerifyRead(context.Context) error
	// NowMs returns the cluster time of a leader.
	NowMs() (int64, error)
	// MemberNode describes the client of a member, or returns nil.
	MemberNode(name string) *membership.Node
	WriteMember(context.Context, *fsm.WriteMember) error
}

// Desk answers the machines and regions that join or check in.
type Desk struct {
	Log      Log
	Dir      membership.Dir
	Keys     *pki.Keys
	Lifetime time.Duration   // of the certificates that it signs
	Keyring  func() []string // of gossip
	Audit    func(gateway.Attempt)
	Logger   *slog.Logger
}

// Accept serves the connections of a TLS listener until it is closed or ctx is done.
func (d *Desk) Accept(ctx context.Context, l net.Listener) {
	defer context.AfterFunc(ctx, func() { _ = l.Close() })()
	var served sync.WaitGroup
	defer served.Wait()
	slots := make(chan struct{}, maxConnections)
	for {
		conn, err := l.Accept()
		if err != nil {
			return
		}
		select {
		case slots <- struct{}{}:
			served.Go(func() { d.serve(ctx, conn.(*tls.Conn)); <-slots })
		default:
			_ = conn.(*tls.Conn).NetConn().Close()
		}
	}
}

func (d *Desk) serve(ctx context.Context, conn *tls.Conn) {
	defer func() { _ = conn.Close() }()
	ctx, cancel := context.WithTimeout(ctx, membership.Timeout)
	defer cancel()
	defer context.AfterFunc(ctx, func() { _ = conn.NetConn().Close() })()
	var hello membership.Hello
	if json.NewDecoder(io.LimitReader(conn, membership.MaxHello)).Decode(&hello) != nil {
		return
	}
	chain := conn.ConnectionState().PeerCertificates
	id, err := d.Keys.Verify(chain, x509.ExtKeyUsageClientAuth)
	isForwarded := hello.Forwarded != nil && err == nil && id.Role == pki.Server
	if !isForwarded {
		host, _, _ := net.SplitHostPort(conn.RemoteAddr().String()) // it is a TCP address
		hello.Forwarded = &membership.Sender{Host: host, Certificate: chain[0].Raw}
	}
	var reply *membership.Reply
	switch address, self := d.Log.Leader(); {
	case self:
		reply, err = d.decideAndAudit(ctx, &hello)
	case address == "" || isForwarded:
		err = errNoLeader
	default:
		reply, err = d.forward(ctx, address, hello)
	}
	if err != nil {
		reply = membership.ErrorReply(err)
	}
	_ = json.NewEncoder(conn).Encode(reply) // the sender repeats its hello
}

var errNoLeader = sheaf.Unavailable.New("the servers have no leader")

func (d *Desk) forward(ctx context.Context, leader string, hello membership.Hello) (*membership.Reply, error) {
	ca, err := d.Dir.Certificate(membership.CAFile)
	if err != nil {
		return nil, err
	}
	return membership.Exchange(ctx, leader, wire.JoinTLS(d.Keys.Certificate(), pki.KeyDigest(ca), membership.Region), hello)
}

// decideAndAudit records joins and rejections, but not the routine check-ins.
func (d *Desk) decideAndAudit(ctx context.Context, hello *membership.Hello) (*membership.Reply, error) {
	if d.Log.VerifyRead(ctx) != nil { // a newer leader may know a token, or have removed a member
		return nil, errNoLeader
	}
	reply, err := d.decide(ctx, hello)
	if sheaf.ClassOf(err) == sheaf.Denied || err == nil && hello.Token != "" {
		d.Audit(gateway.Attempt{Token: hello.Token[:min(len(hello.Token), membership.IDLen)], Address: hello.Forwarded.Host,
			Node: sheaf.NodeID(hello.Name[:min(len(hello.Name), sheaf.MaxNameLen)]), Err: err})
	}
	if err == nil && hello.Token != "" {
		d.Logger.Info("a member has joined", "name", hello.Name, "role", hello.Role, "from", hello.Forwarded.Host)
	}
	return reply, err
}
