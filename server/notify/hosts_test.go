package notify

import (
	"net/netip"
	"strings"
	"testing"
)

// TestHosts: a job must not make servers post to hosts that no operator has allowed, and the error must not show the URL.
func TestHosts(t *testing.T) {
	hosts, err := ParseHosts([]string{"hooks.example.com", "*.example.org:8443", "http://10.0.0.7:*", "https://Other.example.net/"})
	if err != nil {
		t.Fatal(err)
	}
	for url, want := range map[string]bool{
		"https://hooks.example.com/T0/secretpath":           true,
		"https://HOOKS.example.com.:443/secretpath":         true,
		" https://hooks.example.com/secretpath\n":           true,
		"https://hooks.example.com:8443/secretpath":         false,
		"http://hooks.example.com/secretpath":               false,
		"https://a.hooks.example.com/secretpath":            false,
		"https://a.b.example.org:8443/secretpath":           true,
		"https://example.org:8443/secretpath":               false,
		"https://badexample.org:8443/secretpath":            false,
		"https://a.example.org/secretpath":                  false,
		"http://10.0.0.7:9000/secretpath":                   true,
		"https://10.0.0.7:9000/secretpath":                  false,
		"https://other.example.net/secretpath":              true,
		"https://hooks.example.com@evil.example/secretpath": false,
		"secretpath":                         false,
		"ftp://hooks.example.com/secretpath": false,
		"https://%zz/secretpath":             false,
		"":                                   false,
	} {
		_, err := hosts.Check(url)
		if (err == nil) != want {
			t.Errorf("%q: got %v, want allowed = %t", url, err, want)
		}
		if err != nil && strings.Contains(err.Error(), "secretpath") {
			t.Errorf("got %v, want an error without the URL", err)
		}
	}
	if _, err := (Hosts{}).Check("https://hooks.example.com/"); err == nil {
		t.Error("empty configuration: got no error, want every host rejected")
	}
	for _, invalid := range []string{"", "*", "*.", "a.*.com", "https://example.com/path", "ftp://example.com", "https://user@example.com",
		"exa mple.com", "example.com:x"} {
		if _, err := ParseHosts([]string{invalid}); err == nil {
			t.Errorf("host %q: got no error, want one", invalid)
		}
	}
}

// TestInternalAddresses: a name must not resolve to the servers' own machines, also not by an IPv6 address that a gateway translates.
func TestInternalAddresses(t *testing.T) {
	for s, want := range map[string]bool{
		"127.0.0.1": true, "127.9.9.9": true, "::1": true, "::ffff:127.0.0.1": true, "0.0.0.0": true, "::": true, "169.254.7.7": true,
		"fe80::1%eth0":    true,
		"64:ff9b::7f00:1": true, "2002:7f00:1::": true, "224.0.0.1": true, "10.0.0.7": false, "192.168.1.1": false, "203.0.113.9": false,
		"2001:db8::1": false, "64:ff9b::a00:7": false,
	} {
		if got := isInternal(netip.MustParseAddr(s)); got != want {
			t.Errorf("isInternal(%s): got %v, want %v", s, got, want)
		}
	}
}
