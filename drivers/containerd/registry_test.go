package containerd_test

import (
	"encoding/pem"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/registry"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/remote"

	"github.com/sheaf-run/agent/drivers"
	"github.com/sheaf-run/agent/drivers/containerd"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/sheaf"
)

// mockRegistry is a registry that can require a token, as Docker Hub does, and fail.
type mockRegistry struct {
	*httptest.Server
	t     *testing.T
	host  string
	inner http.Handler

	mu       sync.Mutex
	login    string // user:password for a token; "" if it is public
	fail     func(http.ResponseWriter, *http.Request) bool
	requests int
	logins   []string // all that it was sent
}

func newRegistry(t *testing.T, start func(http.Handler) *httptest.Server) *mockRegistry {
	m := &mockRegistry{t: t, inner: registry.New(registry.Logger(log.New(io.Discard, "", 0)))}
	m.Server = start(m)
	t.Cleanup(m.Close)
	m.host = m.Listener.Addr().String()
	return m
}

func (m *mockRegistry) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	user, password, sent := r.BasicAuth()
	if r.Method == http.MethodPost {
		user, password, sent = r.PostFormValue("username"), r.PostFormValue("password"), true
	}
	m.mu.Lock()
	m.requests++
	if sent {
		m.logins = append(m.logins, user+":"+password)
	}
	login, fail := m.login, m.fail
	m.mu.Unlock()
	switch {
	case fail != nil && fail(w, r):
	case r.URL.Path == "/token" && user+":"+password == login:
		fmt.Fprintf(w, `{"token": %q, "access_token": %[1]q}`, login)
	case r.URL.Path == "/token":
		w.WriteHeader(http.StatusUnauthorized)
	case login != "" && r.Header.Get("Authorization") != "Bearer "+login:
		w.Header().Set("WWW-Authenticate", fmt.Sprintf(`Bearer realm="%s/token",service="mock"`, m.URL))
		w.WriteHeader(http.StatusUnauthorized)
	default:
		m.inner.ServeHTTP(w, r)
	}
}

// set changes the behavior, and returns the number of requests since the last call.
func (m *mockRegistry) set(login string, fail func(http.ResponseWriter, *http.Request) bool) int {
	m.mu.Lock()
	defer m.mu.Unlock()
	n := m.requests
	m.login, m.fail, m.requests = login, fail, 0
	return n
}

func (m *mockRegistry) seenLogins() []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Compact(slices.Clone(m.logins))
}

// push stores an image or index as app:1, and returns its reference.
func (m *mockRegistry) push(desc remote.Taggable) string {
	m.t.Helper()
	return m.pushAs("/app:1", desc)
}

func (m *mockRegistry) pushAs(ref string, desc remote.Taggable) string {
	m.t.Helper()
	direct := httptest.NewServer(m.inner)
	defer direct.Close()
	tag, err := name.NewTag(direct.Listener.Addr().String() + ref)
	if err == nil {
		err = remote.Push(tag, desc)
	}
	if err != nil {
		m.t.Fatal(err)
	}
	return m.host + ref
}

// failWith fails requests whose path has the given part.
func failWith(part string, status int, retryAfter string) func(http.ResponseWriter, *http.Request) bool {
	return func(w http.ResponseWriter, r *http.Request) bool {
		if !strings.Contains(r.URL.Path, part) {
			return false
		}
		if retryAfter != "" {
			w.Header().Set("Retry-After", retryAfter)
		}
		w.WriteHeader(status)
		return true
	}
}

// driverWithoutRetries returns a driver that leaves all waiting to the servers.
func driverWithoutRetries() *containerd.Driver {
	d := containerd.New()
	containerd.SetPullRetryBudget(d, 0)
	return d
}

// pushUniqueImage returns an image whose manifest and config the daemon does not have yet.
func pushUniqueImage(t *testing.T, m *mockRegistry, entrypoint string) string {
	img, err := mutate.CreatedAt(tinyImage(t, entrypoint, runtime.GOARCH), v1.Time{Time: time.Now()})
	if err != nil {
		t.Fatal(err)
	}
	return m.push(img)
}

func writeFile(t *testing.T, path, data string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(data), 0o755); err != nil {
		t.Fatal(err)
	}
}

// TestRegistryOutage: in every kind of outage the node's copy of a tag is used only with a warning, a known digest needs no
// registry, and otherwise the next attempt waits as long as the registry asks.
func TestRegistryOutage(t *testing.T) {
	for _, c := range []struct {
		name  string
		fail  func(http.ResponseWriter, *http.Request) bool
		after time.Duration
	}{
		{"rate limit", failWith("/v2/", http.StatusTooManyRequests, "3600"), 59 * time.Minute},
		{"rate limit of tokens", failWith("/token", http.StatusTooManyRequests, "3600"), 59 * time.Minute},
		{"rate limit without a time", failWith("/v2/", http.StatusTooManyRequests, ""), 30 * time.Second},
		{"maintenance", failWith("/v2/", http.StatusServiceUnavailable, "600"), 9 * time.Minute},
		{"bad gateway", failWith("/v2/", http.StatusBadGateway, ""), 30 * time.Second},
		{"broken connection", func(http.ResponseWriter, *http.Request) bool { panic(http.ErrAbortHandler) }, 30 * time.Second},
	} {
		t.Run(c.name, func(t *testing.T) {
			m, d, secret := newRegistry(t, httptest.NewServer), driverWithoutRetries(), []byte("ann:pass")
			m.set("ann:pass", nil)
			ref := pushUniqueImage(t, m, "old")
			first := prepareWith(t, d, ref, &driverpb.PrepareRequest{RegistryCredentials: secret, ReportsWarning: true})
			if first.err != nil || first.GetWarning() != "" {
				t.Fatalf("got %v and warning %q, want neither", first.err, first.GetWarning())
			}
			pushUniqueImage(t, m, "new")
			m.set("ann:pass", c.fail)

			got := prepareWith(t, d, ref, &driverpb.PrepareRequest{RegistryCredentials: secret, ReportsWarning: true})
			if got.entrypoint != "old" || !strings.Contains(got.GetWarning(), first.GetDigest()) ||
				!strings.Contains(got.GetWarning(), m.host) {
				t.Errorf("got image %q, warning %q, %v, want the old image with a warning", got.entrypoint, got.GetWarning(), got.err)
			}
			if n := m.set("ann:pass", c.fail); n > 3 {
				t.Errorf("got %d requests, want at most 3", n)
			}
			got = prepareWith(t, d, ref, &driverpb.PrepareRequest{RegistryCredentials: secret, PinnedDigest: first.GetDigest()})
			if n := m.set("ann:pass", c.fail); got.entrypoint != "old" || n > 0 {
				t.Errorf("pinned: got image %q, %v after %d requests, want the old image without any", got.entrypoint, got.err, n)
			}
			for desc, req := range map[string]*driverpb.PrepareRequest{
				"a warning would be lost": {RegistryCredentials: secret},
				"another secret":          {RegistryCredentials: []byte("bob:pass"), ReportsWarning: true},
				"no secret":               {ReportsWarning: true},
			} {
				got := prepareWith(t, d, ref, req)
				after := time.Duration(drivers.RetryAfterMs(got.err)) * time.Millisecond
				if sheaf.ClassOf(got.err) != sheaf.Unavailable || after < c.after {
					t.Errorf("%s: got image %q, %v, retry after %s, want a retry after %s", desc, got.entrypoint, got.err, after, c.after)
				}
			}
		})
	}
}

// TestLatestNeedsItsRegistry: the node's copy of such an image may be of any age.
func TestLatestNeedsItsRegistry(t *testing.T) {
	for tag, fallsBack := range map[string]bool{"": false, ":latest": false, ":1": true} {
		m, d, req := newRegistry(t, httptest.NewServer), driverWithoutRetries(), &driverpb.PrepareRequest{ReportsWarning: true}
		ref := m.pushAs("/app"+tag, tinyImage(t, "app", runtime.GOARCH))
		if got := prepareWith(t, d, ref, req); got.err != nil {
			t.Fatal(got.err)
		}
		m.set("", failWith("/v2/", http.StatusBadGateway, ""))
		if got := prepareWith(t, d, ref, req); (got.err == nil) != fallsBack {
			t.Errorf("%s: got %v, want the node's copy = %t", ref, got.err, fallsBack)
		}
		source, err := new(containerd.Fetcher).Source(ref, req) // for the other runtimes
		if err != nil || source.Moves == fallsBack {
			t.Errorf("%s: got %+v, %v, want Moves = %t", ref, source, err, !fallsBack)
		}
	}
}

// TestRegistryRetryAfter: a short delay is waited out, and during a long one the registry gets no requests of that account.
func TestRegistryRetryAfter(t *testing.T) {
	m, d := newRegistry(t, httptest.NewServer), containerd.New()
	ref := pushUniqueImage(t, m, "app")
	var once sync.Once
	m.set("", func(w http.ResponseWriter, r *http.Request) (failed bool) {
		if strings.Contains(r.URL.Path, "/blobs/") {
			once.Do(func() { failed = failWith("", http.StatusTooManyRequests, "1")(w, r) })
		}
		return failed
	})
	first := prepareWith(t, d, ref, &driverpb.PrepareRequest{})
	if first.entrypoint != "app" {
		t.Fatalf("after a Retry-After of a second: got %v, want the image", first.err)
	}
	byDigest := m.host + "/app@" + first.GetDigest()
	prepareWith(t, d, byDigest, &driverpb.PrepareRequest{})
	m.set("", failWith("", http.StatusTooManyRequests, "3600"))
	for range 3 {
		prepareWith(t, d, m.host+"/other:1", &driverpb.PrepareRequest{})
	}
	if got := prepareWith(t, d, byDigest, &driverpb.PrepareRequest{}); got.entrypoint != "app" || got.GetWarning() != "" {
		t.Errorf("by digest: got %v and warning %q, want neither", got.err, got.GetWarning())
	}
	if n := m.set("", nil); n != 1 {
		t.Errorf("got %d requests, want 1", n)
	}
	if got := prepareWith(t, d, ref, &driverpb.PrepareRequest{RegistryCredentials: []byte("ann:pass")}); got.err != nil {
		t.Errorf("with an account: got %v, want the image", got.err)
	}
}

// TestTagIsResolved: the registry's response counts whenever there is one, and an archive cannot supply the node's copy.
func TestTagIsResolved(t *testing.T) {
	m, d := newRegistry(t, httptest.NewServer), driverWithoutRetries()
	var ref string
	check := func(want string, class sheaf.Class) {
		t.Helper()
		got := prepareWith(t, d, ref, &driverpb.PrepareRequest{ReportsWarning: true})
		if got.entrypoint != want || want == "" && sheaf.ClassOf(got.err) != class {
			t.Errorf("got image %q, %v, want %q or class %q", got.entrypoint, got.err, want, class)
		}
	}
	for _, version := range []string{"old", "new"} {
		ref = pushUniqueImage(t, m, version)
		check(version, "")
	}
	path := filepath.Join(t.TempDir(), "image.tar")
	dockerSave(t, path, entry{ref, tinyImage(t, "archived", runtime.GOARCH)})
	if got := prepareWith(t, d, "docker-archive:"+path, &driverpb.PrepareRequest{}); got.err != nil {
		t.Fatal(got.err)
	}
	m.set("", failWith("", http.StatusBadGateway, ""))
	check("new", "")
	for _, status := range []int{http.StatusNotFound, http.StatusUnauthorized, http.StatusForbidden} {
		m.set("", failWith("", status, ""))
		check("", sheaf.Invalid)
	}
	m.set("", nil)
	m.push(mutate.AppendManifests(empty.Index, forPlatform("linux", "s390x", tinyImage(t, "foreign", "s390x"))))
	got := prepareWith(t, d, ref, &driverpb.PrepareRequest{})
	if got.err == nil || !strings.Contains(got.err.Error(), "nothing for this machine") {
		t.Errorf("for another platform: got %v, want an error that says so", got.err)
	}
}

// TestHostsFile: mirrors, private CAs and plain HTTP are used as hosts.toml says, and its errors are reported.
func TestHostsFile(t *testing.T) {
	dir := t.TempDir()
	t.Setenv(containerd.HostsVariable, dir)
	origin, mirror, private := newRegistry(t, httptest.NewServer), newRegistry(t, httptest.NewServer), newRegistry(t, httptest.NewTLSServer)
	ref := pushUniqueImage(t, origin, "origin")
	pushUniqueImage(t, mirror, "mirror")
	pushUniqueImage(t, private, "private")
	ca := filepath.Join(dir, "ca.pem")
	writeFile(t, ca, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: private.Certificate().Raw})))
	viaMirror := fmt.Sprintf("[host.%q]\n", mirror.URL)
	missing, limited := failWith("", http.StatusNotFound, ""), failWith("", http.StatusTooManyRequests, "3600")
	for _, c := range []struct {
		name, hosts              string
		mirrorFails, originFails func(http.ResponseWriter, *http.Request) bool
		runs, message            string
	}{
		{"a mirror", viaMirror, nil, limited, "mirror", ""},
		{"a mirror without the image", viaMirror, missing, nil, "origin", ""},
		{"a mirror with a rate limit", viaMirror, limited, nil, "origin", ""},
		{"a mirror that may not resolve tags", viaMirror + `capabilities = ["pull"]`, nil, nil, "origin", ""},
		{"a mirror without the image, and a rate limit", viaMirror, missing, limited, "", "limits requests"},
		{"another server, by HTTP", fmt.Sprintf("server = %q", mirror.URL), nil, nil, "mirror", ""},
		{"a private CA", fmt.Sprintf("server = %q\nca = %q", private.URL, ca), nil, nil, "private", ""},
		{"an unknown CA", fmt.Sprintf("server = %q", private.URL), nil, nil, "", "a private CA"},
		{"HTTPS to a plain server", fmt.Sprintf("server = %q", "https://"+mirror.host), nil, nil, "", "plain HTTP"},
		{"a syntax error", "[host.", nil, nil, "", "hosts.toml"},
		{"an unknown capability", viaMirror + `capabilities = ["pul"]`, nil, nil, "", "pul"},
	} {
		writeFile(t, filepath.Join(dir, origin.host, "hosts.toml"), c.hosts)
		mirror.set("", c.mirrorFails)
		origin.set("", c.originFails)
		got := prepareWith(t, driverWithoutRetries(), ref, &driverpb.PrepareRequest{})
		if got.entrypoint != c.runs ||
			got.err != nil && (!strings.Contains(got.err.Error(), c.message) || sheaf.ClassOf(got.err) != sheaf.Unavailable) {
			t.Errorf("%s: got image %q, %v, want %q, %q", c.name, got.entrypoint, got.err, c.runs, c.message)
		}
	}
}

// TestCredentialHelpers: the node's helper runs at each pull, and only for the registries that the node's config names.
// A job cannot name a helper, and its secret does not go to a mirror.
func TestCredentialHelpers(t *testing.T) {
	dir := t.TempDir()
	conf, calls := filepath.Join(dir, "config.json"), filepath.Join(dir, "calls")
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	t.Setenv(containerd.DockerConfigVariable, conf)
	t.Setenv(containerd.HostsVariable, dir)
	helper := func(script string) {
		writeFile(t, filepath.Join(dir, "docker-credential-mock"), fmt.Sprintf("#!/bin/sh\necho $1 $(cat) >> %s\n%s\n", calls, script))
	}
	private, foreign, d := newRegistry(t, httptest.NewServer), newRegistry(t, httptest.NewServer), driverWithoutRetries()
	ref, foreignRef := pushUniqueImage(t, private, "own"), pushUniqueImage(t, foreign, "foreign")
	foreign.set("someone:else", nil)
	check := func(desc, ref, secret, runs, message, wantCalls string) {
		t.Helper()
		writeFile(t, calls, "")
		got := prepareWith(t, d, ref, &driverpb.PrepareRequest{RegistryCredentials: []byte(secret)})
		if got.entrypoint != runs ||
			got.err != nil && (!strings.Contains(got.err.Error(), message) || strings.Contains(got.err.Error(), "hunter")) {
			t.Errorf("%s: got image %q, %v, want %q, %q", desc, got.entrypoint, got.err, runs, message)
		}
		if data, _ := os.ReadFile(calls); strings.TrimSpace(string(data)) != wantCalls {
			t.Errorf("%s: got calls %q of the helper, want %q", desc, data, wantCalls)
		}
	}
	requested := "get " + private.host
	for i, data := range []string{`{"credHelpers": {%q: "mock"}}`, `{"auths": {%q: {}}, "credsStore": "mock"}`} {
		data = fmt.Sprintf(data, private.host)
		writeFile(t, conf, data)
		private.set(fmt.Sprint("AWS:hunter", i), nil) // the last token has expired
		helper(fmt.Sprintf(`echo '{"Username": "AWS", "Secret": "hunter%d"}'`, i))
		check(data, ref, "", "own", "", requested)
		check("another registry", foreignRef, "", "", "credentials", "")
		check("a helper in the job's secret", ref, data, "", "docker-credential-mock", "")
	}
	redirect := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		http.Redirect(w, r, private.URL+r.URL.Path, http.StatusTemporaryRedirect)
	}))
	defer redirect.Close()
	check("a redirect to the node's registry", redirect.Listener.Addr().String()+"/app:1", "", "", "credentials", "")

	writeFile(t, filepath.Join(dir, foreign.host, "hosts.toml"), fmt.Sprintf("[host.%q]", private.URL))
	check("a mirror with a login", foreignRef, "someone:else", "own", "", requested)
	if got, want := private.seenLogins(), []string{"AWS:hunter0", "AWS:hunter1"}; !slices.Equal(got, want) ||
		len(foreign.seenLogins()) > 0 {
		t.Errorf("got logins %q, and %q at the other registry, want %q and none", got, foreign.seenLogins(), want)
	}

	helper("echo 'the role has expired'; exit 1")
	check("a helper that fails", ref, "", "", "the role has expired", requested)
	helper("echo 'Secret: hunter1'")
	check("a helper with other output", ref, "", "", "not the JSON", requested)
	helper("echo 'credentials not found in native keychain'; exit 1")
	check("a helper without credentials", ref, "", "", "credentials for it", requested)
	check("the job's own secret", ref, "AWS:hunter1", "own", "", "")
	writeFile(t, conf, fmt.Sprintf(`{"auths": {%q: {"username": "AWS", "password": "hunter1"}}}`, private.host))
	check("a password in the node's config", ref, "", "own", "", "")
}

// TestSilentRegistry: a response that stopped midway blocked its image until the agent was restarted.
func TestSilentRegistry(t *testing.T) {
	for _, part := range []string{"/token", "/manifests/", "/blobs/"} {
		m, d := newRegistry(t, httptest.NewServer), driverWithoutRetries()
		m.set("ann:pass", nil)
		ref := pushUniqueImage(t, m, "whole")
		m.set("ann:pass", func(w http.ResponseWriter, r *http.Request) bool {
			if r.Method == http.MethodHead || !strings.Contains(r.URL.Path, part) {
				return false
			}
			w.(http.Flusher).Flush()
			<-r.Context().Done()
			return true
		})
		containerd.SetStallLimit(d, 500*time.Millisecond)
		got := prepareWith(t, d, ref, &driverpb.PrepareRequest{RegistryCredentials: []byte("ann:pass")})
		if drivers.RetryAfterMs(got.err) == 0 || !strings.Contains(got.err.Error(), m.host+" is unavailable: it was silent") {
			t.Errorf("%s: got %v, want an outage of %s", part, got.err, m.host)
		}
		m.set("ann:pass", nil)
		containerd.SetStallLimit(d, 0)
		if got := prepareWith(t, d, ref, &driverpb.PrepareRequest{RegistryCredentials: []byte("ann:pass")}); got.entrypoint != "whole" {
			t.Errorf("%s, after the outage: got image %q, %v, want the image", part, got.entrypoint, got.err)
		}
	}
}
