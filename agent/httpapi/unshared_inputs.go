package httpapi

import (
	"fmt"
	"slices"

	"github.com/sheaf-run/agent/server/match"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// unsharedInputs warns about the inputs that a split or a trigger lists on one node, although several have their own files at that path.
func unsharedInputs(job *sheaf.Job, snap *state.Snapshot) (warnings []string) {
	needs := match.ForJob(job)
	for i, in := range match.Inputs(job) {
		lister := "trigger"
		switch spec := job.Inputs[i]; {
		case job.Split != nil && job.Split.Columns() == nil && !spec.Broadcast:
			lister = "split"
		case job.Trigger == nil || !slices.Contains(job.Trigger.OnChange, spec.Name):
			continue
		}
		offers, isUnshared := 0, false
		for n := range snap.Nodes() {
			if in.Scheme == "file" && len(needs.Feasible([]*sheaf.Node{&n.Node}, snap.Level())) > 0 {
				offers++
				isUnshared = isUnshared || in.IsUnshared(&n.Node)
			}
		}
		if offers > 1 && isUnshared {
			warnings = append(warnings, fmt.Sprintf("the %s of job %q sees %s on only one of the %d nodes that offer it: "+
				"set shared = true in their file_root if they have the same files, choose a node with a constraint, "+
				`or run on each with type = "ops" and no %[1]s`, lister, job.Name, in.Path, offers))
		}
	}
	return warnings
}
