package fsm

import (
	"fmt"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/sheaf"
)

// triggerCycle returns the standing jobs that would trigger each other in a cycle if job were stored, beginning and ending with job; nil if
// there are none. The jobs in earlier take the place of stored ones.
func triggerCycle(v standingView, job *sheaf.Job, earlier []*sheaf.Job) []string {
	lookup := func(name string) *sheaf.Job {
		for _, other := range earlier {
			if other.Name == name && jobNamespace(other) == jobNamespace(job) {
				return other
			}
		}
		if x := v.Standing(jobNamespace(job), name); x != nil {
			return x.Job()
		}
		return nil
	}
	seen := map[string]bool{}
	var search func(x *sheaf.Job) []string
	search = func(x *sheaf.Job) []string {
		for _, followed := range x.Follows() {
			if followed == job.Name {
				return []string{followed, x.Name}
			}
			if seen[followed] {
				continue
			}
			seen[followed] = true
			if upstream := lookup(followed); upstream != nil {
				if found := search(upstream); found != nil {
					return append(found, x.Name)
				}
			}
		}
		return nil
	}
	return search(job)
}

// cycleError returns the error for a cycle of jobs.
func cycleError(cycle []string) error {
	e := &sheaf.Error{Class: sheaf.Invalid, Field: "trigger.on_change",
		Hint: "leave one of these inputs out of on_change: it is still read"}
	if len(cycle) == 2 {
		e.Msg = fmt.Sprintf("job %q would start itself without end: its own result is an input that triggers it", cycle[0])
		return e
	}
	names := slices.Clone(cycle)
	for i := range names {
		names[i] = fmt.Sprintf("%q", names[i])
	}
	e.Msg = "these jobs would start each other without end: " + truncate(strings.Join(names, ", then "), maxMessage)
	return e
}
