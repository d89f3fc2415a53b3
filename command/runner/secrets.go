package runner

import (
	"bytes"
	"context"
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/internal/durable"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/userfiles/userfile"
)

// The agent in this process holds the values of -secret in memory. Its log, which may be on disk, gets a placeholder for each. Reuse ends
// when a secret is stored again, so that is done only if a fingerprint in the state shows another value.

const (
	placeholder      = "held in memory"
	fingerprintsFile = "secret-fingerprints.json"
	// hashRounds makes guessing a value from its fingerprint slow.
	hashRounds = 600_000
)

// readSecrets returns the values of -secret, and checks that the jobs need no others.
func (r *Runner) readSecrets(jobs []*sheaf.Job) (map[string][]byte, error) {
	if r.On.Standing {
		if len(r.Secrets) > 0 {
			return nil, exit.Usagef("-secret is for a temporary cluster\nstore it in yours: agent secret put NAME -from-file FILE")
		}
		return nil, nil
	}
	values := map[string][]byte{}
	for _, assignment := range r.Secrets {
		name, file, _ := strings.Cut(assignment, "=")
		if file == "" || sheaf.CheckName("secret", name) != nil { // the argument may be the value itself, so it is not repeated
			return nil, exit.Usagef("-secret takes NAME=FILE, with the name of a secret block")
		}
		value, err := userfile.Read(userfile.ExpandHome(file), r.UI.Stdin, sheaf.MaxSecret+1)
		switch {
		case os.IsNotExist(err):
			return nil, exit.Usagef("-secret %s: there is no such file\nname a file with the value, or - for stdin", name)
		case err != nil:
			return nil, exit.Usagef("-secret %s: %v", name, err)
		case len(value) == 0 || len(value) > sheaf.MaxSecret:
			return nil, exit.Usagef("-secret %s: the value must have 1 to %d bytes", name, sheaf.MaxSecret)
		}
		values[name] = value
	}
	for _, job := range jobs {
		for _, name := range slices.Concat(job.SecretNames(), job.NotifySecretNames()) {
			if values[name] == nil && !r.DryRun {
				return nil, exit.Usagef("job %q needs the secret %q\nadd -secret %s=FILE", job.Name, name, name)
			}
		}
	}
	return values, nil
}

// fingerprint identifies the value of a secret.
type fingerprint struct {
	Salt string `json:"salt"`
	Hash []byte `json:"hash"`
}

func newFingerprint(value []byte, salt string) (fingerprint, error) {
	hash, err := pbkdf2.Key(sha256.New, string(value), []byte(salt), hashRounds, sha256.Size)
	return fingerprint{salt, hash}, err
}

// registerSecrets stores the placeholders of the secrets that are new or have changed.
func (s *session) registerSecrets(ctx context.Context, values map[string][]byte) error {
	known, file := map[string]fingerprint{}, ""
	if s.state != nil && len(values) > 0 {
		file = filepath.Join(s.state.Path, fingerprintsFile)
		data, _ := os.ReadFile(file) // without it, all have changed
		if json.Unmarshal(data, &known) != nil || known == nil {
			known = map[string]fingerprint{}
		}
	}
	client, namespace := s.conn.Client(), s.pipeline.Jobs[0].Namespace
	for _, name := range slices.Sorted(maps.Keys(values)) {
		if _, _, err := client.Secret(ctx, namespace, name, api.Read{}); err == nil && known[name].matches(values[name]) {
			continue
		}
		// The old fingerprint goes first. After a kill it could otherwise vouch for runs with the new value.
		delete(known, name)
		err := saveFingerprints(file, known)
		if err == nil {
			_, err = client.PutSecret(ctx, namespace, name, api.SecretPut{Value: []byte(placeholder)})
		}
		if err == nil && file != "" {
			known[name], err = newFingerprint(values[name], rand.Text())
		}
		if err == nil {
			err = saveFingerprints(file, known)
		}
		if err != nil {
			return fmt.Errorf("-secret %s: %w", name, err)
		}
	}
	return nil
}

func (f fingerprint) matches(value []byte) bool {
	if f.Salt == "" {
		return false
	}
	now, err := newFingerprint(value, f.Salt)
	return err == nil && bytes.Equal(now.Hash, f.Hash)
}

func saveFingerprints(file string, all map[string]fingerprint) error {
	if file == "" {
		return nil
	}
	data, err := json.Marshal(all)
	if err != nil {
		return err
	}
	return durable.WriteFile(file, data)
}
