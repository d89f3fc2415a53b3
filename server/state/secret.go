package state

import (
	"iter"
	"time"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/sheaf"
)

// Secret is a secret in the log, which holds its value only in sealed form. A Secret in a snapshot never changes.
type Secret struct {
	Namespace string   `json:"namespace"`
	Name      string   `json:"name"`
	Jobs      []string `json:"jobs"` // patterns for the names of the jobs that may use it
	Sealed    []byte   `json:"sealed"`
	Version   uint64   `json:"version"` // index of the entry that set the value
	CreatedMs int64    `json:"created"` // cluster time
	UpdatedMs int64    `json:"updated"` // last change of the value or the grants
	Modified  uint64   `json:"modified"`
}

// Stub returns the readable part of the secret.
func (s *Secret) Stub() sheaf.SecretStub {
	return sheaf.SecretStub{
		Namespace: s.Namespace, Name: s.Name, Jobs: s.Jobs, Version: s.Version,
		Created: time.UnixMilli(s.CreatedMs).UTC(), Updated: time.UnixMilli(s.UpdatedMs).UTC(),
	}
}

func secretKey(namespace, name string) []byte { return append(nameKey(namespace), nameKey(name)...) }

// Secret returns the secret with that name, or nil.
func (v *view) Secret(namespace, name string) *Secret {
	return first[*Secret](v, tableSecrets, byID, secretKey(namespace, name))
}

// Secrets returns all secrets, by namespace and name.
func (s *Snapshot) Secrets() iter.Seq[*Secret] { return scan[*Secret](s, tableSecrets, byID, nil) }

// WatchSecrets returns a channel that is closed when any secret changes.
func (s *Snapshot) WatchSecrets() <-chan struct{} { return s.watch(tableSecrets) }

// MissingSecret returns the first secret that a job uses without a grant, or "". Secrets of other namespaces do not
// count, whatever their grants.
func (s *Snapshot) MissingSecret(job *sheaf.Job) string {
	return firstMissingSecret(job, job.SecretNames(), s.Secret)
}

// MissingJobSecret is like [Snapshot.MissingSecret], but includes the secrets of notifications.
func (v *view) MissingJobSecret(job *sheaf.Job) string {
	names := job.SecretNames()
	if v.Level() >= level.Starts {
		names = append(names, job.NotifySecretNames()...)
	}
	return firstMissingSecret(job, names, v.Secret)
}

func firstMissingSecret(job *sheaf.Job, names []string, find func(namespace, name string) *Secret) string {
	for _, name := range names {
		if x := find(job.Namespace, name); x == nil || !sheaf.GrantedTo(x.Jobs, job.Name) {
			return name
		}
	}
	return ""
}

// PutSecret stores x. The caller must not change x afterwards.
func (t *Txn) PutSecret(x *Secret) {
	x.Modified = t.meta.Index
	must(t.mem.Insert(tableSecrets, x))
}

// DeleteSecret removes a secret.
func (t *Txn) DeleteSecret(x *Secret) { must(t.mem.Delete(tableSecrets, x)) }
