package fsm

import (
	"fmt"
	"path"

	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// secretNotFound returns the error for a job that uses a secret which it has no grant for, or which does not exist. The error does not
// reveal which of the two, and other namespaces are not searched.
func secretNotFound(namespace, name, job string) *sheaf.Error {
	return sheaf.NotFound.Errorf("namespace %q has no secret %q for job %q", namespace, name, job).WithField("task.secrets").
		WithHintf("agent secret put %s -namespace %s -job %s", name, namespace, job)
}

// writeSecret puts, grants, reseals or deletes a secret. Runs keep the values they have received already.
func (s *step) writeSecret(c *WriteSecret) error {
	if err := sheaf.CheckName("namespace", c.Namespace); err != nil {
		return err
	}
	if err := sheaf.CheckName("secret", c.Name); err != nil {
		return err
	}
	if err := checkGrants(c.Jobs); err != nil {
		return err
	}
	old := s.Secret(c.Namespace, c.Name)
	if old == nil && c.What != WriteSecret_WHAT_PUT {
		return sheaf.NotFound.Errorf("namespace %q has no secret %q", c.Namespace, c.Name)
	}
	x := &state.Secret{Namespace: c.Namespace, Name: c.Name, Jobs: c.Jobs, CreatedMs: s.TimeMs(), UpdatedMs: s.TimeMs()}
	if old != nil {
		x.CreatedMs = old.CreatedMs
		x.Sealed, x.Version = old.Sealed, old.Version
		if len(c.Jobs) == 0 {
			x.Jobs = old.Jobs
		}
	} else if len(c.Jobs) == 0 {
		x.Jobs = []string{"*"}
	}
	switch c.What {
	case WriteSecret_WHAT_PUT:
		x.Sealed, x.Version = c.Sealed, s.Index()
	case WriteSecret_WHAT_GRANT:
	case WriteSecret_WHAT_RESEAL:
		if c.Version != old.Version {
			return sheaf.Conflict.Errorf("secret %q was changed in the meantime", c.Name)
		}
		x.Sealed, x.UpdatedMs = c.Sealed, old.UpdatedMs
	case WriteSecret_WHAT_DELETE:
		s.DeleteSecret(old)
		return nil
	default:
		return fmt.Errorf("%w: WriteSecret %d", ErrUnknownCommand, c.What)
	}
	if len(x.Sealed) == 0 {
		return sheaf.Invalid.Errorf("secret %q has no value", c.Name)
	}
	s.PutSecret(x)
	return nil
}

func checkGrants(patterns []string) error {
	if len(patterns) > sheaf.MaxSecretGrants {
		return sheaf.Invalid.Errorf("a secret is granted to %d patterns of jobs", len(patterns)).WithField("jobs").
			WithLimit(fmt.Sprint(sheaf.MaxSecretGrants)).WithHint("write patterns that match more jobs")
	}
	for _, p := range patterns {
		if len(p) == 0 || len(p) > sheaf.MaxNameLen {
			return sheaf.Invalid.Errorf("pattern of job names %.24q is %d bytes long", p, len(p)).WithField("jobs").
				WithLimitf("1 to %d", sheaf.MaxNameLen).WithHint(`write a job's name, or a pattern as in "train-*"`)
		}
		if _, err := path.Match(p, ""); err != nil {
			return sheaf.Invalid.Errorf("%q is not a pattern of job names", p).WithField("jobs").
				WithHint(`write a job's name, or a pattern as in "train-*"`)
		}
	}
	return nil
}
