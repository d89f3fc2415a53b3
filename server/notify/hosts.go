package notify

import (
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"strconv"
	"strings"

	"github.com/sheaf-run/agent/internal/network/iprange"
	"github.com/sheaf-run/agent/sheaf"
)

// Hosts lists the receivers to which servers may post. The zero value allows none.
type Hosts struct{ allowed []host }

// host is an entry of the configuration.
type host struct {
	scheme   string
	name     string // lower case; with wildcard, the domain that contains the allowed names
	wildcard bool   // the entry began with "*."
	port     string // "" allows every port
}

// ParseHosts reads entries such as "hooks.example.com", "*.example.com:8443" and "http://10.0.0.7:*". Without a scheme, an entry allows
// only https; without a port, only the default one.
func ParseHosts(entries []string) (Hosts, error) {
	var h Hosts
	for _, entry := range entries {
		x, err := parseHost(entry)
		if err != nil {
			return Hosts{}, sheaf.Invalid.Errorf("host %q: %v", entry, err).WithField("server.notify.hosts").
				WithHint(`write a host as in "hooks.example.com", "*.example.com:8443" or "http://10.0.0.7:9000"`)
		}
		h.allowed = append(h.allowed, x)
	}
	return h, nil
}

func parseHost(entry string) (host, error) {
	if !strings.Contains(entry, "://") {
		entry = "https://" + entry
	}
	entry, anyPort := strings.CutSuffix(entry, ":*")
	u, err := url.Parse(entry)
	switch {
	case err != nil:
		return host{}, fmt.Errorf("not a valid host name or URL")
	case u.Scheme != "https" && u.Scheme != "http":
		return host{}, fmt.Errorf("scheme %s is not http or https", u.Scheme)
	case u.Path != "" && u.Path != "/" || u.RawQuery != "" || u.Fragment != "" || u.User != nil:
		return host{}, fmt.Errorf("a path, query or user name is not allowed")
	}
	x := host{scheme: u.Scheme, name: hostname(u), port: urlPort(u)}
	if anyPort {
		x.port = ""
	}
	x.name, x.wildcard = strings.CutPrefix(x.name, "*.")
	if x.name == "" || strings.Contains(x.name, "*") {
		return host{}, fmt.Errorf("* is allowed only as the first label")
	}
	return x, nil
}

func hostname(u *url.URL) string { return strings.TrimSuffix(strings.ToLower(u.Hostname()), ".") }

func urlPort(u *url.URL) string {
	switch {
	case u.Port() != "":
		return u.Port()
	case u.Scheme == "http":
		return "80"
	}
	return "443"
}

// errHost is the error for a URL that the configuration does not allow. It does not show the URL, which is a secret.
var errHost = sheaf.Denied.New("the servers may not post to the host in its URL").WithField("notify.url_secret").
	WithHint("an operator can allow it: server { notify { hosts = [\"HOST\"] } } in the configuration of every server")

// Check parses the URL of a receiver, and rejects it if the configuration does not allow its host. The error never shows the URL.
func (h Hosts) Check(entry string) (*url.URL, error) {
	u, err := url.Parse(strings.TrimSpace(entry))
	if err != nil || u.Host == "" || u.Scheme != "https" && u.Scheme != "http" {
		return nil, sheaf.Invalid.New("it does not hold the URL of a receiver").WithField("notify.url_secret").
			WithHint(`store a URL that begins with https://`)
	}
	if _, ok := h.match(u); !ok {
		return nil, errHost
	}
	return u, nil
}

// match returns the entry that allows a URL. An entry for exactly this name is preferred.
func (h Hosts) match(u *url.URL) (found host, ok bool) {
	name := hostname(u)
	for _, x := range h.allowed {
		if x.scheme != u.Scheme || x.port != "" && x.port != urlPort(u) {
			continue
		}
		if !x.wildcard && x.name == name {
			return x, true
		}
		if x.wildcard && strings.HasSuffix(name, "."+x.name) {
			found, ok = x, true
		}
	}
	return found, ok
}

// local reports whether the entry itself is an address, or localhost: the operator then knows what it resolves to.
func (h host) local() bool {
	_, err := netip.ParseAddr(h.name)
	return !h.wildcard && (err == nil || h.name == "localhost")
}

// isInternal reports whether an address is forbidden as the result of a DNS lookup: whoever owns a name could use it for SSRF.
func isInternal(a netip.Addr) bool { return iprange.IsForbidden(a) || iprange.IsLoopback(a) }

// dialAddress returns the address to connect to.
func dialAddress(a netip.Addr, port string) (string, error) {
	n, err := strconv.ParseUint(port, 10, 16)
	if err != nil {
		return "", fmt.Errorf("port %q: %w", port, err)
	}
	return net.JoinHostPort(a.Unmap().String(), strconv.FormatUint(n, 10)), nil
}
