//go:build !linux

package localagent

import (
	"context"

	"github.com/sheaf-run/agent/internal/engine"
)

// chooseEngine chooses none: tasks run only on Linux.
func chooseEngine(context.Context, string, []string, engine.Options) (_ *Engine, reason string, _ error) {
	return nil, "", nil
}
