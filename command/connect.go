package command

import (
	"fmt"

	"github.com/spf13/pflag"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/sheaf"
)

// connection adds the flags that select the agent to connect to and the credentials.
func (e *env) connection(f *pflag.FlagSet) {
	f.StringVar(&e.connect.Address, "address", "", "`URL` of the agent, or several separated by commas, tried in turn; SHEAF_ADDR")
	f.StringVar(&e.connect.Token, "token", "",
		"`SECRET` of the token to use; SHEAF_TOKEN, else the file sheaf/token in the user's configuration directory")
	f.StringVar(&e.connect.Namespace, "namespace", "", "`NAMESPACE` to read, and for jobs that set none; SHEAF_NAMESPACE, else default")
	f.StringVar(&e.connect.Region, "region", "",
		"`REGION` to use, through any agent of the federation; '*' lists over all regions; SHEAF_REGION, else the agent's own")
	f.BoolVar(&e.connect.Stale, "stale", false, "accept stale reads, which any server can answer, even without a leader")
	f.StringVar(&e.connect.CACert, "ca-cert", "", "`FILE` with the cluster's certificate authority, for HTTPS; SHEAF_CACERT")
	f.StringVar(&e.connect.ClientCert, "client-cert", "", "`FILE` with the client certificate; SHEAF_CLIENT_CERT")
	f.StringVar(&e.connect.ClientKey, "client-key", "", "`FILE` with the client certificate's key; SHEAF_CLIENT_KEY")
	f.StringVar(&e.connect.TLSServerName, "tls-server-name", "", "`NAME` to expect in the agent's certificate; SHEAF_TLS_SERVER_NAME")
}

// apiConfig combines the flags with the environment; flags take precedence.
func (e *env) apiConfig() api.Config {
	conf := api.FromEnvironment()
	for _, o := range []struct {
		dst  *string
		flag string
	}{
		{&conf.Address, e.connect.Address}, {&conf.Token, e.connect.Token}, {&conf.Namespace, e.connect.Namespace},
		{&conf.Region, e.connect.Region},
		{&conf.CACert, e.connect.CACert}, {&conf.ClientCert, e.connect.ClientCert},
		{&conf.ClientKey, e.connect.ClientKey}, {&conf.TLSServerName, e.connect.TLSServerName},
	} {
		if o.flag != "" {
			*o.dst = o.flag
		}
	}
	conf.Stale = e.connect.Stale
	return conf
}

// client returns a client for the agent and the region that flags or the environment select.
func (e *env) client() (*api.Client, error) {
	region := e.apiConfig().Region
	if region == allRegions {
		return nil, sheaf.Invalid.New("-region '*' works only with commands that list things of a region, such as `agent job list`").
			WithField("region").WithHint("name one region; `agent region list` lists them")
	}
	return e.clientIn(region)
}

// clientIn returns a client for a region, or with "" for the agent's own.
func (e *env) clientIn(region string) (*api.Client, error) {
	e.usedCluster = true
	conf := e.apiConfig()
	conf.Region = region
	if conf.Token == "" {
		var err error
		if conf.Token, err = ownToken(); err != nil {
			return nil, err
		}
	}
	return api.New(conf)
}

// inNamespace moves a job without a namespace, or in the default one, to the namespace that flags or the environment
// set.
func (e *env) inNamespace(job *sheaf.Job) {
	e.usedNamespace = true
	if ns := e.apiConfig().Namespace; ns != "" && ns != "*" && job.Namespace == sheaf.DefaultNamespace {
		if ns != job.Namespace && e.jobspec != nil && jobspec.Sets(*e.jobspec, "namespace") {
			e.warn(fmt.Sprintf("namespace = \"default\" in the jobspec has no effect: the job goes to the selected namespace %q\n"+
				"remove it from the jobspec, or add -namespace default", ns))
		}
		job.Namespace = ns
	}
}

// follow makes the command's further requests use the job's namespace, so that they find its run.
func (e *env) follow(job *sheaf.Job) {
	if job.Namespace != sheaf.DefaultNamespace {
		e.connect.Namespace = job.Namespace
	}
}

// named returns a run's ID as arguments for the next command, with -namespace if the environment does not set the right
// one.
func (e *env) named(run sheaf.RunID) string {
	if ns := e.connect.Namespace; ns != "" && ns != "*" && ns != api.FromEnvironment().Namespace {
		return "-namespace " + ns + " " + string(run)
	}
	return string(run)
}
