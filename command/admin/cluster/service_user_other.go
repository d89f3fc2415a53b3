//go:build !linux

package cluster

import (
	"context"
	"os/exec"
)

// AsServiceUser returns nil: only Linux has the service.
func AsServiceUser(context.Context, string, ...string) *exec.Cmd { return nil }
