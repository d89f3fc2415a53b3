package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/cluster"
	"github.com/sheaf-run/agent/command/exit"
	"github.com/sheaf-run/agent/command/output"
	"github.com/sheaf-run/agent/command/userfile"
	"github.com/sheaf-run/agent/data/dialect"
	"github.com/sheaf-run/agent/internal/durable"
	"github.com/sheaf-run/agent/internal/membership"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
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

func (f *machineFlags) readToken(e *env) (membership.Token, error) {
	text, err := userfile.Read(f.tokenFile, e.ui.Stdin, membership.MaxToken)
	if err != nil && strings.HasPrefix(f.tokenFile, "sheaf-") { // the error would repeat the secret
		return membership.Token{}, exit.Usagef("-token-file names a file\npass the token itself on stdin")
	} else if err != nil {
		return membership.Token{}, exit.Usagef("-token-file: %v", err)
	}
	return membership.ParseToken(string(dialect.ToUTF8(text)))
}

// withRPCPort adds the default port to a server's address.
func withRPCPort(address string) (string, error) {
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
	c := m.conf.Cluster
	if c.Role != string(role) || cmp.Or(f.name, m.conf.Name) != m.conf.Name || cmp.Or(f.advertise, m.conf.Advertise) != m.conf.Advertise ||
		f.client && !c.Client && role == sheaf.MemberServer || f.dns != nil && !slices.Equal(f.dns, c.DNS) {
		return nil, exit.Usagef("%s configures the %s %s at %s, with other settings than this command's\nedit it, or move it aside",
			configDir, c.Role, m.conf.Name, m.conf.Advertise)
	}
	if err := m.conf.CheckCluster(); err != nil {
		return nil, err
	}
	m.Member = m.conf.Member()
	return m, nil
}

// planSettings gives a machine without a cluster block its configuration.
func (f *machineFlags) planSettings(m *machine, role sheaf.MemberRole, dataDir string, findAddress func() (string, error)) (err error) {
	c := &m.conf
	s := &cluster.Settings{Role: string(role), DNS: f.dns, Client: f.client && role == sheaf.MemberServer,
		Name: cmp.Or(c.Name, f.name), Advertise: cmp.Or(c.Advertise, f.advertise), DataDir: cmp.Or(c.DataDir, dataDir)}
	dir := membership.Dir(s.DataDir)
	switch {
	case c.Server != nil && c.Server.Enabled || c.Join != nil || membership.Dir(m.configDir).Has(clusterFile):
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
		if s.Advertise, err = findAddress(); err != nil {
			return err
		}
	}
	if ip := net.ParseIP(s.Advertise); ip == nil || ip.IsUnspecified() {
		return exit.Usagef("-advertise %q: it must be an IP address that others can dial", s.Advertise)
	}
	if s.Bind = cmp.Or(c.Bind, cluster.BindAddress(s.Advertise)); s.Client || role == sheaf.MemberClient {
		s.Users = cluster.FreeUsers()
	}
	c.Name, c.Bind, c.Advertise, c.DataDir = s.Name, s.Bind, s.Advertise, s.DataDir
	c.Cluster, m.settings = &clusterConfig{Role: s.Role, Client: s.Client, DNS: s.DNS, Users: s.Users}, s
	return nil
}

const clusterFile = "cluster.hcl"

// writeConfig comes after the member's files: a machine that was rejected can try again with other flags.
func (m *machine) writeConfig() error {
	if m.settings == nil {
		return nil
	}
	if err := durable.MkdirAll(m.configDir, 0o700); err != nil {
		return err
	}
	return durable.WriteFile(filepath.Join(m.configDir, clusterFile), m.settings.HCL())
}

// start starts the agent as a service, runs it in this process, or says how to start it.
func (m *machine) start(ctx context.Context, e *env, foreground bool) error {
	conf, err := loadConfig([]string{m.configDir})
	if err != nil {
		return err
	}
	final, err := conf.Finalize()
	switch {
	case err != nil:
		return err
	case foreground:
		return e.startAgent(ctx, conf)
	case !cluster.HasSystemd():
		e.ui.Hintf("start the agent with: agent start -config %s", output.ShellQuote(m.configDir))
		return nil
	}
	if err := cluster.StartService(ctx, final.Client.Enabled, m.configDir, conf.DataDir); err != nil {
		return err
	}
	return m.awaitReady(ctx, final)
}

func (m *machine) awaitReady(ctx context.Context, conf agentConfig) error {
	host := conf.Bind
	if net.ParseIP(host).IsUnspecified() {
		host = "127.0.0.1"
	}
	own := api.Config{Address: "https://" + net.JoinHostPort(host, strconv.Itoa(conf.Ports.HTTP)),
		CACert: m.Dir.Path(membership.CAFile), TLSServerName: "localhost"}
	for deadline := time.Now().Add(readyTimeout); ; {
		err := checkReady(ctx, own)
		if f := conf.Federation; err == nil && f != nil && f.Authoritative != "" && m.isNewRegion {
			err = checkKnownRegion(ctx, own, f.Authoritative, f.Name)
		}
		if err == nil {
			return nil
		}
		if ctx.Err() == nil && (time.Now().After(deadline) || !cluster.IsServiceActive(ctx)) {
			return exit.Errorf(exit.Failure, "the agent is not ready: %v\nsee `journalctl -u sheaf`, and repeat this command", err)
		}
		if err := wait.Sleep(ctx, clusterPoll); err != nil {
			return err
		}
	}
}

func checkReady(ctx context.Context, conf api.Config) error {
	client, err := api.New(conf)
	if err != nil {
		return err
	}
	defer client.Close()
	health, err := client.Health(ctx)
	if err == nil && !health.Ready {
		err = errors.New(strings.Join(health.Reasons, "; "))
	}
	return err
}

// checkKnownRegion returns an error until the authoritative region can be reached, and lists the new one.
func checkKnownRegion(ctx context.Context, conf api.Config, authoritative, name string) error {
	conf.Region = authoritative
	client, err := api.New(conf)
	if err != nil {
		return err
	}
	defer client.Close()
	names, err := client.Regions(ctx)
	if err == nil && !slices.Contains(names, name) {
		err = fmt.Errorf("region %s does not know this one yet", authoritative)
	}
	return err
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
