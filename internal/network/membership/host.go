package membership

import (
	"cmp"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"io/fs"
	"net"
	"os"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/sheaf"
)

// host identifies a machine. A clone may differ from its original in only one of the fields. Those that are unknown are empty.
type host struct {
	Name     string `json:"name"`
	System   string `json:"system,omitempty"`   // a digest of its machine ID, which is meant to stay private
	Hardware string `json:"hardware,omitempty"` // only root can read it
}

func thisHost() host {
	name, _ := os.Hostname()                             // then it is unknown
	name, _, _ = strings.Cut(strings.ToLower(name), ".") // the domain comes and goes with DHCP
	digest := func(path string) string {
		id, _ := os.ReadFile(path) // likewise
		if len(id) == 0 {
			return ""
		}
		return hex.EncodeToString(Digest("sheaf member " + strings.TrimSpace(string(id)))[:8])
	}
	return host{name, digest("/etc/machine-id"), digest("/sys/class/dmi/id/product_uuid")}
}

func (h host) differsFrom(other host) bool {
	differ := func(a, b string) bool { return a != b && a != "" && b != "" }
	return differ(h.Name, other.Name) || differ(h.System, other.System) || differ(h.Hardware, other.Hardware)
}

// isRenamed reports whether a machine differs only in its name, and has one of the addresses that the member has saved. A clone, or a
// machine with the same home, cannot have that address too.
func (h host) isRenamed(now host, addresses []string) bool {
	now.Name = h.Name
	return !h.differsFrom(now) && slices.ContainsFunc(addresses, func(address string) bool {
		return !net.ParseIP(address).IsLoopback() && HasAddress(address)
	})
}

// HasAddress reports whether an interface of this machine has an IP address.
func HasAddress(address string) bool {
	own, _ := net.InterfaceAddrs() // then it has none
	return slices.ContainsFunc(own, func(a net.Addr) bool {
		network, ok := a.(*net.IPNet)
		return ok && network.IP.Equal(net.ParseIP(address))
	})
}

// OtherMachineHint is the remedy for a machine that sees the files of another member.
const OtherMachineHint = "if the machines share a home, join with XDG_CONFIG_HOME and XDG_DATA_HOME set to directories of this machine; " +
	"if this is a clone, delete its configuration and data directory, and join"

// CheckHost returns an error if the member belongs to another machine. addresses are those of its configuration.
func (d Dir) CheckHost(addresses ...string) error {
	var owner host
	if !d.Has(HostFile) {
		return nil
	}
	if err := d.ReadJSON(HostFile, &owner); err != nil || !owner.differsFrom(thisHost()) || owner.isRenamed(thisHost(), addresses) {
		return err
	}
	return sheaf.Conflict.Errorf("%s belongs to a member on another machine, called %q", d, owner.Name).
		WithHintf("if it is that machine, only renamed or moved, delete %s; %s", d.Path(HostFile), OtherMachineHint)
}

// ClaimHost binds the member to this machine, unless it belongs to another. Of several machines that try together, one succeeds.
func (d Dir) ClaimHost(addresses ...string) error {
	if d.Has(HostFile) {
		return d.CheckHost(addresses...)
	}
	draft := HostFile + "." + rand.Text()
	if err := d.WriteJSON(draft, thisHost()); err != nil {
		return err
	}
	err := os.Link(d.Path(draft), d.Path(HostFile))
	if errors.Is(err, fs.ErrExist) {
		err = nil
	} else if err != nil { // the file system may have no hard links
		err = os.Rename(d.Path(draft), d.Path(HostFile))
	}
	return cmp.Or(err, d.Remove(draft), d.CheckHost())
}

// SourceAddress returns the address from which this machine reaches the first of some servers that it has a route to. It sends nothing.
func SourceAddress(servers ...string) (string, error) {
	cause := errors.New("no server is known")
	for _, server := range servers {
		conn, err := net.Dial("udp", server)
		if err != nil {
			cause = err
			continue
		}
		_ = conn.Close() // nothing was sent
		return conn.LocalAddr().(*net.UDPAddr).IP.String(), nil
	}
	return "", sheaf.Unavailable.New("cannot find the address of this machine").WithCause(cause).WithHint("check its network")
}

// OwnAddress is SourceAddress for the servers of a member.
func (d Dir) OwnAddress() (string, error) {
	view, err := d.View()
	if err != nil {
		return "", err
	}
	return SourceAddress(rpcAddresses(view.Servers)...)
}
