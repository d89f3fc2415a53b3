// Package secret keeps the secrets of a client's runs: values in memory, files on a memory file system, and
// nothing on disk. It also masks them in logs and messages.
package secret

import (
	"bytes"
	"path"
	"slices"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// Set holds the secrets of a run's task. It is immutable and safe for concurrent use.
type Set struct {
	values map[string]sheaf.Secret
	env    []string // NAME=value, sorted
	// For stdout, and for stderr and messages. Each is nil if there is nothing to mask.
	results, matcher *matcher
}

// NewSet returns the secrets of a task from a server's response. It fails if a secret is missing or cannot be a
// variable.
func NewSet(job *sheaf.Job, received []*wire.SecretValue) (*Set, error) {
	s := &Set{values: map[string]sheaf.Secret{}}
	var values [][]byte
	for _, v := range received {
		s.values[v.GetName()] = sheaf.NewSecret(v.GetValue())
		values = append(values, v.GetValue())
	}
	for _, name := range job.SecretNames() {
		if _, ok := s.values[name]; !ok {
			return nil, sheaf.Internal.Errorf("the server did not send secret %q", name)
		}
	}
	for _, t := range job.Task.Secrets {
		if t.Env == "" {
			continue
		}
		v := s.values[t.Name].Reveal()
		if bytes.IndexByte(v, 0) >= 0 {
			return nil, sheaf.Invalid.Errorf("secret %q contains a NUL character, which a variable cannot hold", t.Name).
				WithField("task.secrets").WithHint("make it a file")
		}
		s.env = append(s.env, t.Env+"="+string(v))
	}
	slices.Sort(s.env)
	s.results, s.matcher = newMatcher(maskable(values, minMasked)), newMatcher(maskable(values, 1))
	return s, nil
}

// Env adds the task's secret variables to env. env is sorted and stays so.
func (s *Set) Env(env []string) []string {
	if s == nil || len(s.env) == 0 {
		return env
	}
	env = append(env, s.env...)
	slices.Sort(env)
	return env
}

// Registry returns the credentials for the registry of the task's image; nil if there are none.
func (s *Set) Registry(task *sheaf.Task) []byte {
	if s == nil {
		return nil
	}
	name, _ := task.Config[sheaf.RegistrySecret].(string)
	return s.values[name].Reveal()
}

// Masker returns a masker for one stream.
func (s *Set) Masker(isStderr bool) *Masker {
	switch {
	case s == nil:
		return &Masker{}
	case isStderr:
		return &Masker{m: s.matcher}
	}
	return &Masker{m: s.results}
}

// Mask returns a string with its secrets replaced by ***.
func (s *Set) Mask(text string) string {
	if s == nil || s.matcher == nil {
		return text
	}
	k := s.Masker(true)
	out := append([]byte(nil), k.Write([]byte(text))...)
	return string(append(out, k.Flush()...))
}

// FileVariable is the prefix of the variables that hold the paths of secrets' files.
const FileVariable = "SHEAF_SECRET_"

// directories returns the directories of the task's secret files, as the task sees them, sorted.
func directories(task *sheaf.Task) []string {
	var dirs []string
	for _, t := range task.Secrets {
		if t.File != "" {
			dirs = append(dirs, path.Dir(t.File))
		}
	}
	slices.Sort(dirs)
	return slices.Compact(dirs)
}

// HasFiles reports whether a task has secrets as files.
func HasFiles(task *sheaf.Task) bool {
	return slices.ContainsFunc(task.Secrets, func(t sheaf.TaskSecret) bool { return t.File != "" })
}

// Withheld replaces the log of an execution if its secrets could not be read again after a restart of the
// agent, so that the log could not be masked.
const Withheld = "\n[… output withheld: the job's secrets could not be read to mask them …]\n"

// Needed reports whether a job uses secrets.
func Needed(job *sheaf.Job) bool { return len(job.SecretNames()) > 0 }
