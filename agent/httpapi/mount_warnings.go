package httpapi

import (
	"fmt"

	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/server/match"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// missingMounts warns of inputs and outputs whose paths a task uses although nodes that can run the job do not support mounts.
// There, the program finds no files at such a path and may still succeed.
func missingMounts(job *sheaf.Job, snap *state.Snapshot) []string {
	named := jobspec.NamedMounts(job)
	if len(named) == 0 {
		return nil
	}
	nodesWithoutMounts := map[string]int{} // nodes without mounts, by driver
	needs := match.ForJob(job)
	for n := range snap.Nodes() {
		if len(needs.Feasible([]*sheaf.Node{&n.Node}, snap.Level())) == 0 {
			continue
		}
		for _, d := range n.Drivers {
			if d.Attributes["driver."+d.Name+".mounts"] == "none" {
				nodesWithoutMounts[d.Name]++
			}
		}
	}
	var warnings []string
	for _, m := range named {
		if n := nodesWithoutMounts[m.Driver]; n > 0 {
			nodes := "1 node has"
			if n > 1 {
				nodes = fmt.Sprintf("%d nodes have", n)
			}
			warnings = append(warnings,
				fmt.Sprintf("task %q uses the path %s, but %s no mounts: use the variable %s, which holds the right path on every node",
					m.Task, m.Path, nodes, m.Variable))
		}
	}
	return warnings
}
