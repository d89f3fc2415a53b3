package fsm

import (
	"fmt"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/sheaf"
)

// triggerCycle returns the standing jobs that would start each other without end if job were stored, beginning and ending with
// job; nil if there are none.
func (s *step) triggerCycle(job *sheaf.Job) []string {
	seen := map[string]bool{}
	var search func(x *sheaf.Job) []string
	search = func(x *sheaf.Job) []string {
		for _, of := range x.Follows() {
			if of == job.Name {
				return []string{of, x.Name}
			}
			if seen[of] {
				continue
			}
			seen[of] = true
			if before := s.Standing(jobNamespace(job), of); before != nil {
				if found := search(before.Job()); found != nil {
					return append(found, x.Name)
				}
			}
		}
		return nil
	}
	return search(job)
}

// cycleError refuses a circle of jobs.
func cycleError(circle []string) error {
	e := &sheaf.Error{Class: sheaf.Invalid, Field: "trigger.on_change",
		Hint: "leave one of these inputs out of on_change: it is still read"}
	if len(circle) == 2 {
		e.Msg = fmt.Sprintf("job %q would start itself without end: its own result is an input that triggers it", circle[0])
		return e
	}
	names := slices.Clone(circle)
	for i := range names {
		names[i] = fmt.Sprintf("%q", names[i])
	}
	e.Msg = "these jobs would start each other without end: " + truncate(strings.Join(names, ", then "), maxMessage)
	return e
}
