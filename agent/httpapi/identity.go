package httpapi

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/sheaf-run/agent/agent/httpapi/proxy"
	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/internal/acl"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// Limits of the cache of callers.
const (
	// knownFor is how long an agent that is not a server trusts a server's answer about a token.
	knownFor = 30 * time.Second
	// maxKnown is how many tokens are cached, and how many joined sets of policies. When a cache is full, it is
	// emptied.
	maxKnown = 1024
	// askTimeout bounds a server's answer about a token.
	askTimeout = 5 * time.Second
	// maxSelf bounds the size of a server's answer about a token: 64 policies of 48 KiB.
	maxSelf = 8 << 20
	// maxTokenLen is longer than any secret; longer tokens are refused without hashing them.
	maxTokenLen = 256
)

// caller is the sender of a request.
type caller struct {
	acl       *acl.ACL
	rights    string // identifies the policies that acl was built from: equal rights mean an equal ACL
	anonymous bool
	token     *sheaf.Token
	policies  []sheaf.Policy
	until     time.Time // how long to trust this if no server answers; zero on servers
}

func (c *caller) fresh() bool { return time.Now().Before(c.until) }

// identities caches callers and the ACLs of sets of policies.
type identities struct {
	mu     sync.Mutex
	joined map[string]*acl.ACL
	known  map[[32]byte]*caller // only on agents that are not servers
}

// identify finds the caller that a secret belongs to. A server looks in its state. Other agents ask a server, and
// refuse the caller if none answers.
func (a *API) identify(ctx context.Context, secret string) (*caller, error) {
	if len(secret) > maxTokenLen {
		return nil, unknownToken()
	}
	if a.Server == nil {
		return a.identifyAfar(ctx, secret)
	}
	snap := a.Server.Snapshot()
	if secret == "" {
		return a.withPolicies(snap, &caller{anonymous: true}, []string{sheaf.AnonymousPolicy})
	}
	t := snap.TokenBySecret(sha256.Sum256([]byte(secret)))
	if t == nil {
		return nil, unknownToken()
	}
	if t.Expired(a.Server.AccessMs()) {
		return nil, sheaf.NoIdentity.New("the token expired at " + time.UnixMilli(t.ExpiresMs).UTC().Format(time.RFC3339)).
			WithField(api.HeaderToken).WithHint("an administrator can create a new one with `agent acl token create`")
	}
	show := t.Public()
	if t.Management {
		return &caller{acl: acl.Management, rights: "all", token: &show}, nil
	}
	return a.withPolicies(snap, &caller{token: &show}, sharedPolicies(snap, t))
}

func unknownToken() error {
	return sheaf.NoIdentity.New("the token is not known").WithField(api.HeaderToken).
		WithHint("it may be deleted or belong to another cluster: check SHEAF_TOKEN, -token and the token file in the configuration folder")
}

// withPolicies sets the caller's rights from the policies with these names, ignoring those that do not exist.
func (a *API) withPolicies(snap *state.Snapshot, c *caller, names []string) (*caller, error) {
	c.policies = []sheaf.Policy{}
	for _, name := range names {
		if p := snap.Policy(name); p != nil {
			c.policies = append(c.policies, showPolicy(p))
		}
	}
	var err error
	c.acl, c.rights, err = a.ids.join(c.policies)
	return c, err
}

// join returns the ACL of a set of policies. It fails if one cannot be parsed: leaving it out could drop a deny rule.
func (x *identities) join(policies []sheaf.Policy) (*acl.ACL, string, error) {
	var b strings.Builder
	for _, p := range policies {
		fmt.Fprintf(&b, "%s@%d ", p.Name, p.Modified)
	}
	key := b.String()
	x.mu.Lock()
	defer x.mu.Unlock()
	if got := x.joined[key]; got != nil {
		return got, key, nil
	}
	parsed := make([]*acl.Policy, 0, len(policies))
	for _, p := range policies {
		one, err := acl.Parse(p.Name, []byte(p.Rules))
		if err != nil {
			return nil, "", sheaf.Denied.Errorf("policy %q of this token cannot be read by this version", p.Name).WithCause(err).
				WithField(api.HeaderToken).WithHint("correct it with `agent acl policy apply`")
		}
		parsed = append(parsed, one)
	}
	if x.joined == nil || len(x.joined) >= maxKnown {
		x.joined = map[string]*acl.ACL{}
	}
	x.joined[key] = acl.Join(parsed...)
	return x.joined[key], key, nil
}

func (x *identities) recall(key [32]byte) *caller {
	x.mu.Lock()
	defer x.mu.Unlock()
	if c := x.known[key]; c != nil && c.fresh() {
		return c
	}
	return nil
}

func (x *identities) remember(key [32]byte, c *caller) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.known == nil || len(x.known) >= maxKnown {
		x.known = map[[32]byte]*caller{}
	}
	x.known[key] = c
}

// identifyAfar asks a server for the caller that a secret belongs to.
func (a *API) identifyAfar(ctx context.Context, secret string) (*caller, error) {
	key := sha256.Sum256([]byte(secret))
	if c := a.ids.recall(key); c != nil {
		return c, nil
	}
	self, err := a.askSelf(ctx, secret)
	if err != nil {
		return nil, err
	}
	c := &caller{token: self.Token, policies: self.Policies, anonymous: self.Token == nil, until: time.Now().Add(knownFor)}
	if self.Token != nil && self.Token.Type == sheaf.TokenManagement {
		c.acl, c.rights = acl.Management, "all"
	} else if c.acl, c.rights, err = a.ids.join(self.Policies); err != nil {
		return nil, err
	}
	if self.Token != nil && self.Token.Expires != nil && self.Token.Expires.Before(c.until) {
		c.until = *self.Token.Expires
	}
	a.ids.remember(key, c)
	return c, nil
}

func (a *API) askSelf(ctx context.Context, secret string) (*api.ACLSelf, error) {
	refuse := func(err error) (*api.ACLSelf, error) {
		return nil, sheaf.Unavailable.New("no server can verify the token").WithCause(err).
			WithHint("try again; agents refuse all requests until a server answers")
	}
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	req, err := proxy.NewRequest(ctx, http.MethodGet, "/v1/acl/self", secret, nil)
	if err != nil {
		return refuse(err)
	}
	resp, err := a.proxy.ServerTransport().RoundTrip(req)
	if err != nil {
		return refuse(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxSelf))
	if err != nil {
		return refuse(err)
	}
	if resp.StatusCode != http.StatusOK {
		said := new(sheaf.Error)
		if json.Unmarshal(body, said) == nil && resp.StatusCode == http.StatusUnauthorized {
			return nil, said
		}
		return refuse(errors.New("it answered " + resp.Status + ": " + said.Msg))
	}
	self := new(api.ACLSelf)
	if err := json.Unmarshal(body, self); err != nil {
		return refuse(err)
	}
	return self, nil
}
