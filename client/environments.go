package client

import (
	"cmp"
	"os"
	"path/filepath"
	"strings"

	"github.com/sheaf-run/agent/client/setup"
	"github.com/sheaf-run/agent/internal/localexec"
)

// environments returns the store of what setups build, for a node with these attributes.
func (c *Client) environments(attributes map[string]string) *setup.Store {
	return &setup.Store{
		Dir:      cmp.Or(c.cfg.SetupDir, filepath.Join(c.dir, "setup")),
		Shared:   c.cfg.SetupDir != "",
		MaxBytes: c.cfg.CacheBytes,
		Platform: attributes["cpu.arch"] + " " + attributes["os.distribution"] + " " + attributes["os.version"],
		Logger:   c.cfg.Logger,
	}
}

func (c *Client) setupHost() setup.Host {
	h := setup.Host{Environ: os.Environ(), TaskPath: localexec.DefaultPath, SharesCache: c.cfg.SetupDir != ""}
	if shell := c.cfg.Shell; shell != nil {
		h.OnBuild = shell.OnSetup
		for _, v := range shell.Env {
			path, ok := strings.CutPrefix(v, "PATH=")
			if ok && path != "" {
				h.TaskPath = path
			}
		}
	}
	return h
}
