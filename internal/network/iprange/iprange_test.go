package iprange

import (
	"net/netip"
	"testing"
)

func TestClasses(t *testing.T) {
	type classes struct{ forbidden, private, loopback bool }
	for want, addresses := range map[classes][]string{
		{}:                              {"93.184.216.34", "2606:4700::1", "64:ff9b::5db8:d822"},
		{private: true}:                 {"10.0.0.1", "::ffff:192.168.0.1", "fc00::1", "2002:a00:1::"},
		{private: true, loopback: true}: {"127.0.0.1", "::1", "::ffff:127.0.0.2", "64:ff9b::7f00:1"},
		{forbidden: true}: {"169.254.169.254", "::ffff:169.254.169.254", "64:ff9b::a9fe:a9fe", "2002:a9fe:a9fe::", "::a9fe:a9fe",
			"fe80::1%eth0", "0.0.0.0", "::", "224.0.0.1", "2001::1"},
		{forbidden: true, private: true}: {"100.100.100.200", "192.0.0.192", "fd00:ec2::254", "fd20:ce::254"},
	} {
		for _, text := range addresses {
			a := netip.MustParseAddr(text)
			if got := (classes{IsForbidden(a), IsPrivate(a), IsLoopback(a)}); got != want {
				t.Errorf("%s: got %+v, want %+v", text, got, want)
			}
		}
	}
}

// TestBlockedRanges checks the first address of every range that no configuration allows.
func TestBlockedRanges(t *testing.T) {
	for _, p := range blockedRanges {
		if !IsForbidden(p.Addr()) {
			t.Errorf("%s: got an allowed address, want a forbidden one", p)
		}
	}
}
