package agent

import (
	"fmt"
	"path/filepath"

	"github.com/sheaf-run/agent/agent/audit"
	"github.com/sheaf-run/agent/sheaf"
)

// AuditConfig configures the audit log: who changed what, and who was rejected.
type AuditConfig struct {
	Enabled *bool  `hcl:"enabled,optional"`  // true, unless the agent has no data directory
	File    string `hcl:"file,optional"`     // audit/audit.log in the data directory
	MaxSize string `hcl:"max_size,optional"` // of all its files together; 64MiB
	Log     bool   `hcl:"log,optional"`      // write the records to the agent's log too
}

// config returns the configuration of the audit log, or nil without one.
func (a *AuditConfig) config(dataDir string) (*audit.Config, error) {
	if a == nil {
		a = &AuditConfig{}
	}
	conf := audit.Config{File: a.File, MaxSize: audit.DefaultSize, Copy: a.Log}
	if a.MaxSize != "" {
		size, err := sheaf.ParseSize(a.MaxSize)
		if err != nil {
			return nil, fmt.Errorf("audit.max_size: %w", err)
		}
		conf.MaxSize = int64(size)
		if conf.MaxSize < audit.MinSize {
			return nil, sheaf.Invalid.Errorf("max_size is %q", a.MaxSize).WithField("audit.max_size").WithLimit("at least 1MiB")
		}
	}
	if a.File != "" && !filepath.IsAbs(a.File) {
		return nil, sheaf.Invalid.Errorf("file %q is not absolute", a.File).WithField("audit.file").WithHint("write an absolute path")
	}
	if a.Enabled != nil && !*a.Enabled {
		return nil, nil
	}
	if conf.File == "" {
		if dataDir == "" {
			return nil, nil
		}
		conf.File = dataPath(dataDir, filepath.Join("audit", "audit.log"))
	}
	return &conf, nil
}

// openAudit opens the audit log, if there is one.
func (a *Agent) openAudit() error {
	conf, err := a.conf.Audit.config(a.conf.DataDir)
	if err != nil || conf == nil {
		return err
	}
	conf.Logger = a.log.With("part", "audit")
	a.audit, err = audit.Open(*conf)
	return err
}
