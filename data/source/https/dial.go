package https

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

const (
	dialTimeout = 10 * time.Second // per address
	keepAlive   = 15 * time.Second
)

// blockedRanges are address ranges that no configuration allows: link-local ranges, which contain the metadata services of
// clouds, and ranges that do not identify a single machine.
var blockedRanges = prefixes("0.0.0.0/8", "169.254.0.0/16", "224.0.0.0/4", "240.0.0.0/4", "::/128", "fe80::/10", "fec0::/10", "ff00::/8",
	"100.100.100.200/32", "192.0.0.192/32", "fd00:ec2::/32", "fd20:ce::/32")

// privateRanges are address ranges that are not reachable from the internet.
var privateRanges = prefixes("10.0.0.0/8", "100.64.0.0/10", "127.0.0.0/8", "172.16.0.0/12", "192.0.0.0/24", "192.0.2.0/24",
	"192.88.99.0/24",
	"192.168.0.0/16", "198.18.0.0/15", "198.51.100.0/24", "203.0.113.0/24", "::1/128", "64:ff9b:1::/48", "100::/64", "2001:db8::/32",
	"fc00::/7")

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
	teredo       = prefixes("2001::/32") // stores the IPv4 address inverted
)

// CheckAddress rejects addresses that jobs must not reach through this node.
func CheckAddress(a netip.Addr, allowPrivate bool) error {
	v4 := embeddedIPv4(a)
	switch {
	case inRanges(blockedRanges, v4) || inRanges(blockedRanges, a) || inRanges(teredo, a):
		return sheaf.Denied.Errorf("address %s is never allowed", a).WithField("source").
			WithHint("link-local addresses, which metadata services use, and addresses of more than one machine are blocked")
	case !allowPrivate && (inRanges(privateRanges, v4) || inRanges(privateRanges, a)):
		return sheaf.Denied.Errorf("address %s is private", a).WithField("source").
			WithHint("if that is intended, set private = true in the host's https block of the client's configuration")
	}
	return nil
}

// checkHost rejects spellings of addresses that only some resolvers understand. A host that ends in a number must be
// an address in its standard form.
func checkHost(host string) error {
	if _, err := netip.ParseAddr(host); err == nil {
		return nil
	}
	last := strings.TrimSuffix(host, ".")
	last = strings.ToLower(last[strings.LastIndexByte(last, '.')+1:])
	hex, isHex := strings.CutPrefix(last, "0x")
	if last == "" || strings.Trim(last, "0123456789") == "" || isHex && strings.Trim(hex, "0123456789abcdef") == "" ||
		strings.ContainsAny(host, "%:[]") {
		return sheaf.Invalid.Errorf("host %q is neither a name nor an address", host).WithField("source").
			WithHint("write an address as in 192.0.2.1 or [2001:db8::1]")
	}
	return nil
}

// resolveFunc looks up the addresses of a name.
type resolveFunc func(ctx context.Context, network, host string) ([]netip.Addr, error)

// connectFunc opens a connection to an IP address.
type connectFunc func(ctx context.Context, network, address string) (net.Conn, error)

// dialer connects to the hosts of one configuration block.
type dialer struct {
	allowPrivate bool
	resolve      resolveFunc
	connect      connectFunc
}

// dial resolves the name once, checks each address, and connects to an allowed one.
func (d dialer) dial(ctx context.Context, network, address string) (net.Conn, error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	if err := checkHost(host); err != nil {
		return nil, err
	}
	addrs := []netip.Addr{}
	if a, err := netip.ParseAddr(host); err == nil {
		addrs = append(addrs, a)
	} else if addrs, err = d.resolve(ctx, "ip", host); err != nil {
		return nil, fmt.Errorf("resolve %q: %w", host, err)
	}
	n, err := strconv.ParseUint(port, 10, 16)
	if err != nil {
		return nil, fmt.Errorf("port %q: %w", port, err)
	}
	var errs []error
	for _, a := range addrs {
		if err := CheckAddress(a, d.allowPrivate); err != nil {
			errs = append(errs, fmt.Errorf("host %q: %w", host, err))
			continue
		}
		conn, err := d.connect(ctx, network, netip.AddrPortFrom(a.Unmap(), uint16(n)).String())
		if err == nil {
			return conn, nil
		}
		errs = append(errs, err)
	}
	if len(errs) == 0 {
		return nil, fmt.Errorf("host %q has no address", host)
	}
	return nil, errors.Join(errs...)
}
