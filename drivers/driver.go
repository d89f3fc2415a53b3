// Package drivers is the contract between a client and the task drivers that run its executions. Each driver
// has a package below this one and runs in a process of its own (drivers/plugin). drivers/builtin lists the
// drivers, and each must pass the suite in drivers/drivertest.
package drivers

import (
	"context"

	"github.com/sheaf-run/agent/drivers/driverpb"
)

// Driver runs executions. Its methods may be called concurrently.
type Driver interface {
	// Fingerprint reports whether the driver can run tasks here, and its attributes.
	Fingerprint(ctx context.Context) (*driverpb.FingerprintResponse, error)

	// Prepare makes a task ready once for a run on this node: it pulls the image or compiles the module.
	// Preparing the same task again is cheap. If a retry cannot help, the error's class is sheaf.Invalid.
	Prepare(ctx context.Context, req *driverpb.PrepareRequest) (*driverpb.PrepareResponse, error)

	// Release releases a handle of Prepare. It is called once for each time that Prepare returned the handle.
	// The driver may keep the image or module as a cache.
	Release(ctx context.Context, handle string) error

	// Recover is called once, before Execute. The driver re-attaches to the known executions that still run,
	// terminates all other executions of this client that it finds, and returns the running ones.
	Recover(ctx context.Context, req *driverpb.RecoverRequest) (*driverpb.RecoverResponse, error)

	// Execute runs executions until commands is closed or ctx is done. Then it terminates the running executions that
	// cannot be recovered, and returns when they are gone. For each Start it sends exactly one Exited, after
	// all logs of the execution, and at most one Started before them. After commands is closed it still sends
	// events: an Exited for each execution that it exited, and none for recoverable executions, which keep running.
	// After ctx is done the caller may stop receiving events. At most one Execute runs at a time.
	Execute(ctx context.Context, commands <-chan *driverpb.Command, events chan<- *driverpb.Event) error
}

// LeftoversNotice goes to the stderr of an execution that has succeeded, if the driver kills processes that it has left.
const LeftoversNotice = "warning: the command has exited, and the processes that it left were killed: their files may be incomplete\n"
