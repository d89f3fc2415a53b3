package wasm

import (
	"fmt"
	"net/url"
	"path"
	"path/filepath"
	"strings"

	"github.com/sheaf-run/agent/drivers"
	"github.com/sheaf-run/agent/sheaf"
)

// taskConfig is the config block of a task; see Schema.
type taskConfig struct {
	Module string   `json:"module"`
	Args   []string `json:"args"`
}

func parseConfig(raw []byte) (taskConfig, error) {
	var c taskConfig
	if err := drivers.DecodeConfig(Name, raw, &c); err != nil {
		return c, err
	}
	if c.Module == "" {
		return c, sheaf.Invalid.New("no module is set").WithField("config.module").WithHint(`write module = "program.wasm"`)
	}
	return c, nil
}

// argv returns the guest's arguments: the module's file name, then the configured ones.
func (c taskConfig) argv() []string {
	name := c.Module
	if p, err := modulePath(name); err == nil {
		name = p
	} else if u, err := url.Parse(name); err == nil {
		name = u.Path // the URL of a fetched module
	}
	return append([]string{path.Base(name)}, c.Args...)
}

// modulePath returns the path of a module on this node. Its location must be the same for all partitions of a
// run.
func modulePath(location string) (string, error) {
	refs, err := sheaf.TemplateReferences(location)
	if err != nil {
		return "", fmt.Errorf("read the module's location: %w", err)
	}
	if len(refs) > 0 {
		return "", sheaf.Invalid.Errorf("the module's location refers to ${%s}, but one module serves the whole run", refs[0]).
			WithField("config.module").WithHint("pass what differs between partitions in args or env")
	}
	location, _ = sheaf.Expand(location, nil)
	if filepath.IsAbs(location) {
		return filepath.Clean(location), nil
	}
	u, err := url.Parse(location)
	switch {
	case err != nil:
		return "", sheaf.Invalid.Errorf("%q is no URL", location).WithCause(err).WithField("config.module").
			WithHint("give an absolute path, or write a literal % as %25")
	case u.Scheme == "":
		return "", sheaf.Invalid.Errorf("the module's path %q is not absolute", location).WithField("config.module").
			WithHint("give an absolute path or a file:// URL")
	case !strings.EqualFold(u.Scheme, "file"):
		return "", sheaf.Unsupported.Errorf("modules cannot come from %s://", u.Scheme).WithField("config.module").
			WithHint("name one by file://, https://, s3://, ipfs:// or car://")
	case u.Host != "" && u.Host != "localhost", !path.IsAbs(u.Path):
		return "", sheaf.Invalid.Errorf("%q names no file on this node", location).WithField("config.module").
			WithHint("a file URL has three slashes: file:///path/program.wasm")
	}
	return path.Clean(u.Path), nil
}
