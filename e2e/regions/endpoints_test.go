package regions

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"testing"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/sheaf"
)

// operation is an endpoint, as the agent describes it.
type operation struct {
	method, path string
	capability   string // capability; "" for endpoints that anyone may use
	required     map[string]bool
}

// noCapability is the capability of endpoints that need none.
const noCapability = ""

// endpointPermissions: every endpoint, called through another region without a token, with one with too few permissions and with a
// management token, responds as it does directly.
func endpointPermissions(f *federation, t *testing.T) {
	objects, weak := f.createObjects(t)
	target := f.eu.Leader()
	direct := f.caller(t, target, "/v1")
	proxies := map[string]caller{}
	for _, a := range []*harness.Agent{f.us.Leader(), f.ap.Clients[0]} {
		proxies[a.Name] = f.caller(t, a, "/v1/region/eu")
	}
	all := listEndpoints(t, target)
	var calls sync.WaitGroup
	semaphore := make(chan struct{}, 16)
	for _, op := range all {
		for _, token := range []struct {
			kind, secret string
			allowed      bool
		}{
			{"no", "", op.capability == noCapability},
			{"a weak", weak, op.capability == noCapability || op.capability == weakCapability},
			{"a good", f.rootToken, true},
		} {
			calls.Go(func() {
				semaphore <- struct{}{}
				defer func() { <-semaphore }()
				path := op.fill(objects, token.allowed)
				want := direct(op.method, path, token.secret)
				if want.rejected() == token.allowed {
					t.Errorf("%s %s with %s token: got %s", op.method, path, token.kind, want)
				}
				for via, call := range proxies {
					if got := call(op.method, path, token.secret); !got.equal(want) {
						t.Errorf("%s %s with %s token, through %s: got %s, want %s", op.method, path, token.kind, via, got, want)
					}
				}
			})
		}
	}
	calls.Wait()
	t.Logf("called %d endpoints", len(all))
}

// weakCapability is the only capability of the weak token.
const weakCapability = "read-nodes"

// createObjects creates one of everything that endpoints name in region eu. It returns the values for the parameters, and a
// token with few permissions.
func (f *federation) createObjects(t *testing.T) (values map[string]string, weak string) {
	t.Helper()
	const name = "thing"
	f.eu.Submit(name, noopJob(1))
	f.eu.WaitSuccess(name)
	standing := f.eu.Parse(noopJob(1))
	standing.Name, standing.Periodic = name, &sheaf.Periodic{Cron: "@yearly"}
	weak, accessor := f.createToken(t, name, fmt.Sprintf("node {\n  capabilities = [%q]\n}", weakCapability))
	c := connect(f.eu.Clients[0], "", f.rootToken)
	nodes, err := harness.Call(func(ctx context.Context) ([]sheaf.Node, error) {
		if _, err := c.PutStanding(ctx, standing); err != nil {
			return nil, err
		}
		if _, err := c.PutSecret(ctx, "default", name, api.SecretPut{Value: []byte("x")}); err != nil {
			return nil, err
		}
		if err := c.PutPool(ctx, sheaf.Pool{Name: name, Node: sheaf.PoolNode{Cores: 1, Memory: 1 << 30, Class: name}}); err != nil {
			return nil, err
		}
		nodes, _, err := c.Nodes(ctx, api.Read{})
		return nodes, err
	})
	if err != nil || len(nodes) == 0 {
		t.Fatalf("create objects in region eu, with nodes %v: %v", nodes, err)
	}
	return map[string]string{
		"job": name, "n": "0", "partition": "0", "path": "out/done", "node": string(nodes[0].ID), "profile": "goroutine",
		"name": name, "namespace": "default", "secret": name, "pool": name, "accessor": accessor,
	}, weak
}

// listEndpoints returns all endpoints that an agent describes.
func listEndpoints(t *testing.T, a *harness.Agent) (all []operation) {
	t.Helper()
	raw, err := harness.Call(connect(a, "", "").OpenAPI)
	if err != nil {
		t.Fatal(err)
	}
	var doc struct {
		Paths map[string]map[string]struct {
			Capability string `json:"x-sheaf-capability"`
			Security   []any
			Parameters []struct {
				Name, In string
				Required bool
			}
		}
	}
	if err := json.Unmarshal(raw, &doc); err != nil {
		t.Fatal(err)
	}
	for path, methods := range doc.Paths {
		for method, x := range methods {
			o := operation{method: strings.ToUpper(method), path: path, capability: x.Capability, required: map[string]bool{}}
			if len(x.Security) == 0 {
				o.capability = noCapability
			}
			for _, p := range x.Parameters {
				if p.In == "query" && p.Required {
					o.required[p.Name] = true
				}
			}
			all = append(all, o)
		}
	}
	const minimum = 60
	if len(all) < minimum {
		t.Fatalf("got %d endpoints, want at least %d", len(all), minimum)
	}
	return all
}

// unknownParameter is a query parameter that no endpoint has. An agent rejects it once it has checked the caller's permissions, so that a
// request with a management token changes nothing.
const unknownParameter = "no-such-parameter"

// fill returns the path with values for its parameters. A request with sufficient permissions is harmless.
func (o operation) fill(values map[string]string, allowed bool) string {
	path, query := o.path, url.Values{}
	for name, value := range values {
		path = strings.ReplaceAll(path, "{"+name+"}", value)
		if o.required[name] {
			query.Set(name, value)
		}
	}
	if allowed && o.method != http.MethodGet {
		query.Set(unknownParameter, "1")
	}
	if len(query) == 0 {
		return path
	}
	return path + "?" + query.Encode()
}

// response is the beginning of a response.
type response struct {
	status      int
	contentType string
	body        string // of errors
	err         error
}

func (a response) String() string {
	if a.err != nil {
		return a.err.Error()
	}
	return fmt.Sprintf("%d %s %s", a.status, a.contentType, a.body)
}

// rejected reports whether the caller lacks the permissions, or must not know whether the object exists.
func (a response) rejected() bool {
	return a.status == http.StatusUnauthorized || a.status == http.StatusForbidden || a.status == http.StatusNotFound
}

func (a response) equal(b response) bool {
	return a.err == nil && b.err == nil && a.status == b.status && a.contentType == b.contentType && a.body == b.body
}

// caller sends a request to an endpoint.
type caller func(method, path, token string) response

// caller returns a function that sends requests to an agent, with base instead of /v1 at the beginning of their paths.
func (f *federation) caller(t *testing.T, a *harness.Agent, base string) caller {
	t.Helper()
	ca := []byte(harness.ReadFile(t, a.CACert))
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	client := &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, MaxIdleConnsPerHost: 16}}
	t.Cleanup(client.CloseIdleConnections)
	return func(method, path, token string) response {
		if rest, ok := strings.CutPrefix(path, "/v1"); ok {
			path = base + rest
		} else if base != "/v1" {
			path = base + path
		}
		ctx, stop := context.WithTimeout(context.Background(), harness.Timeout)
		defer stop()
		req, err := http.NewRequestWithContext(ctx, method, a.Address+path, nil)
		if err != nil {
			return response{err: err}
		}
		if token != "" {
			req.Header.Set(api.HeaderToken, token)
		}
		resp, err := client.Do(req)
		if err != nil {
			return response{err: err}
		}
		defer resp.Body.Close()
		got := response{status: resp.StatusCode, contentType: resp.Header.Get("Content-Type")}
		if got.status >= http.StatusBadRequest {
			b, err := io.ReadAll(resp.Body)
			got.body, got.err = string(bytes.TrimSpace(b)), err
		}
		return got
	}
}
