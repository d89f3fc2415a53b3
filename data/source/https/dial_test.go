package https

import (
	"context"
	"net"
	"net/netip"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/sheaf"
)

func TestAddresses(t *testing.T) {
	for addr, want := range map[string]string{ // "" for public addresses, "private" or "never"
		"1.1.1.1": "", "8.8.8.8": "", "2606:4700::1": "", "172.32.0.1": "", "100.128.0.1": "", "64:ff9b::101:101": "", "2002:101:101::": "",
		"127.0.0.1": "private", "127.255.255.255": "private", "10.1.2.3": "private", "172.31.0.1": "private", "192.168.1.1": "private",
		"100.64.0.1": "private",
		"198.18.0.1": "private", "::1": "private", "fd00::1": "private", "fc00::1": "private", "::ffff:10.0.0.1": "private",
		"64:ff9b::a00:1": "private", "2002:a00:1::": "private", "::10.0.0.1": "private",
		"169.254.7.7": "never", "::ffff:169.254.7.7": "never", "64:ff9b::a9fe:707": "never", "2002:a9fe:707::1": "never",
		"fe80::1": "never", "fe80::1%eth0": "never",
		"fd00:ec2::1": "never", "0.0.0.0": "never", "0.1.2.3": "never", "::": "never", "224.0.0.1": "never", "ff02::1": "never",
		"255.255.255.255": "never", "2001:0:1::1": "never",
	} {
		a := netip.MustParseAddr(addr)
		open, strict := CheckAddress(a, true), CheckAddress(a, false)
		got := ""
		switch {
		case open != nil && strict != nil:
			got = "never"
		case open == nil && strict != nil:
			got = "private"
		}
		if got != want || open != nil && sheaf.ClassOf(open) != sheaf.Denied {
			t.Errorf("%s is %q, want %q (%v, %v)", addr, got, want, open, strict)
		}
	}
}

// TestNonStandardAddresses checks that non-standard spellings of addresses fail without a lookup.
func TestNonStandardAddresses(t *testing.T) {
	open := opener(t, Host{Pattern: "*"})
	for _, url := range []string{
		"https://2852013831/", "https://0xa9fe0707/", "https://0xA9.0xFE.0x07.0x07/", "https://0251.0376.07.07/", "https://169.254.1799/",
		"https://169.254.7.7./x", "https://0/x", "https://127.1/x", "https://127.0.0.01/x", "https://[fe80::1%25eth0]x/a",
		"https://a.0x7f/x", "https://%31%36%39.254.7.7.1/x",
	} {
		if _, err := open(url); sheaf.ClassOf(err) != sheaf.Invalid {
			t.Errorf("%s: got %v, want Invalid", url, err)
		}
	}
}

// TestResolvedOnce checks that the dialed address is the checked one, even if the name's address changes in between.
func TestResolvedOnce(t *testing.T) {
	requests := 0
	d := dialer{resolve: func(context.Context, string, string) ([]netip.Addr, error) {
		requests++
		return []netip.Addr{netip.MustParseAddr("169.254.7.7"), netip.MustParseAddr("127.0.0.1"), netip.MustParseAddr("::1")}, nil
	}}
	d.connect = func(_ context.Context, _, address string) (net.Conn, error) {
		t.Errorf("got a connection to %s, want none", address)
		return nil, net.ErrClosed
	}
	_, err := d.dial(t.Context(), "tcp", "rebind.example:443")
	if sheaf.ClassOf(err) != sheaf.Denied || requests != 1 {
		t.Errorf("got %d lookups and %v, want 1 and Denied", requests, err)
	}
	for _, wantText := range []string{"169.254.7.7", "127.0.0.1", "::1", "rebind.example"} {
		if !strings.Contains(err.Error(), wantText) {
			t.Errorf("got %v, want it to name %s", err, wantText)
		}
	}
}
