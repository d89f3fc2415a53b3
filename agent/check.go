package agent

import (
	"fmt"
	"log/slog"
	"reflect"
	"strings"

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

// blockSources has the file that has set each top-level block last.
type blockSources map[string]string

// keptSettings names what Config.merge keeps of an earlier block.
var keptSettings = map[string]string{"acl": ", except for oidc", "client": ", except for file_root, s3, gs, https and exec"}

// add records the blocks of a file, and returns a warning for each that replaces that of another.
func (s blockSources) add(name string, file Config) (warnings []string) {
	for field, value := range reflect.ValueOf(file).Fields() {
		block, isBlock := strings.CutSuffix(field.Tag.Get("hcl"), ",block")
		if !isBlock || value.IsNil() {
			continue
		}
		if earlier := s[block]; earlier != "" {
			warnings = append(warnings, fmt.Sprintf("the %s block of %s replaces that of %s%s\nmerge them into one file",
				block, name, earlier, keptSettings[block]))
		}
		s[block] = name
	}
	return warnings
}
