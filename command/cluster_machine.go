package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/command/admin/cluster"
	"github.com/sheaf-run/agent/command/job/connection"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/durable"
	"github.com/sheaf-run/agent/internal/network/membership"
	"github.com/sheaf-run/agent/internal/textfile"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/userfiles/userfile"
)

const (
	// readyTimeout is how long init and join wait for their service.
	readyTimeout = 2 * time.Minute
	// electionTimeout is how long the cluster commands repeat a request while the servers elect a leader.
	electionTimeout = 10 * time.Second
	clusterPoll     = 200 * time.Millisecond
)

// machineFlags are those of init and join.
type machineFlags struct {
	name, advertise, tokenFile string
	dns                        []string
	client, foreground         bool
}

func (f *machineFlags) bind(c *cobra.Command) {
	c.Flags().StringVar(&f.name, "name", "", "`NAME` of this machine in the cluster; default: its host name")
	c.Flags().StringVar(&f.advertise, "advertise", "", "`IP` address at which the other machines reach this one")
	c.Flags().StringArrayVar(&f.dns, "dns", nil, "further `NAME` in a server's certificate, for HTTPS; may be repeated")
	c.Flags().BoolVar(&f.client, "client", false, "let a server run tasks too")
	c.Flags().StringVar(&f.tokenFile, "token-file", "-", "read the token from `FILE`; - is stdin")
	c.Flags().BoolVar(&f.foreground, "foreground", false, "run the agent in this process, instead of a service")
}

func (f *machineFlags) readToken(ctx context.Context, e *env) (membership.Token, error) {
	if token, err := membership.ParseToken(e.conn.Flags.Token); err == nil && f.tokenFile == "-" {
		e.ui.MarkIgnored("token") // here it admits the machine, so no warning applies
		e.conn.Flags.Token = ""   // suggested commands would get it
		return token, nil
	} else if strings.HasPrefix(e.conn.Flags.Token, "sheaf-") && f.tokenFile == "-" {
		return token, err
	}
	if f.tokenFile == "-" && output.IsTerminal(e.ui.Stdin) {
		text, err := e.ui.PromptSecret(ctx, e.ui.Rename("paste the token that `agent cluster token` has printed: "))
		if err != nil {
			return membership.Token{}, fmt.Errorf("read the token: %w", err)
		}
		return membership.ParseToken(string(text))
	}
	text, err := userfile.Read(f.tokenFile, e.ui.Stdin, membership.MaxToken)
	if err != nil && strings.HasPrefix(f.tokenFile, "sheaf-") { // the error would repeat the secret
		return membership.Token{}, exit.Usagef("-token-file names a file\npass the token itself on stdin")
	} else if err != nil {
		return membership.Token{}, exit.Usagef("-token-file: %v", err)
	}
	return membership.ParseToken(string(textfile.Decode(text)))
}

// withRPCPort adds the default port to a server's address.
func withRPCPort(address string) (string, error) {
	if u, err := url.Parse(address); err == nil && strings.HasPrefix(u.Scheme, "http") && u.Host != "" {
		return "", exit.Usagef("%s is the address of the API\nname a server as HOST or HOST:PORT, with its RPC port: %s",
			u.Redacted(), net.JoinHostPort(u.Hostname(), strconv.Itoa(defaultRPCPort)))
	}
	if strings.HasPrefix(address, "sheaf-") && len(address) > 100 || strings.Contains(address, "/") {
		return "", exit.Usagef("name a server as HOST or HOST:PORT, and pass the token on stdin")
	}
	if _, _, err := net.SplitHostPort(address); err == nil {
		return address, nil
	}
	return net.JoinHostPort(strings.Trim(address, "[]"), strconv.Itoa(defaultRPCPort)), nil
}

// withoutRPCPort is the reverse.
func withoutRPCPort(address string) string {
	if host, port, _ := net.SplitHostPort(address); port == strconv.Itoa(defaultRPCPort) {
		return host
	}
	return address
}

// machine is what init and join make of this machine.
type machine struct {
	*membership.Member
	configDir string
	conf      agentConfig
	settings  *cluster.Settings // nil if the configuration has a cluster block already

	isNewRegion bool // it joins a federation
}

// plan checks that this machine can get a role, and writes nothing. findAddress returns its address unless a flag does.
func (f *machineFlags) plan(role sheaf.MemberRole, findAddress func() (string, error)) (*machine, error) {
	configDir, dataDir, err := cluster.Dirs()
	if err != nil {
		return nil, err
	}
	m := &machine{configDir: configDir}
	if _, err := os.Stat(configDir); !errors.Is(err, os.ErrNotExist) {
		if m.conf, err = loadConfig([]string{configDir}); err != nil {
			return nil, err
		}
	}
	if m.conf.Cluster == nil {
		if err := f.planSettings(m, role, dataDir, findAddress); err != nil {
			return nil, err
		}
	}
	if err := m.checkHost(); err != nil {
		return nil, err
	}
	c := m.conf.Cluster
	if c.Role != string(role) || cmp.Or(f.name, m.conf.Name) != m.conf.Name || cmp.Or(f.advertise, m.conf.Advertise) != m.conf.Advertise ||
		f.client && !c.Client && role == sheaf.MemberServer || f.dns != nil && !slices.Equal(f.dns, c.DNS) {
		return nil, exit.Usagef("%s configures the %s %s at %s, with other settings than this command's\nedit it, or move it aside",
			configDir, c.Role, m.conf.Name, cmp.Or(m.conf.Advertise, "any address"))
	}
	if err := m.conf.CheckCluster(); err != nil {
		return nil, err
	}
	m.Member = m.conf.Member()
	if !f.foreground && cluster.HasSystemd() {
		return m, m.service().Check()
	}
	return m, nil
}

// checkHost returns an error if the member is another machine's. Of those that 0.6.0 has made, only the address shows that.
func (m *machine) checkHost() error {
	dir, bind := membership.Dir(m.conf.DataDir), net.ParseIP(m.conf.Bind)
	err := dir.CheckHost(m.savedAddresses()...)
	if err != nil || bind == nil || bind.IsUnspecified() || cluster.BindAddress(m.conf.Bind) == m.conf.Bind {
		return err
	}
	return exit.Usagef("%s configures %s at %s, which is no address of this machine\n"+
		"if it is that machine, correct bind and advertise there, or remove both from a client's; %s",
		m.configDir, m.conf.Name, m.conf.Bind, membership.OtherMachineHint)
}

// savedAddresses returns the addresses in the member's configuration. Those of one that is not written yet prove nothing.
func (m *machine) savedAddresses() []string {
	if m.settings != nil {
		return nil
	}
	return []string{m.conf.Advertise, m.conf.Bind}
}

func runsTasks(c agentConfig) bool {
	return c.Cluster.Role == string(sheaf.MemberClient) || c.Cluster.Client || c.Client != nil && c.Client.Enabled
}

func (m *machine) service() cluster.Service {
	return cluster.Service{
		RunsTasks: runsTasks(m.conf), IsNew: m.settings != nil, Dirs: []string{m.configDir, m.conf.DataDir},
		Restart: m.Dir.Has(membership.RestartFile),
	}
}

// enroll binds the member to this machine, has write create its files, and writes the configuration. If write fails and no server can
// have admitted the machine, the new files are removed again.
func (m *machine) enroll(write func() error) error {
	undo, err := cluster.NewUndo(string(m.Dir), append(m.Dir.Files(), connection.SavedClusterFile()))
	if err != nil {
		return err
	}
	defer undo.Close()
	if !m.Dir.IsComplete() {
		if err := m.Dir.ClaimHost(m.savedAddresses()...); err != nil {
			return err
		}
	}
	if err := write(); err != nil {
		if !m.MayBeAdmitted {
			undo.Run()
		}
		return err
	}
	return m.writeConfig()
}

// planSettings gives a machine without a cluster block its configuration.
func (f *machineFlags) planSettings(m *machine, role sheaf.MemberRole, dataDir string, findAddress func() (string, error)) (err error) {
	c := &m.conf
	s := &cluster.Settings{Role: string(role), DNS: f.dns, Client: f.client && role == sheaf.MemberServer,
		Name: cmp.Or(c.Name, f.name), Advertise: cmp.Or(c.Advertise, f.advertise), DataDir: cmp.Or(c.DataDir, dataDir)}
	dir := membership.Dir(s.DataDir)
	switch {
	case c.Server != nil && c.Server.Enabled || c.Join != nil || membership.Dir(m.configDir).Has(cluster.ConfigFile):
		return exit.Usagef("%s configures another agent\nmove its files aside, and its data directory too", m.configDir)
	case dir.Has("server") || dir.Has("client"):
		return exit.Usagef("%s has the state of another agent\nmove it aside", dir)
	case f.dns != nil && role != sheaf.MemberServer:
		return exit.Usagef("-dns: only the certificates of servers have further names")
	}
	if s.Name == "" {
		if s.Name, err = os.Hostname(); err != nil {
			return fmt.Errorf("name the machine after its host: %w", err)
		}
	}
	if s.Advertise == "" {
		address, err := findAddress()
		if err != nil {
			return exit.Usagef("%v", err)
		}
		if role == sheaf.MemberServer { // a client finds it at each start
			s.Advertise = address
		}
	}
	s.Bind = c.Bind
	if s.Advertise != "" {
		if ip := net.ParseIP(s.Advertise); ip == nil || ip.IsUnspecified() {
			return exit.Usagef("-advertise %q: it must be an IP address that others can dial", s.Advertise)
		}
		s.Bind = cmp.Or(s.Bind, cluster.BindAddress(s.Advertise))
	}
	if s.Client || role == sheaf.MemberClient {
		s.Users = cluster.FreeUsers()
	}
	c.Name, c.Bind, c.Advertise, c.DataDir = s.Name, s.Bind, s.Advertise, s.DataDir
	c.Cluster, m.settings = &clusterConfig{Role: s.Role, Client: s.Client, DNS: s.DNS, Users: s.Users}, s
	return nil
}

// writeConfig comes after the member's files: a machine that was rejected can try again with other flags.
func (m *machine) writeConfig() error {
	if m.settings == nil {
		return nil
	}
	if err := durable.MkdirAll(m.configDir, 0o700); err != nil {
		return err
	}
	return durable.WriteFile(filepath.Join(m.configDir, cluster.ConfigFile), m.settings.HCL())
}

// duringElection repeats a request while it is Unavailable, for a while.
func duringElection(ctx context.Context, request func() error) error {
	for deadline := time.Now().Add(electionTimeout); ; {
		err := request()
		if class := sheaf.ClassOf(err); class != sheaf.Unavailable && class != sheaf.NotLeader || time.Now().After(deadline) {
			return err
		}
		if err := wait.Sleep(ctx, clusterPoll); err != nil {
			return err
		}
	}
}
