package agent

import (
	"cmp"
	"net"
	"slices"
	"strconv"
	"time"

	"github.com/sheaf-run/agent/internal/network/membership"
	"github.com/sheaf-run/agent/internal/network/pki"
	"github.com/sheaf-run/agent/sheaf"
)

// ClusterConfig makes the agent a member of a cluster that signs its own certificates. `agent cluster init` and `join` write it, and the
// files in the data directory that it stands for.
type ClusterConfig struct {
	Role   string   `hcl:"role"`            // "server" or "client"
	Client bool     `hcl:"client,optional"` // a server runs tasks too
	DNS    []string `hcl:"dns,optional"`    // further names of a server
	Users  string   `hcl:"users,optional"`  // the default of client.exec.users

	CertificateLifetime string `hcl:"certificate_lifetime,optional"` // the same on all members; 90 days
}

// minCertificateLifetime leaves time to renew.
const minCertificateLifetime = 6 * time.Second

func (c *ClusterConfig) isServer() bool { return c.Role == string(sheaf.MemberServer) }

func (c *ClusterConfig) lifetime() (time.Duration, error) {
	d := membership.DefaultLifetime
	err := parseDurations("cluster", minCertificateLifetime,
		map[string]durationSetting{"certificate_lifetime": {c.CertificateLifetime, &d}})
	return d, err
}

// CheckCluster returns an error if the configuration contradicts its cluster block. It reads no file of the data directory, so that it
// works before a machine joins.
func (c Config) CheckCluster() error {
	c, err := c.withDefaults()
	if err != nil {
		return err
	}
	if !c.Cluster.isServer() && c.Cluster.Role != string(sheaf.MemberClient) {
		return sheaf.Invalid.Errorf("role %q is unknown", c.Cluster.Role).WithField("cluster.role").WithHint("known: server, client")
	}
	for _, s := range []struct {
		field string
		isSet bool
	}{
		{"tls", c.TLS != nil}, {"gossip", c.Gossip != nil}, {"region", c.Region != membership.Region}, {"insecure", c.Insecure},
		{"server.bootstrap_expect", c.Server.BootstrapExpect != 0}, {"server.secrets_key_file", c.Server.SecretsKeyFile != ""},
		{"server.enabled", c.Server.Enabled && !c.Cluster.isServer()},
		{"federation", c.Federation != nil && c.Federation.CA+c.Federation.KeyFile+c.Federation.Authoritative != ""},
	} {
		if !s.isSet {
			continue
		}
		hint := "remove it from the configuration"
		if s.field == "federation" {
			hint = "remove ca, key_file and authoritative; `agent cluster init -federate` and `agent region remove` change the federation"
		}
		return sheaf.Invalid.Errorf("%s contradicts the cluster block, which sets roles and keys", s.field).
			WithField(s.field).WithHint(hint)
	}
	if _, err := c.Cluster.lifetime(); err != nil {
		return err
	}
	return cmp.Or(c.certificateRequest().CheckNames(), c.Endpoints().Check())
}

// findsAddress reports whether the agent is a member's client without a configured address.
func (c Config) findsAddress() bool {
	return c.Cluster != nil && !c.Cluster.isServer() && c.Advertise == "" && (c.Bind == "" || net.ParseIP(c.Bind).IsUnspecified())
}

// withOwnAddress gives such a client the address from which it reaches its servers now.
func (c Config) withOwnAddress() (_ Config, err error) {
	if dir := membership.Dir(c.DataDir); c.findsAddress() && dir.Has(membership.CertFile) { // otherwise applyCluster fails
		c.Advertise, err = dir.OwnAddress()
		c.Bind = cmp.Or(c.Bind, c.Advertise)
	}
	return c, err
}

// applyCluster returns the settings that the cluster block stands for. It changes none of the blocks that c shares with its caller.
func (c Config) applyCluster(savedAddresses []string) (Config, error) {
	if err := c.CheckCluster(); err != nil {
		return c, err
	}
	dir := membership.Dir(c.DataDir)
	if !dir.Has(membership.CertFile) {
		return c, sheaf.Invalid.Errorf("this machine has not joined its cluster: there is no %s", dir.Path(membership.CertFile)).
			WithField("cluster").WithHint("run `agent cluster join`, or repeat an `agent cluster init` that was interrupted")
	}
	view, err := dir.View()
	if err := cmp.Or(err, dir.CheckHost(savedAddresses...)); err != nil {
		return c, err
	}
	c.TLS = &TLSConfig{CA: dir.Path(membership.CAFile), Cert: dir.Path(membership.CertFile), Key: dir.Path(membership.KeyFile)}
	c.Gossip = &GossipConfig{KeyFile: dir.Path(membership.GossipKeyFile)}
	c.ACL = &ACLConfig{Enabled: true, OIDC: cmp.Or(c.ACL, &ACLConfig{}).OIDC}
	others := slices.DeleteFunc(slices.Clone(view.Servers), func(e membership.Endpoints) bool { return e == c.Endpoints() })
	c.Join = slices.Concat(c.Join, membership.Addresses(others, func(e membership.Endpoints) string { return e.Gossip }))
	server, client := *c.Server, *c.Client
	c.Server, c.Client = &server, &client
	if server.Enabled = c.Cluster.isServer(); server.Enabled {
		server.SecretsKeyFile = dir.Path(membership.SecretsKeyFile)
		if dir.Has(membership.BootstrapFile) { // a server that has lost its log must not found a second cluster
			server.BootstrapExpect = 1
		}
		c.Federation = c.memberFederation(view, others)
	}
	client.Enabled = client.Enabled || c.Cluster.Client || !server.Enabled
	client.Exec = new(*cmp.Or(client.Exec, &ExecConfig{}))
	client.Exec.Users = cmp.Or(client.Exec.Users, c.Cluster.Users)
	isSafe := !server.Enabled || client.Exec.Users != "" // no task may read a server's keys
	switch {
	case client.Drivers == nil && isSafe:
		client.Drivers = append(defaultDrivers(), "exec")
	case !isSafe && (slices.Contains(client.Drivers, "exec") || slices.Contains(client.Drivers, "apptainer")):
		return c, sheaf.Invalid.New("tasks of exec and apptainer could read the keys of this server").WithField("client.drivers").
			WithHint("set client.exec.users, or remove these drivers")
	}
	return c, nil
}

// memberFederation returns the federation block of a server. Of a configured one, accept and join count.
func (c Config) memberFederation(view membership.View, others []membership.Endpoints) *FederationConfig {
	dir, configured := membership.Dir(c.DataDir), cmp.Or(c.Federation, &FederationConfig{})
	f := &FederationConfig{Name: view.Region, CA: dir.Path(membership.RegionsFile), KeyFile: dir.Path(membership.FederationKeyFile),
		Accept: configured.Accept}
	if f.Accept == nil {
		f.Accept = map[string]sheaf.NamespacePatterns{"*": {"*"}} // an operator has admitted each region
	}
	if view.Authority != nil {
		f.Authoritative, others = view.Authority.Region, slices.Concat(others, view.Authority.Servers)
	}
	f.Join = slices.Concat(configured.Join, membership.Addresses(others, func(e membership.Endpoints) string { return e.Federation }))
	return f
}

// Endpoints returns the addresses at which others reach the agent.
func (c Config) Endpoints() membership.Endpoints {
	c.Name = "any"
	c, _ = c.withDefaults() // only finding a name can fail
	at := func(port int) string { return net.JoinHostPort(c.Advertise, strconv.Itoa(port)) }
	return membership.Endpoints{HTTP: at(c.Ports.HTTP), RPC: at(c.Ports.RPC), Gossip: at(c.Ports.Gossip),
		Federation: at(c.Ports.Federation)}
}

// certificateRequest describes the certificate of a server.
func (c Config) certificateRequest() pki.Request {
	lifetime, _ := c.Cluster.lifetime() // CheckCluster reports it
	r := membership.NewRequest(pki.Server, c.Name, lifetime)
	r.DNS, r.IPs = append(r.DNS, c.Cluster.DNS...), append(r.IPs, net.ParseIP(c.Advertise))
	return r
}
