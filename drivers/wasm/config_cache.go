package wasm

import (
	"slices"
	"strings"

	"github.com/tetratelabs/wazero"
)

// configCache caches wazero's config with the arguments and variables of the last execution. wazero copies
// them all whenever one is set, and the next execution shares most of them: usually it is the next partition
// of the same run.
type configCache struct {
	args, env []string
	valid     bool // the next config may start from it
	config    wazero.ModuleConfig
}

// get returns the config for r, as if it were built from base.
func (c *configCache) get(base wazero.ModuleConfig, r *runMessage) wazero.ModuleConfig {
	rebuild := !c.valid || !slices.Equal(c.args, r.args) || !slices.EqualFunc(c.env, r.env, sameName)
	if rebuild {
		c.config, c.valid = base.WithArgs(r.args...), true
	}
	names := map[string]bool{}
	for i, v := range r.env {
		name, value, ok := strings.Cut(v, "=")
		if !ok || !rebuild && c.env[i] == v {
			continue
		}
		if rebuild {
			c.valid = c.valid && !names[name] // the last of two values counts, whichever has changed
			names[name] = true
		}
		c.config = c.config.WithEnv(name, value)
	}
	c.args, c.env = r.args, r.env
	return c.config
}

func sameName(a, b string) bool {
	x, _, xOK := strings.Cut(a, "=")
	y, _, yOK := strings.Cut(b, "=")
	return x == y && xOK == yOK
}
