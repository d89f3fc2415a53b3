package httpapi_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sheaf-run/agent/agent"
	"github.com/sheaf-run/agent/agent/httpapi"
	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/internal/acl"
	"github.com/sheaf-run/agent/sheaf"
)

const firstSecret = "11111111-2222-3333-4444-555555555555"

// startAgentWithACLs starts a dev agent with ACLs, bootstrapped.
func startAgentWithACLs(t *testing.T) *testAgent {
	t.Helper()
	return startAgent(t, withACLs)
}

func withACLs(c *agent.Config) { c.ACL = &agent.ACLConfig{Enabled: true} }

func (s *testAgent) clientFor(secret string) *api.Client {
	s.t.Helper()
	c, err := api.New(api.Config{Address: s.base, Token: secret, Region: s.region})
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(c.Close)
	return c
}

// callAs sends a request with a token, and stops reading the response after its first bytes.
func (s *testAgent) callAs(method, path, body, secret string) (int, http.Header, string) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, method, s.url(path), strings.NewReader(body))
	if err != nil {
		s.t.Fatal(err)
	}
	if body != "" {
		req.Header.Set("Content-Type", "application/json")
	}
	if secret != "" {
		req.Header.Set("X-Sheaf-Token", secret)
	}
	resp, err := s.http.Do(req)
	if err != nil {
		s.t.Fatal(err)
	}
	defer resp.Body.Close()
	b := make([]byte, 4096)
	n := 0
	if resp.StatusCode >= 400 {
		n, _ = io.ReadFull(resp.Body, b)
	}
	return resp.StatusCode, resp.Header, string(b[:n])
}

// grant creates a token with a policy of these rules.
func (s *testAgent) grant(name, rules string) string {
	s.t.Helper()
	ctx := context.Background()
	root := s.clientFor(firstSecret)
	if err := root.PutPolicy(ctx, name, api.PolicyRequest{Rules: rules}); err != nil {
		s.t.Fatal(err)
	}
	created, err := root.CreateToken(ctx, api.TokenRequest{Name: name, Type: sheaf.TokenClient, Policies: []string{name}})
	if err != nil {
		s.t.Fatal(err)
	}
	return created.Secret
}

// rulesFor returns a policy with one capability.
func rulesFor(c acl.Capability) string {
	block := `namespace "*"`
	switch c {
	case acl.ReadNodes, acl.WriteNodes:
		block = "node"
	case acl.ReadAgent, acl.WriteAgent:
		block = "agent"
	case acl.ReadOperator, acl.Operate, acl.ManageNamespaces:
		block = "operator"
	}
	return fmt.Sprintf("%s { capabilities = [%q] }", block, c)
}

// TestEveryEndpointIsGuarded walks through the table of endpoints, so it covers new ones: each rejects requests without
// a token, with an unknown or an expired one, and with every capability but its own.
func TestEveryEndpointIsGuarded(t *testing.T) { startAgentWithACLs(t).testEndpointACLs(t) }

// TestEveryEndpointIsGuardedAcrossRegions: nobody reaches an endpoint through another region that they could not reach directly.
func TestEveryEndpointIsGuardedAcrossRegions(t *testing.T) {
	viaOtherRegion(t, withACLs).testEndpointACLs(t)
}

func (s *testAgent) testEndpointACLs(t *testing.T) {
	ctx := context.Background()
	root := s.clientFor(firstSecret)
	if _, err := root.BootstrapACL(ctx, firstSecret); err != nil {
		t.Fatal(err)
	}
	all := append(append([]acl.Capability{}, acl.Global...), acl.Namespaced...)
	tokens := map[acl.Capability]string{}
	for _, c := range all {
		if c != acl.ManageACL {
			tokens[c] = s.grant("only-"+string(c), rulesFor(c))
		}
	}
	tokens[acl.ManageACL] = firstSecret
	short, err := root.CreateToken(ctx,
		api.TokenRequest{Type: sheaf.TokenClient, Policies: []string{"only-" + string(acl.ReadJobs)}, TTL: sheaf.Duration(time.Second)})
	if err != nil {
		t.Fatal(err)
	}
	for deadline := time.Now().Add(time.Minute); ; {
		status, _, body := s.callAs("GET", "/v1/jobs", "", short.Secret)
		if status == http.StatusUnauthorized {
			if !strings.Contains(body, "the token expired at") {
				t.Errorf("expired token: got %s, want its expiry in the error", body)
			}
			break
		}
		if time.Now().After(deadline) {
			t.Fatalf("token with a TTL of 1s: got status %d, want 401", status)
		}
	}
	seen := 0
	var open []string
	for _, e := range httpapi.Table() {
		path := strings.NewReplacer("{job}", "nope", "{n}", "0", "{pool}", "nope", "{node}", "nope", "{name}", "nope", "{accessor}", "nope",
			"{cluster_token}", "nope", "{member}", "nope", "{join_token}",
			"nope", "{namespace}",
			"nope", "{secret}", "nope", "{profile}", "nope").Replace(e.Path)
		if strings.Contains(path, "{") {
			t.Errorf("%s %s: the test does not know how to fill in its path", e.Method, e.Path)
		}
		endpoint := e.Method + " " + e.Path
		if e.Capability == acl.Anyone {
			open = append(open, endpoint)
			if status, _, body := s.callAs(e.Method, path, "", ""); status == http.StatusUnauthorized || status == http.StatusForbidden {
				t.Errorf("%s is open to anyone: got %d %s, want no 401 or 403", endpoint, status, body)
			}
			continue
		}
		seen++
		for name, secret := range map[string]string{"no token": "", "an unknown token": "sheaf-unknown", "an expired token": short.Secret,
			"a token of 10,000 letters": strings.Repeat("x", 10_000)} {
			status, header, body := s.callAs(e.Method, path, "", secret)
			if status != http.StatusUnauthorized || header.Get("WWW-Authenticate") == "" ||
				header.Get("Content-Type") != "application/problem+json" || !strings.Contains(body, `"hint"`) {
				t.Errorf("%s with %s: got %d %s, want a 401 problem with a hint", endpoint, name, status, body)
			}
		}
		for c, secret := range tokens {
			status, _, body := s.callAs(e.Method, path, "", secret)
			rejected := status == http.StatusUnauthorized || status == http.StatusForbidden
			switch {
			case c == acl.ManageACL || c == e.Capability:
				if rejected {
					t.Errorf("%s needs %s: with %s got %d %s, want access", endpoint, e.Capability, c, status, body)
				}
			case status != http.StatusForbidden || !strings.Contains(body, "lacks "+string(e.Capability)):
				t.Errorf("%s needs %s: with %s got %d %s, want 403", endpoint, e.Capability, c, status, body)
			}
		}
	}
	slices.Sort(open)
	if want := []string{"GET /livez", "GET /readyz", "GET /v1/acl/providers", "GET /v1/acl/self", "GET /v1/agent/health",
		"GET /v1/openapi.json", "GET /v1/regions", "POST /v1/acl/bootstrap", "POST /v1/acl/login",
		"POST /v1/acl/login/device"}; !slices.Equal(open, want) {
		t.Errorf("got open endpoints %v, want %v", open, want)
	}
	if seen < 30 {
		t.Fatalf("got %d guarded endpoints, want at least 30", seen)
	}
}

// TestNamespacesAreIsolated: a caller that may not read a namespace learns nothing about its contents.
func TestNamespacesAreIsolated(t *testing.T) {
	s := startAgentWithACLs(t)
	ctx := context.Background()
	root := s.clientFor(firstSecret)
	created, err := root.BootstrapACL(ctx, "")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := root.BootstrapACL(ctx, firstSecret); sheaf.ClassOf(err) != sheaf.Conflict ||
		!strings.Contains(err.Error(), "reset index") {
		t.Errorf("second bootstrap: got %v, want a conflict", err)
	}
	if strings.Contains(created.Accessor, created.Secret) || len(created.Secret) < 40 {
		t.Errorf("got token %+v, want a long secret that is not in the accessor", created)
	}
	root = s.clientFor(created.Secret)
	for _, ns := range []string{"red", "blue"} {
		if err := root.PutNamespace(ctx, ns, api.NamespaceRequest{Description: ns}); err != nil {
			t.Fatal(err)
		}
	}
	token := func(name, rules string) string {
		if err := root.PutPolicy(ctx, name, api.PolicyRequest{Rules: rules}); err != nil {
			t.Fatal(err)
		}
		return requestToken(t, root, name)
	}
	redToken, readerToken := token("red", `namespace "red" { policy = "write" }`),
		token("looker", `namespace "red" { capabilities = ["read-jobs"] }`)
	red, reader := s.clientFor(redToken), s.clientFor(readerToken)
	submit := func(secret, id, namespace string) (int, string) {
		job := strings.Replace(mockJob("noop", 2), "{", fmt.Sprintf(`{"namespace":%q,`, namespace), 1)
		status, _, body := s.callAs("PUT", "/v1/jobs", fmt.Sprintf(`{"id":%q,"job":%s}`, id, job), secret)
		return status, body
	}
	for _, c := range []struct {
		secret, id, namespace string
		status                int
		wantBody              string
	}{
		{redToken, "red-1", "red", 200, ""},
		{redToken, "blue-0", "blue", 403, `lacks submit-jobs in namespace \"blue\"`},
		{redToken, "x", "green", 403, `lacks submit-jobs in namespace \"green\"`}, // as if it existed
		{created.Secret, "x", "green", 404, `"hint":"known: blue, default, red;`},
		{created.Secret, "blue-1", "blue", 200, ""},
		{readerToken, "red-2", "red", 403, "lacks submit-jobs"},
	} {
		if status, body := submit(c.secret, c.id, c.namespace); status != c.status || !strings.Contains(body, c.wantBody) {
			t.Errorf("submit %s to %s: got %d %s, want %d", c.id, c.namespace, status, body, c.status)
		}
	}
	in := func(namespace string) api.Read {
		return api.Read{Params: map[string][]string{"namespace": {namespace}}}
	}
	list := func(c *api.Client, namespace string) string {
		runs, _, err := c.Runs(ctx, in(namespace))
		if err != nil {
			return string(sheaf.ClassOf(err))
		}
		var ids []string
		for _, r := range runs {
			ids = append(ids, string(r.ID))
		}
		return strings.Join(ids, " ")
	}
	for _, c := range []struct {
		who        *api.Client
		name, want string
	}{
		{root, "*", "blue-1 red-1"}, {root, "red", "red-1"}, {root, "", ""},
		{red, "*", "red-1"}, {red, "red", "red-1"}, {red, "blue", "denied"}, {red, "green", "denied"}, {red, "", "denied"},
		{reader, "*", "red-1"},
		{s.clientFor(""), "*", "no_identity"},
	} {
		if got := list(c.who, c.name); got != c.want {
			t.Errorf("listing %q: got %q, want %q", c.name, got, c.want)
		}
	}
	// Callers without read access get the same response whether the run exists or not, whatever name they use.
	for _, path := range []string{"", "/summary", "/partitions", "/errors", "/explain"} {
		for _, ref := range []string{"blue-1", "blue", "noop", "nowhere"} {
			_, err := get(ctx, t, s.base, red, "/v1/job/"+ref+path+"?namespace=blue")
			if sheaf.ClassOf(err) != sheaf.NotFound || !strings.Contains(err.Error(), fmt.Sprintf("no run or job is called %q", ref)) {
				t.Errorf("%s%s: %v", ref, path, err)
			}
		}
	}
	if err := root.Delete(ctx, "blue-1"); sheaf.ClassOf(err) != sheaf.NotFound {
		t.Errorf("run of another namespace: got %v, want not found", err)
	}
	names, _, err := red.Namespaces(ctx, api.Read{})
	if err != nil || len(names) != 1 || names[0].Name != "red" {
		t.Errorf("namespaces of red: got %v, %v, want only red", names, err)
	}
	if _, err := red.Namespace(ctx, "blue"); sheaf.ClassOf(err) != sheaf.NotFound {
		t.Errorf("namespace blue as red: got %v, want not found", err)
	}
	for _, name := range []string{"blue", "green"} { // only blue exists
		want := fmt.Sprintf(`there is no namespace \"%s\" that the token may read`, name)
		if status, _, body := s.callAs("GET", "/v1/quota/"+name, "", redToken); status != http.StatusNotFound ||
			!strings.Contains(body, want) || !strings.Contains(body, "known: red; `agent acl token self`") {
			t.Errorf("quota of %s as red: got %d %s, want 404 and a hint about the token", name, status, body)
		}
	}
	// A caller that may only read the run is told that it lacks the capability.
	status, _, body := s.callAs("POST", "/v1/job/red-1/stop?namespace=red", "{}", readerToken)
	if status != http.StatusForbidden || !strings.Contains(body, "submit-jobs") {
		t.Errorf("stop with read-jobs only: got %d %s, want 403", status, body)
	}
	// A policy gives anonymous callers access.
	if err := root.PutPolicy(ctx, sheaf.AnonymousPolicy, api.PolicyRequest{Rules: `namespace "red" { policy = "read" }`}); err != nil {
		t.Fatal(err)
	}
	if got := list(s.clientFor(""), "*"); got != "red-1" {
		t.Errorf("anonymous list: got %q, want red-1", got)
	}
	if status, body := submit("", "x", "red"); status != http.StatusUnauthorized {
		t.Errorf("anonymous submit: got %d %s, want 401", status, body)
	}
	self, err := s.clientFor("").ACLSelf(ctx)
	if err != nil || self.Token != nil || len(self.Policies) != 1 {
		t.Errorf("anonymous self: got %+v, %v, want one policy and no token", self, err)
	}
}

func requestToken(t *testing.T, root *api.Client, policy string) string {
	t.Helper()
	x, err := root.CreateToken(context.Background(), api.TokenRequest{Type: sheaf.TokenClient, Policies: []string{policy}})
	if err != nil {
		t.Fatal(err)
	}
	return x.Secret
}

// get reads a path that the client has no method for.
func get(ctx context.Context, t *testing.T, base string, c *api.Client, path string) (string, error) {
	t.Helper()
	ref, query, _ := strings.Cut(strings.TrimPrefix(path, "/v1/job/"), "?")
	name, endpoint, _ := strings.Cut(ref, "/")
	r := api.Read{Params: map[string][]string{"namespace": {strings.TrimPrefix(query, "namespace=")}}}
	var err error
	switch endpoint {
	case "":
		_, _, err = c.Run(ctx, name, r)
	case "summary":
		_, _, err = c.Summary(ctx, name, r)
	case "partitions":
		_, _, err = c.Partitions(ctx, name, r)
	case "errors":
		_, _, err = c.Errors(ctx, name, r)
	default:
		_, _, err = c.Partition(ctx, name, 0, r)
	}
	return base, err
}

// TestStreamEndsWithItsToken: a stream and a blocking read end soon after their token is deleted, and say why.
func TestStreamEndsWithItsToken(t *testing.T) { startAgentWithACLs(t).testStreamRevocation(t) }

// TestStreamEndsWithItsTokenAcrossRegions is TestStreamEndsWithItsToken through an agent of another region.
func TestStreamEndsWithItsTokenAcrossRegions(t *testing.T) {
	viaOtherRegion(t, withACLs).testStreamRevocation(t)
}

func (s *testAgent) testStreamRevocation(t *testing.T) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	root := s.clientFor(firstSecret)
	if _, err := root.BootstrapACL(ctx, firstSecret); err != nil {
		t.Fatal(err)
	}
	secret := s.grant("reader", `namespace "*" { policy = "read" }`)
	self, err := s.clientFor(secret).ACLSelf(ctx)
	if err != nil || self.Token == nil {
		t.Fatalf("got %+v, %v, want a token", self, err)
	}
	open := func(path string) *http.Response {
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, s.url(path), nil)
		if err != nil {
			t.Fatal(err)
		}
		req.Header.Set("Authorization", "Bearer "+secret)
		resp, err := s.http.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		return resp
	}
	events := open("/v1/events?index=0")
	defer events.Body.Close()
	lines := bufio.NewScanner(events.Body)
	if events.StatusCode != http.StatusOK {
		t.Fatalf("events: got %d, want 200", events.StatusCode)
	}
	_, m, err := s.clientFor(secret).Runs(ctx, api.Read{})
	if err != nil {
		t.Fatal(err)
	}
	waited := make(chan error, 1)
	waiter := s.clientFor(secret)
	go func() {
		_, _, err := waiter.Runs(ctx, api.Read{Index: m.Index + 1_000_000, Wait: 10 * time.Minute})
		waited <- err
	}()
	if err := root.DeleteToken(ctx, self.Token.Accessor); err != nil {
		t.Fatal(err)
	}
	last := ""
	for lines.Scan() {
		last = lines.Text()
	}
	if !strings.Contains(last, "no_identity") {
		t.Errorf("got last line %q, %v, want no_identity", last, lines.Err())
	}
	if err := <-waited; sheaf.ClassOf(err) != sheaf.NoIdentity {
		t.Errorf("blocking read: got %v, want no_identity", err)
	}
	if _, err := s.clientFor(secret).ACLSelf(ctx); sheaf.ClassOf(err) != sheaf.NoIdentity {
		t.Errorf("deleted token: got %v, want no_identity", err)
	}
}

// TestWithoutACLs: requests that would only seem to protect the cluster are rejected.
func TestWithoutACLs(t *testing.T) {
	s := startAgent(t)
	c := s.clientFor("")
	ctx := context.Background()
	if _, err := c.BootstrapACL(ctx, ""); sheaf.ClassOf(err) != sheaf.Conflict || !strings.Contains(err.Error(), "ACLs are disabled") {
		t.Errorf("bootstrap: %v", err)
	}
	if err := c.PutPolicy(ctx, "p", api.PolicyRequest{Rules: `node { policy = "read" }`}); sheaf.ClassOf(err) != sheaf.Conflict {
		t.Errorf("policy: %v", err)
	}
	if _, err := c.CreateToken(ctx, api.TokenRequest{Type: sheaf.TokenManagement}); sheaf.ClassOf(err) != sheaf.Conflict {
		t.Errorf("token: %v", err)
	}
}
