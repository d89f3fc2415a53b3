package https

import (
	"net/http"
	"net/netip"
	"net/url"

	"golang.org/x/net/http/httpproxy"
)

// proxy returns the function that selects the proxy of the environment. The dialer then sees only the proxy's address, so this checks
// the host's. A name that only the proxy can resolve is left to it.
func (d dialer) proxy() func(*http.Request) (*url.URL, error) {
	find := httpproxy.FromEnvironment().ProxyFunc()
	return func(r *http.Request) (*url.URL, error) {
		proxy, err := find(r.URL)
		if proxy == nil || err != nil {
			return nil, err
		}
		literal, err := netip.ParseAddr(r.URL.Hostname())
		addresses := []netip.Addr{literal}
		if err != nil {
			addresses, _ = d.resolve(r.Context(), "ip", r.URL.Hostname())
		}
		for _, a := range addresses {
			if err := CheckAddress(a, d.allowPrivate); err != nil {
				return nil, err
			}
		}
		return proxy, nil
	}
}
