// Package iprange classifies the addresses that a user's text can make Sheaf dial. An IPv6 address counts as the IPv4 address in it.
package iprange

import (
	"net/netip"
	"slices"
)

// IsForbidden reports whether no configuration allows an address.
func IsForbidden(a netip.Addr) bool { return inRanges(blockedRanges, embeddedIPv4(a)) }

// IsPrivate reports whether an address is unreachable from the internet. That includes loopback.
func IsPrivate(a netip.Addr) bool { return inRanges(privateRanges, embeddedIPv4(a)) }

// IsLoopback reports whether an address is this machine's.
func IsLoopback(a netip.Addr) bool { return embeddedIPv4(a).IsLoopback() }

// blockedRanges are address ranges that no configuration allows: link-local ranges, which contain the metadata services of
// clouds, and ranges that do not identify a single machine.
var blockedRanges = prefixes("0.0.0.0/8", "169.254.0.0/16", "224.0.0.0/4", "240.0.0.0/4", "::/128", "fe80::/10", "fec0::/10", "ff00::/8",
	"100.100.100.200/32", "192.0.0.192/32", "fd00:ec2::/32", "fd20:ce::/32",
	"2001::/32") // Teredo, which hides an IPv4 address

// privateRanges are address ranges that are not reachable from the internet.
var privateRanges = prefixes("10.0.0.0/8", "100.64.0.0/10", "127.0.0.0/8", "172.16.0.0/12", "192.0.0.0/24", "192.0.2.0/24",
	"192.88.99.0/24", "192.168.0.0/16", "198.18.0.0/15", "198.51.100.0/24", "203.0.113.0/24", "::1/128", "64:ff9b:1::/48",
	"100::/64", "2001:db8::/32", "fc00::/7")

func prefixes(all ...string) []netip.Prefix {
	var p []netip.Prefix
	for _, s := range all {
		p = append(p, netip.MustParsePrefix(s))
	}
	return p
}

func inRanges(ranges []netip.Prefix, a netip.Addr) bool {
	return slices.ContainsFunc(ranges, func(p netip.Prefix) bool { return p.Contains(a) })
}

// embeddedIPv4 returns the IPv4 address embedded in an IPv6 address, as gateways translate it.
func embeddedIPv4(a netip.Addr) netip.Addr {
	a = a.Unmap().WithZone("")
	if a.Is4() {
		return a
	}
	b := a.As16()
	offset := -1
	switch {
	case inRanges(nat64, a), inRanges(v4Compatible, a) && !a.IsLoopback() && !a.IsUnspecified():
		offset = 12
	case inRanges(sixToFour, a):
		offset = 2
	}
	if offset < 0 {
		return a
	}
	return netip.AddrFrom4([4]byte(b[offset : offset+4]))
}

var (
	nat64        = prefixes("64:ff9b::/96")
	v4Compatible = prefixes("::/96")
	sixToFour    = prefixes("2002::/16")
)
