package server

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/sheaf-run/agent/internal/acl"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/leader"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// secretPrefix lets secret scanners recognize tokens in source code and logs.
	secretPrefix = "sheaf-"
	secretBytes  = 32 // of randomness
	// minSecret is the minimum length of a secret chosen by an operator: the length of a UUID.
	minSecret = 36
	maxSecret = 128
	// MaxTokenTTL is the maximum lifetime of a token that expires.
	MaxTokenTTL = 10 * 365 * 24 * time.Hour
	// resetFile is a file in the server's data directory. It contains the index that allows another bootstrap.
	resetFile        = "acl-bootstrap-reset"
	maxResetFileSize = 64 // maximum number of bytes read from it
)

func newSecret() string {
	var b [secretBytes]byte
	_, _ = rand.Read(b[:]) // never fails
	return secretPrefix + base64.RawURLEncoding.EncodeToString(b[:])
}

func newAccessor() string {
	var b [10]byte
	_, _ = rand.Read(b[:])
	return hex.EncodeToString(b[:])
}

// BootstrapACL creates the cluster's first management token. An empty secret is generated. A second call returns a
// Conflict that explains how to reset the bootstrap.
func (s *Server) BootstrapACL(ctx context.Context, secret string) (sheaf.Token, string, error) {
	if secret == "" {
		secret = newSecret()
	} else if err := checkSecret(secret); err != nil {
		return sheaf.Token{}, "", err
	}
	reset, err := s.resetIndex()
	if err != nil {
		return sheaf.Token{}, "", err
	}
	w := &fsm.WriteACL{Bootstrap: true, ResetIndex: reset}
	t, err := s.putToken(ctx, w, &fsm.ACLToken{Name: "the first token", Management: true}, secret)
	if err != nil {
		return sheaf.Token{}, "", err
	}
	if reset != 0 {
		if err := os.Remove(filepath.Join(s.config.DataDir, resetFile)); err != nil {
			s.config.Logger.Warn("cannot delete the bootstrap reset file", "error", err)
		}
	}
	s.config.Logger.Info("created the first management token", "accessor", t.Accessor, "again", reset != 0)
	return t, secret, nil
}

func checkSecret(secret string) error {
	if len(secret) < minSecret || len(secret) > maxSecret {
		return sheaf.Invalid.Errorf("the secret has %d characters", len(secret)).WithField("secret").
			WithLimitf("%d to %d characters", minSecret, maxSecret).WithHint("leave it out to generate one")
	}
	for _, c := range []byte(secret) {
		if c <= ' ' || c > '~' {
			return sheaf.Invalid.New("the secret has characters that are not allowed in a header").WithField("secret").
				WithHint("use ASCII letters, digits and punctuation")
		}
	}
	return nil
}

// resetIndex returns the index that an operator wrote into the reset file; 0 without the file.
func (s *Server) resetIndex() (uint64, error) {
	if s.config.DataDir == "" {
		return 0, nil
	}
	f, err := os.Open(filepath.Join(s.config.DataDir, resetFile))
	if errors.Is(err, os.ErrNotExist) {
		return 0, nil
	}
	if err != nil {
		return 0, fmt.Errorf("read the reset index: %w", err)
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, maxResetFileSize))
	if err != nil {
		return 0, fmt.Errorf("read the reset index: %w", err)
	}
	n, err := strconv.ParseUint(strings.TrimSpace(string(b)), 10, 64)
	if err != nil {
		return 0, sheaf.Conflict.Errorf("%s must contain only the reset index", f.Name()).WithField(resetFile).
			WithHint("write the number from the error of `agent acl bootstrap` into it")
	}
	return n, nil
}

// putToken adds a token to a change, applies the change, and returns the token.
func (s *Server) putToken(ctx context.Context, w *fsm.WriteACL, t *fsm.ACLToken, secret string) (sheaf.Token, error) {
	d := sha256.Sum256([]byte(secret))
	t.Accessor, t.SecretSha256 = newAccessor(), d[:]
	w.PutTokens = []*fsm.ACLToken{t}
	if _, err := s.write(ctx, w); err != nil {
		return sheaf.Token{}, err
	}
	got := s.store.Snapshot().Token(t.Accessor)
	if got == nil {
		return sheaf.Token{}, sheaf.Conflict.New("the token was deleted as soon as it was created")
	}
	return got.Public(), nil
}

// CreateToken creates a token with t's name, type and policies. It expires after ttl; 0 means never. CreateToken
// returns the secret, which cannot be read again, and for a global token the regions that do not have it yet: those that
// cannot be reached or are slow.
func (s *Server) CreateToken(ctx context.Context, t sheaf.Token,
	ttl time.Duration) (token sheaf.Token, secret string, behind []string, err error) {
	if t.Type != sheaf.TokenClient && t.Type != sheaf.TokenManagement {
		return token, "", nil, sheaf.Invalid.Errorf("unknown token type %q", t.Type).WithField("type").WithLimit("client or management")
	}
	if ttl < 0 || ttl > MaxTokenTTL || ttl > 0 && ttl < time.Second {
		return token, "", nil, sheaf.Invalid.Errorf("the token's TTL is %v", ttl).WithField("ttl").WithLimitf("1s to %v", MaxTokenTTL).
			WithHint("leave it out for a token that does not expire")
	}
	if t.Global && s.regions.federation == nil {
		return token, "", nil, sheaf.Invalid.New("this region is not in a federation, so no token is valid in others").WithField("global").
			WithHint("leave out -global, or add a federation block to the configuration of its servers")
	}
	c := &fsm.ACLToken{Name: t.Name, Management: t.Type == sheaf.TokenManagement, Policies: t.Policies, Global: t.Global}
	if ttl > 0 {
		c.ExpiresMs = max(s.AccessMs(), s.store.Snapshot().TimeMs()) + ttl.Milliseconds()
	}
	secret = newSecret()
	if token, err = s.putToken(ctx, &fsm.WriteACL{}, c, secret); err != nil {
		return token, "", nil, err
	}
	s.config.Logger.Info("created a token", "accessor", token.Accessor, "name", token.Name, "type", token.Type, "policies", token.Policies,
		"global", token.Global)
	if token.Global {
		behind = s.awaitReplication(ctx)
	}
	return token, secret, behind, nil
}

// DeleteToken revokes a token. In the authoritative region it revokes a global token everywhere, and in others only
// there.
func (s *Server) DeleteToken(ctx context.Context, accessor string) (uint64, error) {
	write := s.write
	if t := s.store.Snapshot().Token(accessor); t != nil && t.Global {
		write = s.writeReplicated
	}
	return write(ctx, &fsm.WriteACL{DeleteTokens: []string{accessor}})
}

// PutPolicy creates or replaces a policy. Its rules must parse.
func (s *Server) PutPolicy(ctx context.Context, p sheaf.Policy) (uint64, error) {
	if _, err := acl.Parse(p.Name, []byte(p.Rules)); err != nil {
		return 0, err
	}
	c := &fsm.ACLPolicy{Name: p.Name, Description: p.Description, Rules: p.Rules}
	return s.writeReplicated(ctx, &fsm.WriteACL{PutPolicies: []*fsm.ACLPolicy{c}})
}

// DeletePolicy deletes a policy. Tokens that name it lose its permissions.
func (s *Server) DeletePolicy(ctx context.Context, name string) (uint64, error) {
	return s.writeReplicated(ctx, &fsm.WriteACL{DeletePolicies: []string{name}})
}

// PutNamespace creates or replaces a namespace.
func (s *Server) PutNamespace(ctx context.Context, n sheaf.Namespace) (uint64, error) {
	if err := s.revokeOrphanedGrants(ctx); err != nil { // an earlier namespace may have had this name
		return 0, err
	}
	return s.writeReplicated(ctx, &fsm.WriteNamespace{Name: n.Name, Description: n.Description})
}

// DeleteNamespace deletes a namespace with its secrets, finished runs and join tokens. If a run is still active, it returns a
// Conflict that names the run.
func (s *Server) DeleteNamespace(ctx context.Context, name string) (uint64, error) {
	index, err := s.writeReplicated(ctx, &fsm.WriteNamespace{Name: name, Delete: true})
	if err == nil {
		_ = s.revokeOrphanedGrants(ctx) // the leader keeps trying
	}
	return index, err
}

func (s *Server) revokeOrphanedGrants(ctx context.Context) error {
	for _, command := range leader.OrphanedGrants(s.Snapshot()) {
		_, err := s.write(ctx, command)
		if err != nil && sheaf.ClassOf(err) != sheaf.NotFound { // the leader's loop may have been faster
			return err
		}
	}
	return nil
}

// writeReplicated applies a change that is replicated to other regions, and waits briefly until they have it.
func (s *Server) writeReplicated(ctx context.Context, c fsm.Body) (uint64, error) {
	index, err := s.write(ctx, c)
	if err == nil {
		s.awaitReplication(ctx)
	}
	return index, err
}

// write applies a command that does not concern a run.
func (s *Server) write(ctx context.Context, c fsm.Body) (uint64, error) {
	_, done, err := s.change(ctx, "", c)
	return done.Index, err
}
