package containerd

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/containerd/containerd/v2/core/remotes/docker"
	hostsfile "github.com/containerd/containerd/v2/core/remotes/docker/config"
	"github.com/containerd/log"
	"github.com/sirupsen/logrus"

	"github.com/sheaf-run/agent/data/source/httpio"
	"github.com/sheaf-run/agent/internal/registry"
	"github.com/sheaf-run/agent/internal/stall"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// HostsVariable is the environment variable that overrides defaultHostsDir.
	HostsVariable = "SHEAF_CONTAINERD_HOSTS_DIR"
	// DockerConfigVariable is the environment variable that names a docker config with the node's credentials.
	DockerConfigVariable = "SHEAF_CONTAINERD_DOCKER_CONFIG"
	// defaultHostsDir has a directory for each registry with mirrors or certificates, as for containerd's other clients.
	defaultHostsDir = "/etc/containerd/certs.d"
)

// Timeouts for requests to a registry. A whole pull takes as long as its image is large.
const (
	dialTimeout   = 10 * time.Second
	headerTimeout = 30 * time.Second
	stallTimeout  = 30 * time.Second // without progress in a body
)

// registries has the node's settings for registries, and the state of their rate limits.
type registries struct {
	hostsDir     string        // "" for the default
	dockerConfig string        // file with the node's credentials; "" for none
	userLogins   bool          // without that file and a job's secret, use the user's login
	retryBudget  time.Duration // total wait of one Prepare; see pullRetryBudget
	stallLimit   time.Duration // 0 for stallTimeout
	throttle     httpio.Throttle
	beforeDial   func(address string) error // for tests: sees the addresses that pass the guard; may be nil
}

// dialer checks every address, of redirects too, after names are resolved.
func (r *registries) dialer() *net.Dialer {
	return &net.Dialer{Timeout: dialTimeout, Control: func(_, address string, _ syscall.RawConn) error {
		if err := registry.CheckAddress(address); err != nil || r.beforeDial == nil {
			return err
		}
		return r.beforeDial(address)
	}}
}

// limitStalls ends the transfers of base when their host falls silent.
func (r *registries) limitStalls(base http.RoundTripper) http.RoundTripper {
	return stall.Transport{Base: base, Limit: cmp.Or(r.stallLimit, stallTimeout)}
}

// route is the way to one registry for one pull.
type route struct {
	hosts    []docker.RegistryHost // the mirrors, and last the registry
	keys     *registry.Keychain
	account  string // equal for equal logins
	throttle *httpio.Throttle
	outage   atomic.Pointer[outage] // of a host other than a mirror
	// anonymous is the same route without the user's login, if this one has it. A login may have expired, and a public image needs none.
	anonymous *route
}

// newRoute reads the node's settings for a registry. They may change between pulls.
func (r *registries) newRoute(ctx context.Context, repository string, secret []byte) (*route, error) {
	rt, err := r.routeWith(ctx, repository, secret, r.dockerConfig)
	if err != nil || !r.userLogins || r.dockerConfig != "" || len(secret) > 0 {
		return rt, err
	}
	rt.keys.IsUser = true
	file := registry.UserFile(repository)
	if file == "" {
		return rt, nil
	}
	loggedIn, err := r.routeWith(ctx, repository, nil, file)
	if err != nil {
		return nil, err
	}
	loggedIn.keys.IsUser, loggedIn.anonymous = true, rt
	return loggedIn, nil
}

// routeWith returns the route with a job's secret and the credentials in a docker config. Both may be empty.
func (r *registries) routeWith(ctx context.Context, repository string, secret []byte, dockerConfig string) (*route, error) {
	domain, _, _ := strings.Cut(repository, "/")
	keys, err := registry.NewKeychain(repository, secret, dockerConfig)
	if err != nil {
		return nil, err
	}
	dir := cmp.Or(r.hostsDir, defaultHostsDir)
	if _, err := os.Stat(dir); err != nil && r.hostsDir != "" {
		return nil, sheaf.Unavailable.New("read the node's client.containerd.hosts_dir").WithCause(err)
	}
	rt := &route{keys: keys, account: accessID(keys.Source), throttle: &r.throttle}
	options := hostsfile.HostOptions{
		HostDir: hostsfile.HostDirFromRoot(dir),
		Credentials: func(host string) (string, string, error) {
			if !slices.ContainsFunc(rt.hosts, func(h docker.RegistryHost) bool { return registry.Host(h.Host) == registry.Host(host) }) {
				return "", "", nil // the target of a redirect
			}
			found, err := keys.Lookup(ctx, host)
			return found.User, found.Password, err
		},
		UpdateClient: func(c *http.Client) error {
			if base, ok := c.Transport.(*http.Transport); ok {
				base.DialContext = r.dialer().DialContext
				base.ResponseHeaderTimeout = headerTimeout
			}
			return nil
		},
	}
	if docker.IsLocalhost(domain) {
		options.DefaultScheme = "http"
	}
	// containerd only logs a hosts.toml that it cannot parse, and then bypasses the mirrors.
	var logged loggedError
	logger := logrus.New()
	logger.SetOutput(io.Discard)
	logger.AddHook(&logged)
	rt.hosts, err = hostsfile.ConfigureHosts(log.WithLogger(ctx, logrus.NewEntry(logger)), options)(domain)
	if err = cmp.Or(err, logged.err); err != nil {
		return nil, sheaf.Unavailable.Errorf("read the node's settings for %s in %s", domain, dir).WithCause(err)
	}
	for _, h := range rt.hosts { // hosts may share a client, and its authorizer uses it too
		if _, done := h.Client.Transport.(*transport); !done {
			h.Client.Transport = &transport{route: rt, base: r.limitStalls(h.Client.Transport)}
		}
	}
	return rt, nil
}

// loggedError is a hook that keeps the error in a log.
type loggedError struct{ err error }

func (*loggedError) Levels() []logrus.Level { return []logrus.Level{logrus.ErrorLevel} }

func (l *loggedError) Fire(entry *logrus.Entry) error {
	l.err = fmt.Errorf("%s: %v", entry.Message, entry.Data[logrus.ErrorKey])
	return nil
}

// outage is a failure of a host that says nothing about the image. It does not wrap its cause, so that containerd goes
// on to the next host without retrying.
type outage struct {
	host      string
	cause     string
	until     time.Time // from Retry-After; may be zero
	permanent bool      // waiting does not help
}

func (o *outage) Error() string {
	data := fmt.Sprintf("registry %s is unavailable: %s", o.host, o.cause)
	if !o.until.IsZero() {
		data += " until " + o.until.UTC().Format(time.RFC3339)
	}
	return data
}

func (o *outage) hint() string {
	switch {
	case o.permanent:
		return "check its name; plain HTTP and a private CA need a hosts.toml on the node" + saveHint
	case !o.until.IsZero():
		return "credentials or a mirror may raise the limit"
	}
	return "check its name and the node's network" + saveHint
}

// transport turns the failures of hosts into outages, and sends nothing to a host that is rate limiting us.
type transport struct {
	route *route
	base  http.RoundTripper
}

func (t *transport) RoundTrip(req *http.Request) (*http.Response, error) {
	resp, err := t.send(req)
	if outageErr, ok := errors.AsType[*outage](err); ok {
		mirrors := t.route.hosts[:len(t.route.hosts)-1]
		if !slices.ContainsFunc(mirrors, func(h docker.RegistryHost) bool { return h.Host == outageErr.host }) {
			t.route.outage.Store(outageErr)
		}
	}
	return resp, err
}

func (t *transport) send(req *http.Request) (*http.Response, error) {
	ctx, host, throttle := req.Context(), req.URL.Host, t.route.throttle
	account := host + " " + t.route.account // registries count requests by account
	limited := func() error {
		return &outage{host: host, cause: "it limits requests", until: throttle.Until(account)}
	}
	var permit *httpio.Permit
	if !throttle.Until(account).After(time.Now()) {
		waiting, stop := context.WithTimeout(ctx, headerTimeout) // a concurrent request may get a long Retry-After
		permit, _ = throttle.Acquire(waiting, account)
		stop()
	}
	if permit == nil {
		if req.Body != nil {
			_ = req.Body.Close() // as a RoundTripper must
		}
		return nil, cmp.Or(ctx.Err(), limited())
	}
	resp, err := t.base.RoundTrip(req)
	paused := permit.Release(resp)
	if _, rejected := errors.AsType[*sheaf.Error](err); rejected || err != nil && ctx.Err() != nil {
		return nil, err
	}
	if err != nil {
		return nil, &outage{host: host, cause: err.Error(), permanent: misconfigured(err)}
	}
	if resp.StatusCode != http.StatusTooManyRequests && resp.StatusCode < http.StatusInternalServerError {
		return resp, nil
	}
	_ = resp.Body.Close()
	if paused {
		return nil, limited()
	}
	return nil, &outage{host: host, cause: resp.Status}
}

// misconfigured reports whether a connection failed for an invalid name, protocol or certificate.
func misconfigured(err error) bool {
	dns, ok := errors.AsType[*net.DNSError](err)
	_, certificate := errors.AsType[*tls.CertificateVerificationError](err)
	_, plain := errors.AsType[tls.RecordHeaderError](err)
	return ok && dns.IsNotFound || certificate || plain
}
