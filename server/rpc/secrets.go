package rpc

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/internal/seal"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// Keys returns the current keys for secrets.
type Keys func() (*seal.Keys, error)

// ErrNoKeys is the error of servers without a key for secrets.
var ErrNoKeys = sheaf.Unavailable.New("this server has no key for secrets").WithField("server.secrets_key_file").
	WithHint(
		`create one with "agent secret keygen", store it in a file of mode 0600 on every server, and set server { secrets_key_file = "…" }`)

// SecretLabel returns the label under which a secret is sealed: a value sealed for one name does not open under
// another.
func SecretLabel(namespace, name string) string { return namespace + "\x00" + name }

// SecretName returns the name in a [SecretLabel].
func SecretName(label string) string {
	_, name, _ := strings.Cut(label, "\x00")
	return name
}

// ReadSecrets returns the secrets of a run to a node that has executions of it.
func (s *Service) ReadSecrets(ctx context.Context, req *wire.ReadSecretsRequest) (*wire.ReadSecretsResponse, error) {
	resp, err := s.readSecrets(ctx, req)
	return resp, unaryStatus(ctx, err)
}

func (s *Service) readSecrets(ctx context.Context, req *wire.ReadSecretsRequest) (*wire.ReadSecretsResponse, error) {
	h, err := s.leaderHub()
	if err != nil {
		return nil, err
	}
	// Another leader may have just revoked a secret: do not send it from outdated state.
	if err := h.verify.do(ctx); err != nil {
		return nil, err
	}
	snap := s.store.Snapshot()
	r, err := assignedRun(ctx, snap, req)
	if err != nil {
		return nil, err
	}
	if name := snap.MissingSecret(r.Job); name != "" {
		return nil, sheaf.NotFound.Errorf("namespace %q has no secret %q for job %q any more", r.Job.Namespace, name, r.Job.Name)
	}
	keys, err := s.keys()
	if err != nil {
		return nil, err
	}
	resp := &wire.ReadSecretsResponse{}
	for _, name := range r.Job.SecretNames() {
		x := snap.Secret(r.Job.Namespace, name)
		value, err := keys.Open(SecretLabel(x.Namespace, x.Name), x.Sealed)
		if errors.Is(err, seal.ErrNoKey) {
			return nil, sheaf.Unavailable.Errorf("this server cannot open secret %q", name).WithCause(err).
				WithField("server.secrets_key_file").WithHint("give every server the same keys")
		}
		if err != nil {
			return nil, fmt.Errorf("open secret %q: %w", name, err)
		}
		resp.Secrets = append(resp.Secrets, &wire.SecretValue{Name: name, Version: x.Version, Value: value})
	}
	return resp, nil
}

// assignedRun returns the requested run if the caller is the node and session that it claims to be, and has executions of
// the run.
func assignedRun(ctx context.Context, snap *state.Snapshot, req *wire.ReadSecretsRequest) (*state.Run, error) {
	if err := authorizeNode(ctx, snap, sheaf.NodeID(req.GetNode())); err != nil {
		return nil, err
	}
	n := snap.Node(sheaf.NodeID(req.GetNode()))
	if n == nil || n.Session != req.GetSession() || n.Status == sheaf.NodeDown {
		return nil, sheaf.Unavailable.Errorf("session %d of node %s has ended", req.GetSession(), req.GetNode())
	}
	r := snap.Run(sheaf.RunID(req.GetRun()))
	if r == nil || snap.AssignedOn(r, n.Number) == 0 {
		return nil, sheaf.Unavailable.Errorf("node %s has no executions of run %s", n.Name, req.GetRun())
	}
	return r, nil
}
