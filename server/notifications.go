package server

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/sheaf-run/agent/server/notify"
	"github.com/sheaf-run/agent/server/rpc"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// checkReceivers checks that this server, if it leads, may post to the receivers of a job. The log checks that their secrets exist.
func (s *Server) checkReceivers(job *sheaf.Job) error {
	if len(job.Notify) == 0 {
		return nil
	}
	if _, err := s.currentTerm(); err != nil { // only the leader posts
		return err
	}
	snap := s.store.Snapshot()
	for i, n := range job.Notify {
		if snap.Secret(job.Namespace, n.URLSecret) == nil {
			continue
		}
		value, err := s.openSecret(snap, job.Namespace, job.Name, n.URLSecret)
		if err != nil {
			return err
		}
		var apiErr *sheaf.Error
		if err := s.poster.Check(value); errors.As(err, &apiErr) {
			withField := *apiErr
			withField.Field, withField.Msg = fmt.Sprintf("notify[%d].url_secret", i), fmt.Sprintf("secret %q: %s", n.URLSecret, apiErr.Msg)
			return &withField
		}
	}
	return nil
}

// postNotification delivers a notification to its receiver. Errors show neither the URL nor the key.
func (s *Server) postNotification(ctx context.Context, n *state.Notification) error {
	snap := s.store.Snapshot()
	receiver, err := s.openSecret(snap, n.Namespace, n.Job, n.URLSecret)
	if err != nil {
		return err
	}
	var key sheaf.Secret
	if n.KeySecret != "" {
		if key, err = s.openSecret(snap, n.Namespace, n.Job, n.KeySecret); err != nil {
			return err
		}
	}
	message := notify.Message(snap.Cluster(), s.federationName(), n)
	message.Region = s.RegionName()
	if err := s.poster.Post(ctx, receiver, key, message, time.Now()); err != nil {
		return fmt.Errorf("the receiver in secret %q: %w", n.URLSecret, err)
	}
	return nil
}

// openSecret opens a secret that a job may use.
func (s *Server) openSecret(snap *state.Snapshot, namespace, job, name string) (sheaf.Secret, error) {
	x := snap.Secret(namespace, name)
	if x == nil || !sheaf.GrantedTo(x.Jobs, job) {
		return sheaf.Secret{}, sheaf.NotFound.Errorf("namespace %q has no secret %q for job %q", namespace, name, job).WithField("notify")
	}
	keys, err := s.keys()
	if err != nil {
		return sheaf.Secret{}, err
	}
	value, err := keys.Open(rpc.SecretLabel(x.Namespace, x.Name), x.Sealed)
	if err != nil {
		return sheaf.Secret{}, sheaf.Unavailable.Errorf("this server cannot open secret %q", name).WithCause(err).
			WithField("server.secrets_key_file").WithHint("give every server the same keys")
	}
	return sheaf.NewSecret(value), nil
}
