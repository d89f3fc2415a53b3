package containerd

import (
	"context"
	"log/slog"
	"os"
	"time"

	"github.com/containerd/containerd/api/services/tasks/v1"
	client "github.com/containerd/containerd/v2/client"
	"github.com/containerd/errdefs"
	"github.com/containerd/errdefs/pkg/errgrpc"
	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/internal/wait"
)

// removeTimeout bounds the attempts to remove a container; the next Recover removes the rest. It is as long as the
// creation of a container may take.
const removeTimeout = 2 * time.Minute

// cleanup removes all parts of a container once a slot is free, even after ctx is done.
func (d *Driver) cleanup(ctx context.Context, container string) {
	ctx, stop := context.WithTimeout(context.WithoutCancel(ctx), removeTimeout)
	defer stop()
	conn, ctx, err := d.daemon.connect(ctx)
	if err == nil && d.acquireSlot(ctx) {
		err = d.remove(ctx, conn, container)
		d.releaseSlot()
	}
	if err != nil {
		slog.Warn("container not removed", "container", container, "error", err)
	}
}

// remove terminates a container's program and removes all parts of the container, its record last. It waits for a daemon that is down.
func (d *Driver) remove(ctx context.Context, conn *client.Client, container string) error {
	_, dir := d.ownerAndPipeDir()
	for {
		err := removeOnce(ctx, conn, container)
		if err == nil {
			for _, path := range pipePaths(dir, container) {
				_ = os.Remove(path) // it may never have been created
			}
			return nil
		}
		if !isDaemonDown(err) || wait.Sleep(ctx, reconnectDelay) != nil {
			return err
		}
	}
}

// removeOnce finds the parts of a container through its record, which another version of this driver may have written.
func removeOnce(ctx context.Context, conn *client.Client, container string) error {
	record, err := conn.ContainerService().Get(ctx, container)
	if errdefs.IsNotFound(err) {
		return nil
	}
	if err != nil {
		return err
	}
	service := conn.TaskService()
	if _, err := service.Delete(ctx, &tasks.DeleteTaskRequest{ContainerID: container}); isRealError(err) {
		if _, err := service.Kill(ctx,
			&tasks.KillRequest{ContainerID: container, Signal: uint32(unix.SIGKILL), All: true}); isRealError(err) {
			return errgrpc.ToNative(err)
		}
		if _, err := service.Wait(ctx, &tasks.WaitRequest{ContainerID: container}); isRealError(err) {
			return errgrpc.ToNative(err)
		}
		if _, err := service.Delete(ctx, &tasks.DeleteTaskRequest{ContainerID: container}); isRealError(err) {
			return errgrpc.ToNative(err)
		}
	}
	if err := conn.SnapshotService(record.Snapshotter).Remove(ctx, record.SnapshotKey); err != nil && !errdefs.IsNotFound(err) {
		return err
	}
	if record.Labels[labelExecution] != "" { // pooled containers have no result
		if err := unpinExitStatus(ctx, conn, container); err != nil {
			return err
		}
	}
	if err := conn.ContainerService().Delete(ctx, container); err != nil && !errdefs.IsNotFound(err) {
		return err
	}
	return nil
}

// isRealError returns false if err means that nothing of that name exists.
func isRealError(err error) bool {
	return err != nil && !errdefs.IsNotFound(errgrpc.ToNative(err))
}
