package worker

import (
	"slices"

	"github.com/sheaf-run/agent/client/users"
	"github.com/sheaf-run/agent/drivers/driverpb"
)

// Isolation describes how the driver exec isolates its programs.
type Isolation struct {
	// Enabled means that of the client's directory, programs see only their mounts and their working directory.
	Enabled bool
	Users   *users.Table // nil if programs run as the client's user
}

// isolate decides how the tasks of a run are isolated. Only the first run of a namespace waits for the disk.
func (w *Worker) isolate(d *runData) {
	d.isolated = w.cfg.Isolation.Enabled && d.job.Task.Driver == "exec"
	if d.isolated && w.cfg.Isolation.Users != nil && d.taskErr == nil {
		d.user, d.taskErr = w.cfg.Isolation.Users.ID(d.job.Namespace)
	}
}

// expose lets an isolated program use directories of the client at their own paths.
func expose(s *driverpb.Start, dirs ...string) {
	for _, dir := range dirs {
		s.Mounts = append(slices.Clip(s.Mounts), &driverpb.Mount{Source: dir, Target: dir})
	}
}
