package containerd

import (
	"context"
	"fmt"

	client "github.com/containerd/containerd/v2/client"
	"github.com/containerd/containerd/v2/core/sandbox"
	"github.com/containerd/errdefs"
)

// pinExitStatus keeps the exit code of a container that exits while containerd restarts. From 1.7 on, a starting daemon
// takes a shim without processes for a leftover and deletes it with its exit code, unless a sandbox has the same name.
// Earlier versions keep the shim and have no sandboxes.
func pinExitStatus(ctx context.Context, conn *client.Client, container string) error {
	_, err := conn.SandboxStore().Create(ctx, sandbox.Sandbox{ID: container})
	if err != nil && !errdefs.IsNotImplemented(err) {
		return fmt.Errorf("keep the container's result: %w", err)
	}
	return nil
}

// unpinExitStatus removes the sandbox that pinExitStatus created, if there is one.
func unpinExitStatus(ctx context.Context, conn *client.Client, container string) error {
	err := conn.SandboxStore().Delete(ctx, container)
	if err != nil && !errdefs.IsNotFound(err) && !errdefs.IsNotImplemented(err) {
		return fmt.Errorf("remove the container's result: %w", err)
	}
	return nil
}
