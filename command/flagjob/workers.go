package flagjob

import (
	"slices"

	"github.com/sheaf-run/agent/sheaf"
)

// NoteWorkers says what the workers of jobs lose. Their runs end before they do, so no run can tell whether they have lost anything.
func (b *Builder) NoteWorkers(jobs ...*sheaf.Job) {
	if slices.ContainsFunc(jobs, func(job *sheaf.Job) bool { return job.Task.Worker != nil }) {
		b.UI.Notef("what a worker prints or writes to outputs after its last reply is lost: flush stdout and close files before each reply")
	}
}
