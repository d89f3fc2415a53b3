package serve

import (
	"context"

	"github.com/sheaf-run/agent/internal/network/datatoken"
	"github.com/sheaf-run/agent/internal/network/pki"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// enterFromServer begins a call that no token covers, and that only servers may therefore make.
func (n *Nodes) enterFromServer(ctx context.Context) (context.Context, *Source, func(), error) {
	id, authenticated := wire.PeerIdentity(ctx)
	if authenticated && id.Role != pki.Server {
		return nil, nil, nil, toStatus(sheaf.Denied.Errorf("only servers may make this call, not %s", id))
	}
	return n.gate.enter(ctx)
}

// authorize returns an error if the caller of ctx may not read outputs of a run; nil outputs means the whole run. Servers may
// read everything; another client needs a token. Without TLS servers cannot be distinguished from others, so a token is checked
// only if there is one.
func (s *Source) authorize(ctx context.Context, run sheaf.RunID, outputs *wire.Executions) error {
	token := datatoken.FromContext(ctx)
	id, authenticated := wire.PeerIdentity(ctx)
	if token == nil && (!authenticated || id.Role == pki.Server) {
		return nil
	}
	c, err := s.claims(ctx, token)
	if err != nil {
		return err
	}
	return datatoken.Allows(c, run, outputs)
}

// claims returns the claims of a valid token that the caller of ctx may use.
func (s *Source) claims(ctx context.Context, token []byte) (*wire.DataClaims, error) {
	c, err := s.Keys.Check(token)
	if err != nil {
		return nil, err
	}
	if id, authenticated := wire.PeerIdentity(ctx); authenticated && id.Role != pki.Server && id.Name != c.HolderName {
		return nil, sheaf.Denied.Errorf("the data token is for node %s, not for %s", c.HolderName, id)
	}
	return c, nil
}
