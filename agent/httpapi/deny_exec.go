package httpapi

import (
	"context"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/sheaf"
)

// checkDrivers returns an error if the caller's policies deny a driver of a job. A preview runs no task.
func checkDrivers(ctx context.Context, job *sheaf.Job) error {
	namespace := orDefault(job.Namespace)
	if who := accessFrom(ctx); who.capability == PreviewFiles || !who.acl.DeniesExec(namespace) {
		return nil
	}
	for _, t := range job.Tasks() {
		if t.Driver == "exec" || t.Driver == "apptainer" {
			return sheaf.Denied.Errorf("the token's policies deny driver %q in namespace %q", t.Driver, namespace).
				WithField(api.HeaderToken).WithHint("use the driver containerd or wasm")
		}
	}
	return nil
}
