package httpapi

import (
	"fmt"

	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// standingJobWarning returns a warning if a job runs once although a standing job with its name continues to start runs, or "".
func standingJobWarning(snap *state.Snapshot, job *sheaf.Job) string {
	namespace := orDefault(job.Namespace)
	x := snap.Standing(namespace, job.Name)
	if job.Stands() || x == nil || x.Paused {
		return ""
	}
	name := job.Name
	if namespace != sheaf.DefaultNamespace {
		name = "-namespace " + namespace + " " + name
	}
	return fmt.Sprintf(
		"the job has no periodic or trigger block, so it runs once, and standing job %q continues to start its old version; "+
			"to stop that: agent standing delete %s", job.Name, name)
}
