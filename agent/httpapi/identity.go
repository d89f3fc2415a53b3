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
	// callerCacheTTL is how long an agent that is not a server trusts a server's response about a token.
	callerCacheTTL = 30 * time.Second
	// maxCacheEntries is how many tokens are cached, and how many joined sets of policies. When a cache is full, it is
	// emptied.
	maxCacheEntries = 1024
	// identifyTimeout bounds a server's response about a token.
	identifyTimeout = 5 * time.Second
	// catchUpWait is how long a restarted server delays that response. It leaves the asking agent time to turn to another server.
	catchUpWait = 2 * time.Second
	// maxSelfResponseBytes bounds the size of a server's response about a token: 64 policies of 48 KiB.
	maxSelfResponseBytes = 8 << 20
	// maxTokenLen is longer than any secret; longer tokens are rejected without hashing them.
	maxTokenLen = 256
)

// caller is the sender of a request.
type caller struct {
	acl       *acl.ACL
	policyKey string // identifies the policies that acl was built from: equal keys mean an equal ACL
	anonymous bool
	token     *sheaf.Token
	policies  []sheaf.Policy
	expires   time.Time // how long to trust this if no server responds; zero on servers
}

func (c *caller) fresh() bool { return time.Now().Before(c.expires) }

// identityCache caches callers and the ACLs of sets of policies.
type identityCache struct {
	mu      sync.Mutex
	acls    map[string]*acl.ACL
	callers map[[32]byte]*caller // only on agents that are not servers
}

// identify finds the caller that a secret belongs to. A server reads its state. Other agents query a server, and reject the
// caller if none responds.
func (a *API) identify(ctx context.Context, secret string) (*caller, error) {
	if len(secret) > maxTokenLen {
		return nil, unknownToken()
	}
	if a.Server == nil {
		return a.identifyRemote(ctx, secret)
	}
	ctx, cancel := context.WithTimeout(ctx, catchUpWait)
	defer cancel()
	if err := a.Server.VerifyStale(ctx); err != nil { // until then, the state may have deleted tokens and lack new ones
		return nil, err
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
			WithField(api.HeaderToken).WithHint("run `agent login`, or have an administrator run `agent acl token create`")
	}
	token := t.Public()
	if t.Management {
		return &caller{acl: acl.Management, policyKey: "all", token: &token}, nil
	}
	return a.withPolicies(snap, &caller{token: &token}, effectivePolicies(snap, t))
}

func unknownToken() error {
	return sheaf.NoIdentity.New("the token is not known").WithField(api.HeaderToken).
		WithHint("it may have expired (run `agent login`), be deleted or belong to another cluster: " +
			"check SHEAF_TOKEN, -token and the token file in the configuration directory")
}

// withPolicies sets the caller's permissions from the policies with these names, ignoring those that do not exist.
func (a *API) withPolicies(snap *state.Snapshot, c *caller, names []string) (*caller, error) {
	c.policies = []sheaf.Policy{}
	for _, name := range names {
		if p := snap.Policy(name); p != nil {
			c.policies = append(c.policies, toAPIPolicy(p))
		}
	}
	var err error
	c.acl, c.policyKey, err = a.identities.join(c.policies)
	return c, err
}

// join returns the ACL of a set of policies. It fails if one cannot be parsed: leaving it out could drop a deny rule.
func (x *identityCache) join(policies []sheaf.Policy) (*acl.ACL, string, error) {
	var b strings.Builder
	for _, p := range policies {
		fmt.Fprintf(&b, "%s@%d ", p.Name, p.Modified)
	}
	key := b.String()
	x.mu.Lock()
	defer x.mu.Unlock()
	if got := x.acls[key]; got != nil {
		return got, key, nil
	}
	parsed := make([]*acl.Policy, 0, len(policies))
	for _, p := range policies {
		policy, err := acl.Parse(p.Name, []byte(p.Rules))
		if err != nil {
			return nil, "", sheaf.Denied.Errorf("policy %q of this token cannot be read by this version", p.Name).WithCause(err).
				WithField(api.HeaderToken).WithHint("correct it with `agent acl policy apply`")
		}
		parsed = append(parsed, policy)
	}
	if x.acls == nil || len(x.acls) >= maxCacheEntries {
		x.acls = map[string]*acl.ACL{}
	}
	x.acls[key] = acl.Join(parsed...)
	return x.acls[key], key, nil
}

func (x *identityCache) get(key [32]byte) *caller {
	x.mu.Lock()
	defer x.mu.Unlock()
	if c := x.callers[key]; c != nil && c.fresh() {
		return c
	}
	return nil
}

func (x *identityCache) put(key [32]byte, c *caller) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.callers == nil || len(x.callers) >= maxCacheEntries {
		x.callers = map[[32]byte]*caller{}
	}
	x.callers[key] = c
}

// identifyRemote queries a server for the caller that a secret belongs to.
func (a *API) identifyRemote(ctx context.Context, secret string) (*caller, error) {
	key := sha256.Sum256([]byte(secret))
	if c := a.identities.get(key); c != nil {
		return c, nil
	}
	self, err := a.fetchSelf(ctx, secret)
	if err != nil {
		return nil, err
	}
	c := &caller{token: self.Token, policies: self.Policies, anonymous: self.Token == nil, expires: time.Now().Add(callerCacheTTL)}
	if self.Token != nil && self.Token.Type == sheaf.TokenManagement {
		c.acl, c.policyKey = acl.Management, "all"
	} else if c.acl, c.policyKey, err = a.identities.join(self.Policies); err != nil {
		return nil, err
	}
	if self.Token != nil && self.Token.Expires != nil && self.Token.Expires.Before(c.expires) {
		c.expires = *self.Token.Expires
	}
	a.identities.put(key, c)
	return c, nil
}

func (a *API) fetchSelf(ctx context.Context, secret string) (*api.ACLSelf, error) {
	unavailable := func(err error) (*api.ACLSelf, error) {
		return nil, sheaf.Unavailable.New("no server can verify the token").WithCause(err).
			WithHint("try again; agents reject all requests until a server responds")
	}
	ctx, cancel := context.WithTimeout(ctx, identifyTimeout)
	defer cancel()
	req, err := proxy.NewRequest(ctx, http.MethodGet, "/v1/acl/self", secret, nil)
	if err != nil {
		return unavailable(err)
	}
	resp, err := a.proxy.ServerTransport().RoundTrip(req)
	if err != nil {
		return unavailable(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxSelfResponseBytes))
	if err != nil {
		return unavailable(err)
	}
	if resp.StatusCode != http.StatusOK {
		remoteErr := new(sheaf.Error)
		if json.Unmarshal(body, remoteErr) == nil && resp.StatusCode == http.StatusUnauthorized {
			return nil, remoteErr
		}
		return unavailable(errors.New("it answered " + resp.Status + ": " + remoteErr.Msg))
	}
	self := new(api.ACLSelf)
	if err := json.Unmarshal(body, self); err != nil {
		return unavailable(err)
	}
	return self, nil
}
