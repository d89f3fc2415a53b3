// Package connection creates API clients from flags, the environment and the user's configuration directory, and resolves
// references to runs.
package connection

import (
	"cmp"
	"context"
	"slices"
	"sync/atomic"

	"github.com/spf13/pflag"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/sheaf"
)

// All is the value of -region and -namespace that lists the items of every region or namespace.
const All = "*"

var (
	// TLSFlags are the names of the flags for HTTPS.
	TLSFlags = []string{"ca-cert", "client-cert", "client-key", "tls-server-name"}
	// AgentFlags are the names of the flags that select an agent and the credentials for it.
	AgentFlags = append([]string{"address", "token", "region", "stale"}, TLSFlags...)
)

// Settings select the agent, region, namespace and credentials of a command. The zero value uses the environment.
type Settings struct {
	// Flags override the environment. A job, or the run that `last` refers to, may set the region and namespace, too.
	Flags api.Config
	// Used records that a client was created.
	Used atomic.Bool
	// Notef, if set, reports a fact to the user.
	Notef func(format string, args ...any)

	hasRefreshed atomic.Bool // the addresses of the saved cluster
}

// Bind adds the connection flags.
func (s *Settings) Bind(f *pflag.FlagSet) {
	c := &s.Flags
	f.StringVar(&c.Address, "address", "", "`URL` of the agent, or several separated by commas, tried in turn; SHEAF_ADDR")
	f.StringVar(&c.Token, "token", "",
		"`SECRET` of the token to use; SHEAF_TOKEN, else the file sheaf/token in the user's configuration directory")
	f.StringVar(&c.Namespace, "namespace", "", "`NAMESPACE` to use, unless a job sets another; SHEAF_NAMESPACE, else default")
	f.StringVar(&c.Region, "region", "",
		"`REGION` to use, through any agent of the federation; '*' lists over all regions; SHEAF_REGION, else the agent's own")
	f.BoolVar(&c.Stale, "stale", false, "accept stale reads, which any server can serve, even without a leader")
	f.StringVar(&c.CACert, "ca-cert", "", "`FILE` with the cluster's CA certificate, for HTTPS; SHEAF_CACERT")
	f.StringVar(&c.ClientCert, "client-cert", "", "`FILE` with the client certificate; SHEAF_CLIENT_CERT")
	f.StringVar(&c.ClientKey, "client-key", "", "`FILE` with the client certificate's key; SHEAF_CLIENT_KEY")
	f.StringVar(&c.TLSServerName, "tls-server-name", "", "`NAME` to expect in the agent's certificate; SHEAF_TLS_SERVER_NAME")
}

// Config merges the flags with the environment.
func (s *Settings) Config() api.Config {
	c, env := s.Flags, api.FromEnvironment()
	c.Address = cmp.Or(c.Address, env.Address)
	c.Token = cmp.Or(c.Token, env.Token)
	c.Namespace = cmp.Or(c.Namespace, env.Namespace)
	c.Region = cmp.Or(c.Region, env.Region)
	c.CACert = cmp.Or(c.CACert, env.CACert)
	c.ClientCert = cmp.Or(c.ClientCert, env.ClientCert)
	c.ClientKey = cmp.Or(c.ClientKey, env.ClientKey)
	c.TLSServerName = cmp.Or(c.TLSServerName, env.TLSServerName)
	return c
}

// Namespace returns the namespace of a job that names none.
func (s *Settings) Namespace() string {
	if name := s.Config().Namespace; name != "" && name != All {
		return name
	}
	return sheaf.DefaultNamespace
}

// Client returns a client for the selected region.
func (s *Settings) Client() (*api.Client, error) {
	region := s.Config().Region
	if region == All {
		return nil, sheaf.Invalid.New("-region '*' works only with commands that list things of a region, such as `agent job list`").
			WithField("region").WithHint("name one region; `agent region list` lists them")
	}
	return s.RegionClient(region)
}

// RegionClient returns a client for a region, or for the agent's own if region is "".
func (s *Settings) RegionClient(region string) (*api.Client, error) {
	s.Used.Store(true)
	conf := s.Config()
	conf.Region = region
	if conf.Token == "" {
		var err error
		if conf.Token, err = readTokenFile(); err != nil {
			return nil, err
		}
	}
	if err := s.useSavedCluster(&conf); err != nil {
		return nil, err
	}
	return api.New(conf)
}

// HomeClient returns a client for the region to which a job is submitted: the selected one, else the one that the job names, else
// the agent's. The client names it in every request, so that a repeated submission never creates a second run in another region,
// even if another agent handles it.
func (s *Settings) HomeClient(ctx context.Context, job *sheaf.Job) (*api.Client, error) {
	s.noteOverriddenRegion(job)
	namesRegions := job.Region != "" || job.Multiregion != nil
	if s.Config().Region != "" || !namesRegions {
		return s.Client()
	}
	local, err := s.RegionClient("")
	if err != nil {
		return nil, err
	}
	if job.Region != "" {
		names, err := local.Regions(ctx)
		if err != nil {
			return nil, err
		}
		if len(names) < 2 && !slices.Contains(names, job.Region) { // without a federation, jobs run in the agent's region
			return local, nil
		}
		s.Flags.Region = job.Region
		return s.Client()
	}
	health, err := local.Health(ctx)
	if err != nil {
		return nil, err
	}
	return s.RegionClient(health.Region)
}

// noteOverriddenRegion reports that the environment selects another region than the job. Unlike a flag, the user may not see it.
func (s *Settings) noteOverriddenRegion(job *sheaf.Job) {
	if s.Notef == nil || s.Flags.Region != "" || job.Region == "" {
		return
	}
	region := s.Config().Region
	if region != "" && region != job.Region {
		s.Notef("SHEAF_REGION=%s overrides region = %q in the jobspec", region, job.Region)
	}
}

// RunArgs returns the arguments that name a run in a suggested command: its ID, after -namespace if the environment selects
// another one.
func (s *Settings) RunArgs(run sheaf.RunID) string { return s.NamespaceFlag() + string(run) }

// NamespaceFlag returns the -namespace flag that a suggested command needs, followed by a space, or "".
func (s *Settings) NamespaceFlag() string {
	ns := s.Flags.Namespace
	if ns != "" && ns != All && ns != api.FromEnvironment().Namespace {
		return "-namespace " + ns + " "
	}
	return ""
}

// AgentClient returns a client for the connected agent itself. It fails if another region is selected, because an agent there would handle
// the request instead.
func (s *Settings) AgentClient(ctx context.Context) (*api.Client, error) {
	client, err := s.RegionClient("")
	if err != nil || s.Config().Region == "" {
		return client, err
	}
	regional, err := s.Client()
	if err != nil {
		return nil, err
	}
	target, err := regional.Self(ctx)
	if err != nil {
		return nil, err
	}
	connected, err := client.Self(ctx)
	if err != nil {
		return nil, err
	}
	if connected.Name != target.Name || !connected.Started.Equal(target.Started) {
		region := s.Config().Region
		return nil, exit.Usagef("the connected agent, %s, is not in region %s: use -address to connect to the agent that you mean",
			connected.Name, region)
	}
	return client, nil
}
