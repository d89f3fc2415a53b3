package agent

import (
	"os"
	"os/user"
	"path/filepath"

	"github.com/sheaf-run/agent/client"
	"github.com/sheaf-run/agent/client/users"
	"github.com/sheaf-run/agent/internal/network/tunnel"
)

// packageConfigDir has the configuration and the keys of an agent from a package, also those that the configuration does not name.
const packageConfigDir = "/etc/sheaf.d"

// defaultStateDir is the default of XDG_STATE_HOME, relative to the home directory.
const defaultStateDir = ".local/state"

// isolation sets what a client hides from jobs, and the users of its namespaces.
func (c Config) isolation(dst *client.Config) (err error) {
	if c.Client.Exec != nil {
		dst.HideFiles = c.Client.Exec.HideFiles
	}
	dst.Isolate = c.ACL != nil && c.ACL.Enabled || dst.HideFiles != nil && *dst.HideFiles
	if e := c.Client.Exec; e != nil && e.Users != "" {
		if dst.Users, err = users.ParseRange(e.Users); err != nil {
			return err
		}
	} else if !dst.Isolate {
		return nil
	}
	for _, path := range c.privatePaths() {
		if absolute, err := filepath.Abs(path); err == nil && path != "" {
			dst.Private = append(dst.Private, absolute)
		}
	}
	return nil
}

// privatePaths lists the agent's data, keys, credentials and configuration, and the tokens of its user. Unset ones are "".
func (c Config) privatePaths() []string {
	paths := []string{c.DataDir, packageConfigDir, c.Server.SecretsKeyFile, c.joinTokenFile}
	if c.Gossip != nil && c.Gossip.Key != "" || len(c.Client.Plugins) > 0 { // other settings are no secrets
		paths = append(paths, c.files...)
	}
	if dir, err := os.UserConfigDir(); err == nil {
		paths = append(paths, filepath.Join(dir, "sheaf"))
	}
	if u, err := user.Current(); err == nil { // a service has no HOME
		paths = append(paths, filepath.Join(u.HomeDir, ".config", "sheaf"), filepath.Join(u.HomeDir, defaultStateDir, tunnel.TokensDir))
	}
	paths = append(paths, c.joinTokenDirs()...)
	if c.TLS.enabled() {
		paths = append(paths, c.TLS.Key, filepath.Join(filepath.Dir(c.TLS.CA), "ca-key.pem"))
	}
	if c.Gossip != nil {
		paths = append(paths, c.Gossip.KeyFile)
	}
	if c.Federation != nil {
		paths = append(paths, c.Federation.KeyFile)
	}
	if c.Audit != nil {
		paths = append(paths, c.Audit.File)
	}
	if c.Client.Containerd != nil {
		paths = append(paths, c.Client.Containerd.DockerConfig)
	}
	for _, b := range c.Client.S3 {
		paths = append(paths, b.SecretKeyFile, b.CredentialsFile)
	}
	for _, b := range c.Client.GS {
		paths = append(paths, b.CredentialsFile)
	}
	for _, h := range c.Client.HTTPS {
		paths = append(paths, h.HeaderFile)
	}
	return paths
}

// joinTokenDirs lists the directories in which the user's launchers store the join tokens of all their pools.
func (c Config) joinTokenDirs() (dirs []string) {
	if home, err := os.UserHomeDir(); err == nil {
		dirs = append(dirs, filepath.Join(home, defaultStateDir, tunnel.TokensDir))
	}
	if state := os.Getenv("XDG_STATE_HOME"); state != "" {
		dirs = append(dirs, filepath.Join(state, tunnel.TokensDir))
	}
	// The launcher may have other variables than its nodes.
	if dir := filepath.Dir(filepath.Dir(c.joinTokenFile)); filepath.Base(dir) == tunnel.TokensDir {
		dirs = append(dirs, dir)
	}
	return dirs
}
