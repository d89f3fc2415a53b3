package agent

import (
	"context"
	"net"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sheaf-run/agent/internal/network/membership"
	"github.com/sheaf-run/agent/internal/network/pki"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/server"
	"github.com/sheaf-run/agent/server/admission"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// bootstrapRetryDelay is the delay between attempts to write the first members, until this server leads and has raised the level.
const bootstrapRetryDelay = 50 * time.Millisecond

// signing returns the CA of a server with a cluster block, and otherwise nil.
func (c Config) signing() (*server.Signing, error) {
	if c.Cluster == nil {
		return nil, nil
	}
	dir := membership.Dir(c.DataDir)
	_, err := dir.Signer()
	return &server.Signing{Dir: dir, Lifetime: c.certificateRequest().Validity}, err
}

// admitMembers serves the machines that join, if this agent is a server that signs. It returns the listener for gRPC.
func (a *Agent) admitMembers(ctx context.Context, g *errgroup.Group) net.Listener {
	if a.conf.Cluster == nil || a.server == nil {
		a.mux.Join().Close()
		return a.mux.GRPC()
	}
	desk := &admission.Desk{Log: a.server, Dir: membership.Dir(a.conf.DataDir), Keys: a.keys,
		Lifetime: a.conf.certificateRequest().Validity, Keyring: a.gossip.Keys, Audit: a.auditJoin, Logger: a.log}
	guard := &admission.Guard{Listener: a.mux.GRPC(), Snapshot: a.server.Snapshot}
	g.Go(func() error {
		select {
		case <-a.bootstrapped: // until then its tokens are unknown
			desk.Accept(ctx, a.mux.Join())
		case <-ctx.Done():
		}
		return nil
	})
	g.Go(func() error { guard.Run(ctx); return nil })
	return guard
}

// bootstrapMembers puts what `agent cluster init` has prepared into the log. It returns early if ctx is done.
func (a *Agent) bootstrapMembers(ctx context.Context) error {
	dir := membership.Dir(a.conf.DataDir)
	if a.conf.Cluster == nil || a.conf.bootstrapExpect() != 1 {
		close(a.bootstrapped)
		return nil
	}
	var tokens membership.Bootstrap
	if err := dir.ReadJSON(membership.BootstrapFile, &tokens); err != nil {
		return err
	}
	own := a.keys.Certificate().Leaf
	members := []state.Member{{Name: a.conf.Name, Role: sheaf.MemberServer, Key: pki.KeyDigest(own), Endpoints: a.conf.Endpoints(),
		ExpiresMs: own.NotAfter.UnixMilli()}}
	if a.conf.Federation.Authoritative == "" {
		ca, err := dir.Certificate(membership.CAFile)
		if err != nil {
			return err
		}
		members = append(members, state.Member{Name: a.conf.Federation.Name, Role: sheaf.MemberRegion, Key: pki.KeyDigest(ca), CA: ca.Raw,
			ExpiresMs: ca.NotAfter.UnixMilli()})
	}
	for retry := 0; ; retry++ {
		err := a.server.BootstrapMembers(ctx, tokens, members...)
		if err == nil {
			break
		}
		delay := wait.Backoff(bootstrapRetryDelay, checkInterval, retry/10)
		if delay > time.Second {
			a.log.Warn("cannot create the first tokens", "error", err)
		}
		if wait.Sleep(ctx, delay) != nil {
			return nil
		}
	}
	if err := dir.Remove(membership.BootstrapFile); err != nil {
		return err
	}
	close(a.bootstrapped)
	return nil
}
