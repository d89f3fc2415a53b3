package connection

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/internal/durable"
	"github.com/sheaf-run/agent/internal/textfile"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/userfiles/userfile"
)

const (
	// savedServerName is in the certificates of a saved cluster's servers, and of none of its clients.
	savedServerName = "server.global.sheaf"
	// MaxSavedBytes bounds the file, which has one CA.
	MaxSavedBytes = 64 << 10
	// The addresses are refreshed while there are fewer than enoughServers, and after refreshAge.
	enoughServers  = 3
	refreshAge     = 24 * time.Hour
	refreshTimeout = 2 * time.Second
)

// SavedCluster is how `agent cluster init` lets its user reach the cluster. Its file has two settings and then the CA, so it also serves
// as a file of certificates.
type SavedCluster struct {
	Address string // URLs with commas between them
	Token   string
	CA      []byte // in PEM
}

// SavedClusterFile returns the path of that file, or "".
func SavedClusterFile() string { return configFile("cluster") }

// ReadSavedCluster returns nil without the file.
func ReadSavedCluster() (*SavedCluster, error) {
	path := SavedClusterFile()
	info, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) { // such as root's home under sudo -u
		return nil, nil
	}
	var content []byte
	if err == nil {
		content, err = userfile.ReadFile(path, MaxSavedBytes)
	}
	if err != nil {
		return nil, fmt.Errorf("read the saved cluster: %w", err)
	}
	if mode := info.Mode().Perm(); !userfile.IsPrivate(uint32(mode)) {
		return nil, exit.Usagef("others can read the token in %s (mode %o): run `chmod 600` on the file", path, mode)
	}
	return ParseSavedCluster(path, content)
}

// ParseSavedCluster parses the content of such a file.
func ParseSavedCluster(path string, content []byte) (*SavedCluster, error) {
	const begin = "-----BEGIN"
	settings, ca, hasCA := bytes.Cut(textfile.Decode(content), []byte(begin))
	saved := &SavedCluster{CA: append([]byte(begin), ca...)}
	for line := range strings.Lines(string(settings)) {
		switch name, value, _ := strings.Cut(line, "="); strings.TrimSpace(name) {
		case "address":
			saved.Address = strings.TrimSpace(value)
		case "token":
			saved.Token = strings.TrimSpace(value)
		}
	}
	if !hasCA || saved.Address == "" {
		return nil, exit.Usagef("%s has no address, or no certificate\ncopy it again from the machine of `agent cluster init`", path)
	}
	return saved, nil
}

// Encode returns the content of the file.
func (c *SavedCluster) Encode() []byte {
	return fmt.Appendf(nil, "address = %s\ntoken = %s\n%s", c.Address, c.Token, c.CA)
}

// Save replaces the file atomically.
func (c *SavedCluster) Save() error {
	path := cmp.Or(userfile.RealPath(SavedClusterFile()), SavedClusterFile())
	err := durable.MkdirAll(filepath.Dir(path), 0o700)
	if err == nil {
		err = durable.WriteFile(path, c.Encode())
	}
	if err != nil {
		return fmt.Errorf("save the address and the token of the cluster: %w", err)
	}
	return nil
}

// Config returns the settings with which a client reaches the cluster.
func (c *SavedCluster) Config() api.Config {
	return api.Config{Address: c.Address, CACert: SavedClusterFile(), TLSServerName: savedServerName, Token: c.Token}
}

// useSavedCluster completes a configuration without an address, if there is a saved cluster. The saved token goes only to servers of the
// saved CA. It replaces that of the token file, which belongs to another cluster.
func (s *Settings) useSavedCluster(conf *api.Config) error {
	if conf.Address != "" || conf.CACert != "" || conf.TLSServerName != "" {
		return nil
	}
	saved, err := ReadSavedCluster()
	if saved == nil {
		return err
	}
	conf.Address, conf.CACert, conf.TLSServerName = saved.Address, SavedClusterFile(), savedServerName
	if saved.Token != "" && s.Config().Token == "" {
		conf.Token = saved.Token
	}
	for _, address := range strings.Split(conf.Address, ",") {
		if !strings.HasPrefix(strings.TrimSpace(address), "https://") {
			return exit.Usagef("%s has the address %q: it must begin with https://", SavedClusterFile(), address)
		}
	}
	if !s.hasRefreshed.Swap(true) {
		saved.refresh(*conf)
		conf.Address = saved.Address
	}
	return nil
}

// refresh saves the addresses of the present servers, so that commands survive the loss of the first. The command itself reports errors.
func (c *SavedCluster) refresh(conf api.Config) {
	info, err := os.Stat(SavedClusterFile())
	if err != nil || strings.Count(c.Address, ",")+1 >= enoughServers && time.Since(info.ModTime()) < refreshAge {
		return
	}
	conf.Region = ""
	client, err := api.New(conf)
	if err != nil {
		return
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(context.Background(), refreshTimeout)
	defer cancel()
	cluster, _, _ := client.Membership(ctx, api.Read{})
	var addresses []string
	for _, m := range cluster.Members {
		if m.Role == sheaf.MemberServer {
			addresses = append(addresses, "https://"+m.Address)
		}
	}
	isDirect := func(address string) bool { return slices.Contains(addresses, address) }
	hasName := func(address string) bool {
		_, err := netip.ParseAddrPort(strings.TrimPrefix(address, "https://"))
		return err != nil
	}
	if old := strings.Split(c.Address, ","); !slices.ContainsFunc(old, isDirect) || slices.ContainsFunc(old, hasName) {
		return // the user has written the address of a tunnel or a load balancer
	}
	slices.Sort(addresses)
	if joined := strings.Join(addresses, ","); joined != c.Address || len(addresses) >= enoughServers {
		c.Address = joined
		_ = c.Save() // the next command tries again
	}
}
