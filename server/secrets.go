package server

import (
	"context"

	"github.com/sheaf-run/agent/internal/seal"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/rpc"
	"github.com/sheaf-run/agent/sheaf"
)

// keys returns the current keys for secrets from the configuration.
func (s *Server) keys() (*seal.Keys, error) {
	if s.config.Keys == nil {
		return nil, rpc.ErrNoKeys
	}
	return s.config.Keys()
}

// PutSecret creates a secret or changes its value. If jobs is empty, an existing secret keeps its grants, and a
// new one is granted to all jobs of its namespace.
// It seals the value before sending it anywhere.
func (s *Server) PutSecret(ctx context.Context, namespace, name string, jobs []string,
	value sheaf.Secret) (sheaf.SecretStub, uint64, error) {
	if n := len(value.Reveal()); n == 0 || n > sheaf.MaxSecret {
		return sheaf.SecretStub{}, 0, sheaf.Invalid.Errorf("the value of secret %q has %d bytes", name, n).WithField("value").
			WithLimitf("1 to %d bytes", sheaf.MaxSecret).
			WithHint("store large data where the task can fetch it, and only the credentials for it here")
	}
	if _, err := s.currentTerm(); err != nil { // only the leader's key matters
		return sheaf.SecretStub{}, 0, err
	}
	keys, err := s.keys()
	if err != nil {
		return sheaf.SecretStub{}, 0, err
	}
	sealed := keys.Seal(rpc.SecretLabel(namespace, name), value.Reveal())
	return s.writeSecret(ctx,
		&fsm.WriteSecret{What: fsm.WriteSecret_WHAT_PUT, Namespace: namespace, Name: name, Jobs: jobs, Sealed: sealed})
}

// GrantSecret sets the jobs that may use a secret.
func (s *Server) GrantSecret(ctx context.Context, namespace, name string, jobs []string) (sheaf.SecretStub, uint64, error) {
	return s.writeSecret(ctx, &fsm.WriteSecret{What: fsm.WriteSecret_WHAT_GRANT, Namespace: namespace, Name: name, Jobs: jobs})
}

// DeleteSecret deletes a secret. Runs that already received it keep it.
func (s *Server) DeleteSecret(ctx context.Context, namespace, name string) (uint64, error) {
	_, index, err := s.writeSecret(ctx, &fsm.WriteSecret{What: fsm.WriteSecret_WHAT_DELETE, Namespace: namespace, Name: name})
	return index, err
}

func (s *Server) writeSecret(ctx context.Context, c *fsm.WriteSecret) (sheaf.SecretStub, uint64, error) {
	_, done, err := s.change(ctx, "", c)
	if err != nil {
		return sheaf.SecretStub{}, 0, err
	}
	stub := sheaf.SecretStub{Namespace: c.Namespace, Name: c.Name}
	if x := s.store.Snapshot().Secret(c.Namespace, c.Name); x != nil {
		stub = x.Stub()
	}
	return stub, done.Index, nil
}

// ResealSecrets seals all secrets with the newest key, unless they already are.
// Once it has succeeded, only old snapshots and logs need the older keys.
func (s *Server) ResealSecrets(ctx context.Context) (resealed int, err error) {
	if _, err := s.currentTerm(); err != nil {
		return 0, err
	}
	keys, err := s.keys()
	if err != nil {
		return 0, err
	}
	for x := range s.store.Snapshot().Secrets() {
		if seal.KeyID(x.Sealed) == keys.Newest() {
			continue
		}
		label := rpc.SecretLabel(x.Namespace, x.Name)
		value, err := keys.Open(label, x.Sealed)
		if err != nil {
			return resealed, sheaf.Conflict.Errorf("secret %q of namespace %q cannot be opened", x.Name, x.Namespace).WithCause(err).
				WithField("server.secrets_key_file").WithHint("add the key that sealed it to the key file, or store the secret again")
		}
		c := &fsm.WriteSecret{What: fsm.WriteSecret_WHAT_RESEAL, Namespace: x.Namespace, Name: x.Name, Version: x.Version,
			Sealed: keys.Seal(label, value)}
		switch _, _, err := s.writeSecret(ctx, c); sheaf.ClassOf(err) {
		case sheaf.Conflict, sheaf.NotFound: // changed or deleted meanwhile
		default:
			if err != nil {
				return resealed, err
			}
			resealed++
		}
	}
	return resealed, nil
}
