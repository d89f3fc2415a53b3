package httpapi

import (
	"fmt"
	"slices"

	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// standingWarnings returns the warnings of a plan that concern schedules and triggers.
func standingWarnings(snap *state.Snapshot, job *sheaf.Job) (warnings []string) {
	if warning := standingJobWarning(snap, job); warning != "" {
		warnings = append(warnings, warning)
	}
	t := job.Trigger
	if t == nil || t.Settle > 0 || t.When != "" {
		return warnings
	}
	for _, in := range job.Inputs {
		if _, _, result := sheaf.CutResult(in.Source); !result && slices.Contains(t.OnChange, in.Name) {
			return append(warnings, fmt.Sprintf(`a run may start on half-written files of input %q: set settle = "30s" in the trigger, `+
				`or wait for a marker file with when = "_SUCCESS"`, in.Name))
		}
	}
	return warnings
}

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
