package client

import (
	"context"
	"log/slog"
	"os"

	"github.com/sheaf-run/agent/drivers/cgroup"
	"github.com/sheaf-run/agent/drivers/exec"
)

// enforceLimits prepares the machine for limited tasks, and reports whether their limits will hold. No driver may
// have started yet.
func (c *Client) enforceLimits(ctx context.Context) bool {
	err := cgroup.Settle()
	if err == nil {
		err = exec.CheckLimits()
	}
	if err == nil {
		return true
	}
	level := slog.LevelWarn
	if os.Geteuid() != 0 {
		level = slog.LevelInfo // as on any laptop
	}
	c.cfg.Logger.Log(ctx, level,
		"programs run without limits of memory and processes: use a systemd unit with Delegate=yes, or a privileged container",
		"error", err)
	return false
}
