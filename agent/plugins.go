package agent

import (
	"encoding/hex"
	"path/filepath"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/drivers/schema"
	"github.com/sheaf-run/agent/sheaf"
)

// PluginConfig configures a driver that is a separate program: the file of that name in the plugin directory. The agent
// never runs files that are not listed.
type PluginConfig struct {
	Name   string            `hcl:"name,label"`
	SHA256 string            `hcl:"sha256"`                        // of the file, in hexadecimal; checked at every start
	Config map[string]string `hcl:"config,optional" show:"hidden"` // options for the plugin; see plugin.Options
}

func pluginError(name, msg, hint string) error {
	return sheaf.Invalid.Errorf("plugin %q: %s", name, msg).WithField("client.plugin." + name).WithHint(hint)
}

// checksum returns the checksum as bytes.
func (p PluginConfig) checksum() ([]byte, error) {
	b, err := hex.DecodeString(p.SHA256)
	if err != nil || len(b) != 32 {
		return nil, pluginError(p.Name, "sha256 is not 64 hexadecimal digits", "copy it from the output of sha256sum")
	}
	return b, nil
}

// checkPlugins checks the configuration of the plugins, but not yet their files.
func (c *ClientConfig) checkPlugins() error {
	if len(c.Plugins) > 0 && !filepath.IsAbs(c.PluginDir) {
		return sheaf.Invalid.Errorf("plugin_dir %q is not absolute", c.PluginDir).WithField("client.plugin_dir").
			WithHint("write an absolute path, for example /usr/lib/sheaf/plugins")
	}
	seen := map[string]bool{}
	for _, p := range c.Plugins {
		if err := sheaf.CheckName("client.plugin", p.Name); err != nil {
			return err
		}
		if slices.Contains(schema.Names(), p.Name) {
			return pluginError(p.Name, "the name belongs to a built-in driver",
				"rename the plugin; the built-in drivers are "+strings.Join(schema.Names(), ", "))
		}
		if seen[p.Name] {
			return pluginError(p.Name, "it is listed twice", "keep one of the blocks")
		}
		seen[p.Name] = true
		if _, err := p.checksum(); err != nil {
			return err
		}
	}
	return nil
}

// schemas returns the drivers that jobs may name: the agent's own and the plugins of the cluster's nodes, whose
// arguments are unknown here.
func (a *Agent) schemas() map[string]sheaf.ConfigSchema {
	all := schema.BuiltIn()
	if a.server == nil {
		return all
	}
	for n := range a.server.Snapshot().Nodes() {
		for _, d := range n.Drivers {
			if _, known := all[d.Name]; !known {
				all[d.Name] = sheaf.ConfigSchema{Driver: d.Name, Open: true}
			}
		}
	}
	return all
}
