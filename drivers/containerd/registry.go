package containerd

import (
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"syscall"
	"time"

	registries "github.com/containerd/containerd/v2/core/remotes"
	remotes "github.com/containerd/containerd/v2/core/remotes/docker"

	"github.com/sheaf-run/agent/sheaf"
)

// Timeouts for requests to a registry. A whole pull takes as long as its image is large.
const (
	dialTimeout   = 10 * time.Second
	headerTimeout = 30 * time.Second
)

// refused returns an error for addresses that cannot be a registry's: clouds serve credentials at link-local
// addresses to every caller inside.
func refused(_, address string, _ syscall.RawConn) error {
	at, err := netip.ParseAddrPort(address)
	if err != nil {
		return fmt.Errorf("address of the registry: %w", err)
	}
	ip := at.Addr().Unmap()
	if ip.IsLinkLocalUnicast() || ip.IsMulticast() || ip.IsUnspecified() || ip == metadataIPv6 {
		return &sheaf.Error{Class: sheaf.Invalid, Field: "config.image", Msg: fmt.Sprintf("%s is no address of a registry", ip), Hint: "name a registry by its host"}
	}
	return nil
}

// metadataIPv6 is the IPv6 address of one cloud's metadata service, beside 169.254.169.254.
var metadataIPv6 = netip.MustParseAddr("fd00:ec2::254")

// registryClient checks every address it dials, of redirects too, after names are resolved.
var registryClient = &http.Client{Transport: &http.Transport{
	Proxy:                 http.ProxyFromEnvironment,
	DialContext:           (&net.Dialer{Timeout: dialTimeout, Control: refused}).DialContext,
	ResponseHeaderTimeout: headerTimeout,
	TLSHandshakeTimeout:   dialTimeout,
}}

// resolver uses plain HTTP only for registries on this machine. It sends credentials only to the registry of
// the domain, and to the token server that this registry names.
func resolver(domain string, as credentials) registries.Resolver {
	host := domain
	if h, _, err := net.SplitHostPort(domain); err == nil {
		host = h
	}
	plain := host == "localhost" || net.ParseIP(host).IsLoopback()
	return remotes.NewResolver(remotes.ResolverOptions{Hosts: remotes.ConfigureDefaultRegistries(
		remotes.WithClient(registryClient),
		remotes.WithAuthorizer(remotes.NewDockerAuthorizer(
			remotes.WithAuthClient(registryClient),
			remotes.WithAuthCreds(func(at string) (string, string, error) {
				if registryOf(at) != registryOf(domain) {
					return "", "", nil
				}
				return as.user, as.password, nil
			}),
		)),
		remotes.WithPlainHTTP(func(string) (bool, error) { return plain, nil }),
	)})
}
