package agent

import (
	"log/slog"

	"github.com/sheaf-run/agent/internal/network/gossip"
	"github.com/sheaf-run/agent/internal/network/pki"
	"github.com/sheaf-run/agent/sheaf"
)

// Check returns the error with which [New] would reject a configuration, and the warnings about its files. It writes and binds nothing, so
// it works beside the running agent. It does not look into the state in the data directory.
func Check(conf Config) (warnings []string, err error) {
	if conf, err = conf.Finalize(); err != nil {
		return conf.warnings, err
	}
	return conf.warnings, (&Agent{conf: conf, log: slog.New(slog.DiscardHandler)}).check()
}

// check calls the functions with which New reads the configuration.
func (a *Agent) check() error {
	if err := checkUsableDir(a.conf.DataDir); err != nil {
		return err
	}
	err := a.setupTLS()
	if a.conf.Cluster != nil && sheaf.ClassOf(err) == sheaf.Unavailable { // it has expired, and Renew comes first
		err = nil
	}
	if err != nil {
		return err
	}
	conf, err := a.gossipConfig(gossip.Member{Name: a.conf.Name, Region: a.conf.Region})
	if err == nil {
		_, err = gossip.New(conf)
	}
	if err == nil && a.conf.Server.Enabled {
		err = a.checkServer()
	}
	if err == nil && a.conf.Client.Enabled {
		err = a.checkClient()
	}
	return err
}

func (a *Agent) checkServer() error {
	conf, err := a.serverConfig()
	if err == nil {
		err = conf.Check()
	}
	if err == nil && a.conf.Federation != nil && a.keys != nil {
		_, err = pki.LoadTrust(a.keys, a.conf.Federation.CA)
	}
	return err
}
