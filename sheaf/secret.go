package sheaf

import (
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"path"
	"slices"
	"time"
)

// Limits on secrets.
const (
	// MaxSecret is the maximum size of a secret's value, in bytes. Sealed and with its name, it fits an entry of the
	// servers' log, and credentials are smaller.
	MaxSecret = 32 << 10
	// MaxSecretGrants is the maximum number of job name patterns of one secret.
	MaxSecretGrants = 64
	// MaxTaskSecrets is the maximum number of secrets that a task may use.
	MaxTaskSecrets = 32
)

// RegistrySecret is the argument of a driver's config that names the secret with the image registry's credentials.
const RegistrySecret = "registry_secret"

// redacted replaces the value of a secret in all output.
const redacted = "(redacted)"

// Secret is the value of a secret. Formatting, encoding and logging never reveal it; only Reveal does.
type Secret struct{ value []byte }

// NewSecret returns a secret. It takes ownership of value.
func NewSecret(value []byte) Secret { return Secret{value} }

// Reveal returns the value. The caller must not modify it.
func (s Secret) Reveal() []byte { return s.value }

// String implements fmt.Stringer.
func (s Secret) String() string { return redacted }

// Format implements fmt.Formatter, for every verb.
func (s Secret) Format(f fmt.State, _ rune) { _, _ = io.WriteString(f, redacted) }

// MarshalJSON implements json.Marshaler.
func (s Secret) MarshalJSON() ([]byte, error) { return json.Marshal(redacted) }

// MarshalText implements encoding.TextMarshaler.
func (s Secret) MarshalText() ([]byte, error) { return []byte(redacted), nil }

// LogValue implements slog.LogValuer.
func (s Secret) LogValue() slog.Value { return slog.StringValue(redacted) }

// TaskSecret makes a secret available to a task, as a variable or as a file. Exactly one of Env and File is set.
type TaskSecret struct {
	Name string `json:"name"`           // of a secret in the job's namespace
	Env  string `json:"env,omitempty"`  // name of the variable
	File string `json:"file,omitempty"` // absolute, clean; its directory contains only secrets
}

// SecretStub is the metadata of a secret, without its value.
type SecretStub struct {
	Namespace string    `json:"namespace"` // whose jobs may use it
	Name      string    `json:"name"`      // unique in the namespace
	Jobs      []string  `json:"jobs"`      // name patterns of the jobs that may use it; "*" allows all jobs
	Version   uint64    `json:"version"`   // increases with each change of the value and is never reused
	Created   time.Time `json:"created"`   // time of creation
	Updated   time.Time `json:"updated"`   // time of the last change
}

// GrantedTo reports whether the patterns allow a job of the secret's namespace to use it.
func GrantedTo(patterns []string, job string) bool {
	for _, p := range patterns {
		if ok, err := path.Match(p, job); ok && err == nil {
			return true
		}
	}
	return false
}

// SecretNames returns the names of the secrets that a job uses, each once, in the order of first use.
func (j *Job) SecretNames() []string {
	var names []string
	add := func(name string) {
		if name != "" && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	tasks := []*Task{&j.Task}
	if j.Reduce != nil {
		tasks = append(tasks, &j.Reduce.Task)
	}
	for _, t := range tasks {
		for _, s := range t.Secrets {
			add(s.Name)
		}
		if name, ok := t.Config[RegistrySecret].(string); ok {
			add(name)
		}
	}
	return names
}

// Notifies reports whether a receiver subscribes to an event of the job.
func (j *Job) Notifies(event string) bool {
	return j != nil && slices.ContainsFunc(j.Notify, func(n Notify) bool { return slices.Contains(n.On, event) })
}

// NotifySecretNames returns the names of the secrets that servers use for a job's notifications, each once. They never reach
// a client.
func (j *Job) NotifySecretNames() []string {
	var names []string
	for _, n := range j.Notify {
		for _, name := range []string{n.URLSecret, n.KeySecret} {
			if name != "" && !slices.Contains(names, name) {
				names = append(names, name)
			}
		}
	}
	return names
}
