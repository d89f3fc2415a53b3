package https

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"strings"
	"time"

	"github.com/sheaf-run/agent/internal/network/iprange"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	dialTimeout = 10 * time.Second // per address
	keepAlive   = 15 * time.Second
)

// CheckAddress rejects addresses that jobs must not reach through this node.
func CheckAddress(a netip.Addr, allowPrivate bool) error {
	switch {
	case iprange.IsForbidden(a):
		return sheaf.Denied.Errorf("address %s is never allowed", a).WithField("source").
			WithHint("link-local addresses, which metadata services use, and addresses of more than one machine are blocked")
	case !allowPrivate && iprange.IsPrivate(a):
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
