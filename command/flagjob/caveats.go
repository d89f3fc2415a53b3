package flagjob

import (
	"slices"

	"github.com/sheaf-run/agent/sheaf"
)

// WorkerRules is what every run with workers says about them.
const WorkerRules = "output after a reply is lost or counts for another item, so workers must flush and have no filter such as | tee; " +
	"several may start, so one file for all results gets overwritten"

// NoteCaveats says what the workers of jobs lose, and what their setups miss. No run can tell whether that has happened.
func (b *Builder) NoteCaveats(jobs ...*sheaf.Job) {
	if slices.ContainsFunc(jobs, func(job *sheaf.Job) bool { return job.Task.Worker != nil }) {
		b.UI.Notef("%s; what they write after their last reply is lost", WorkerRules)
	}
	if slices.ContainsFunc(jobs, func(job *sheaf.Job) bool { return job.Task.Setup != nil }) {
		b.UI.Notef("each node keeps what setup has built until its command or its files change, also with -rerun; " +
			"what it downloads or reads at other paths is not compared, so unpinned versions may differ between nodes; " +
			"it sees only the files that it lists, and may miss variables other than those of installers and compilers")
	}
}
