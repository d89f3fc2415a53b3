package httpapi

import (
	"fmt"

	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/server/match"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// missingAttributes warns about references to attributes that an eligible node does not have. There, they are empty.
func missingAttributes(job *sheaf.Job, snap *state.Snapshot) (warnings []string) {
	needs := match.ForJob(job)
	for _, ref := range jobspec.NodeAttributes(job) {
		for n := range snap.Nodes() {
			if _, ok := n.Property(ref); !ok && len(needs.Feasible([]*sheaf.Node{&n.Node}, snap.Level())) > 0 {
				warnings = append(warnings, fmt.Sprintf("${%s} is empty on node %s, which has no such attribute: "+
					"check its name, or add a constraint", ref, n.Name))
				break
			}
		}
	}
	return warnings
}
