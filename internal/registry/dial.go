package registry

import (
	"fmt"
	"net/netip"

	"github.com/sheaf-run/agent/internal/network/iprange"
	"github.com/sheaf-run/agent/sheaf"
)

// CheckAddress rejects an IP address and port that cannot be a registry's, such as those at which clouds serve credentials.
func CheckAddress(address string) error {
	parsed, err := netip.ParseAddrPort(address)
	if err != nil {
		return fmt.Errorf("address of the registry: %w", err)
	}
	if ip := parsed.Addr().Unmap(); iprange.IsForbidden(ip) {
		return sheaf.Invalid.Errorf("%s is no address of a registry", ip).WithField("config.image").WithHint("name a registry by its host")
	}
	return nil
}
