package ipfs

import (
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
)

func parseURL(t *testing.T, raw string) *url.URL {
	t.Helper()
	u, err := url.Parse(raw)
	if err != nil {
		t.Fatal(err)
	}
	return u
}

// TestRedirectToAnotherHost: the best-known public gateway sends every block from another host, so users could not read from it.
func TestRedirectToAnotherHost(t *testing.T) {
	other := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.WriteString(w, "block"+r.Header.Get("Authorization"))
	}))
	defer other.Close()
	gateway := httptest.NewServer(http.RedirectHandler(strings.Replace(other.URL, "//", "//name:word@", 1), http.StatusMovedPermanently))
	defer gateway.Close()
	first, second := parseURL(t, gateway.URL), parseURL(t, other.URL)
	for name, c := range map[string]struct {
		isUsers  bool
		gateways []*url.URL
		want     string
	}{
		"a user":                   {true, []*url.URL{first}, "block"},
		"a client":                 {false, []*url.URL{first}, "it redirects to " + other.URL + ", which is not among the gateways"},
		"a client that lists both": {false, []*url.URL{first, second}, "block"},
	} {
		got := ""
		resp, err := newRouter(c.isUsers).get(t.Context(), first, c.gateways)
		if err != nil {
			got, _, _ = strings.Cut(err.Error(), " in the client's")
		} else {
			body, _ := io.ReadAll(resp.Body)
			got = string(body)
			resp.Body.Close()
		}
		if got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

// TestRedirectRules chooses transports, and sends nothing to the public addresses.
func TestRedirectRules(t *testing.T) {
	const public, private = "93.184.215.14", "10.0.0.1"
	r := newRouter(true)
	r.findProxy = func(u *url.URL) (*url.URL, error) {
		if u.Port() == "3128" {
			return &url.URL{Host: "proxy"}, nil
		}
		return nil, nil
	}
	for _, c := range []struct {
		from, to string
		want     *http.Transport
	}{
		{"https://" + public, "https://" + private, r.toPublic},
		{"https://" + private, "https://10.0.0.2", r.toPrivate},
		{"https://" + public, "http://" + public, nil},
		{"http://" + public, "ftp://" + public, nil},
		{"https://" + public, "https://" + public + ":3128", r.proxied},
		{"https://" + public, "https://" + private + ":3128", nil},
	} {
		from := parseURL(t, c.from)
		got, err := r.transportForRedirect(t.Context(), from, parseURL(t, c.to), from, nil)
		if (err != nil) != (c.want == nil) || err == nil && got != c.want {
			t.Errorf("from %s to %s: got the transport %p and %v, want %p", c.from, c.to, got, err, c.want)
		}
	}
	own := httptest.NewServer(http.NotFoundHandler())
	defer own.Close()
	if resp, err := (&http.Client{Transport: r.toPublic}).Get(own.URL); err == nil {
		resp.Body.Close()
		t.Error("got a connection to a private address, want none")
	}
	if got := r.transportToGateway(t.Context(), parseURL(t, "https://"+private+":3128")); got != r.proxied {
		t.Error("got a direct connection to a user's gateway, want the proxy of the environment")
	}
}

// TestLocalGatewayIsNotProxied: Kubo redirects to a subdomain of localhost.
func TestLocalGatewayIsNotProxied(t *testing.T) {
	t.Setenv("HTTP_PROXY", "http://proxy.test:3128")
	r := newRouter(true)
	if r.transportToGateway(t.Context(), parseURL(t, "http://bafy.ipfs.localhost:8080")) != r.direct {
		t.Error("got the proxy, want a direct connection")
	}
}
