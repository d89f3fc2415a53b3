package flagjob

import (
	"slices"

	"github.com/sheaf-run/agent/sheaf"
)

// NoteCaveats says what the workers of jobs lose, and what their setups miss. No run can tell whether that has happened.
func (b *Builder) NoteCaveats(jobs ...*sheaf.Job) {
	if slices.ContainsFunc(jobs, func(job *sheaf.Job) bool { return job.Task.Worker != nil }) {
		b.UI.Notef("what a worker prints or writes to outputs after its last reply is lost: flush stdout and close files before each reply")
	}
	if slices.ContainsFunc(jobs, func(job *sheaf.Job) bool { return job.Task.Setup != nil }) {
		b.UI.Notef("each node keeps what setup has built until its command or its files change, also with -rerun; " +
			"what it downloads or reads at other paths is not compared, so unpinned versions may differ between nodes")
	}
}
