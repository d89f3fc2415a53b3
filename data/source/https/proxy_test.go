package https

import (
	"context"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"testing"
)

// Only the choice of the proxy is tested: nothing is resolved or dialed.
func TestProxy(t *testing.T) {
	t.Setenv("HTTPS_PROXY", "http://127.0.0.1:3128")
	t.Setenv("NO_PROXY", "direct.test")
	d := dialer{allowPrivate: true, resolve: func(_ context.Context, _, host string) ([]netip.Addr, error) {
		if host == "blocked.test" {
			return []netip.Addr{netip.IPv4Unspecified()}, nil
		}
		return nil, &net.DNSError{IsNotFound: true}
	}}
	for host, want := range map[string]string{"files.test": "proxy", "direct.test": "direct", "blocked.test": "error",
		"240.0.0.1": "error"} {
		got := "direct"
		if proxy, err := d.proxy()(&http.Request{URL: &url.URL{Scheme: "https", Host: host}}); err != nil {
			got = "error"
		} else if proxy != nil {
			got = "proxy"
		}
		if got != want {
			t.Errorf("%s: got %s, want %s", host, got, want)
		}
	}
}
