// Package cluster prepares a machine for `agent cluster init` and `join`: its directories, its address, its configuration and its service.
package cluster

import (
	"cmp"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/hashicorp/hcl/v2/hclwrite"
	"github.com/zclconf/go-cty/cty"

	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/internal/network/membership"
	"github.com/sheaf-run/agent/userfiles/userfile"
)

// Dirs returns where this user's agent has its configuration and its data.
func Dirs() (config, data string, err error) {
	if os.Geteuid() == 0 {
		return ServiceConfigDir, "/var/lib/sheaf", nil
	}
	if config, err = os.UserConfigDir(); err != nil {
		return "", "", exit.Usagef("there is no directory for the configuration: %v", err)
	}
	data = cmp.Or(os.Getenv("XDG_DATA_HOME"), filepath.Join(userfile.HomeDir(), ".local", "share"))
	return filepath.Join(config, "sheaf", "agent.d"), filepath.Join(data, "sheaf", "agent"), nil
}

// ConfigFile is the file of the configuration directory that the commands write.
const ConfigFile = "cluster.hcl"

// IsMember reports whether `init` or `join` has configured an agent for this user, or a service.
func IsMember() bool {
	config, _, err := Dirs()
	return err == nil && exists(filepath.Join(config, ConfigFile)) || exists(enabledUnit)
}

// DefaultAddress returns the address of this machine's default route or, without one, its only address.
func DefaultAddress() (string, error) {
	all, err := interfaceAddresses()
	if err != nil {
		return "", fmt.Errorf("list the addresses of this machine: %w", err)
	}
	if len(all) <= 1 {
		return append(all, "127.0.0.1")[0], nil
	}
	// These are reserved for documentation, so only a default route leads there.
	if address, err := membership.SourceAddress("203.0.113.1:9", "[2001:db8::1]:9"); err == nil && slices.Contains(all, address) {
		return address, nil
	}
	return "", exit.Usagef("this machine has the addresses %s, and no default route\nname the one that the others reach with -advertise",
		strings.Join(all, ", "))
}

// interfaceAddresses returns the global addresses of IPv4 or, without any, those of IPv6.
func interfaceAddresses() ([]string, error) {
	all, err := net.InterfaceAddrs()
	var v4, v6 []string
	for _, a := range all {
		if ip, _, _ := net.ParseCIDR(a.String()); ip.IsGlobalUnicast() && ip.To4() != nil {
			v4 = append(v4, ip.String())
		} else if ip.IsGlobalUnicast() {
			v6 = append(v6, ip.String())
		}
	}
	if v4 == nil {
		return v6, err
	}
	return v4, err
}

// BindAddress returns the address to listen on: the advertised one, unless that belongs to a NAT.
func BindAddress(advertise string) string {
	conn, err := net.ListenPacket("udp", net.JoinHostPort(advertise, "0"))
	if err != nil {
		return "0.0.0.0"
	}
	_ = conn.Close() // nothing was sent
	return advertise
}

// The IDs for the users of namespaces begin above those that useradd and systemd hand out.
const (
	firstUser = 1_900_000_000
	userCount = 1000
)

// FreeUsers returns a range of user IDs that nothing on this machine has, or "" if this process cannot use one.
func FreeUsers() string {
	mapped, _ := os.ReadFile("/proc/self/uid_map") // a container may have fewer IDs
	if os.Geteuid() != 0 || strings.Join(strings.Fields(string(mapped)), " ") != "0 0 4294967295" {
		return ""
	}
	first := int64(firstUser)
	for _, file := range []string{"/etc/passwd", "/etc/group", "/etc/subuid", "/etc/subgid"} {
		content, _ := os.ReadFile(file) // it may be missing
		for line := range strings.Lines(string(content)) {
			fields := append(strings.Split(strings.TrimSpace(line), ":"), "", "")
			end, _ := strconv.ParseInt(fields[2], 10, 64)   // an ID, or the length of a range
			start, _ := strconv.ParseInt(fields[1], 10, 64) // of a range
			if end += start + 1; end > first && end < 1<<31-userCount {
				first = end
			}
		}
	}
	return fmt.Sprintf("%d-%d", first, first+userCount-1)
}

// Settings are the content of the configuration file that the commands write.
type Settings struct {
	Name, Bind, Advertise, DataDir string // a client without an address finds one at each start

	Role, Users string
	Client      bool
	DNS         []string
}

// HCL returns the file.
func (s Settings) HCL() []byte {
	file := hclwrite.NewEmptyFile()
	body := file.Body()
	for _, a := range [][2]string{{"name", s.Name}, {"bind", s.Bind}, {"advertise", s.Advertise}, {"data_dir", s.DataDir}} {
		if a[1] != "" {
			body.SetAttributeValue(a[0], cty.StringVal(a[1]))
		}
	}
	block := body.AppendNewBlock("cluster", nil).Body()
	block.SetAttributeValue("role", cty.StringVal(s.Role))
	if s.Client {
		block.SetAttributeValue("client", cty.True)
	}
	if s.Users != "" {
		block.SetAttributeValue("users", cty.StringVal(s.Users))
	}
	var names []cty.Value
	for _, name := range s.DNS {
		names = append(names, cty.StringVal(name))
	}
	if names != nil {
		block.SetAttributeValue("dns", cty.ListVal(names))
	}
	return append([]byte("# Written by `agent cluster`. Further settings belong in other files of this directory.\n"), file.Bytes()...)
}
