package httpapi

import (
	"slices"

	"github.com/sheaf-run/agent/internal/localexec"
	"github.com/sheaf-run/agent/server/state"
)

// maxUnusableHosts limits the hosts that the warnings of a run name.
const maxUnusableHosts = 5

// unusableHosts warns of the nodes that cannot execute the program of a run, unless that holds for all and is the run's error.
func unusableHosts(snap *state.Snapshot, r *state.Run) (warnings []string) {
	if r.Job.Meta[localexec.SameProgramMeta] == "" || r.Stop == state.StopPrepare {
		return nil
	}
	for _, m := range r.Prepare {
		if n := snap.NodeByNumber(m.Node); n != nil && len(warnings) < maxUnusableHosts && !slices.Contains(r.Warnings(), m.Error) {
			warnings = append(warnings, "host "+n.Host()+" ran no task: "+m.Error)
		}
	}
	return warnings
}
