package run

import (
	"cmp"
	"crypto/rand"

	"github.com/spf13/pflag"

	"github.com/sheaf-run/agent/internal/launcher"
	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/sheaf"
)

// workerFlags make the command a worker.
type workerFlags struct {
	enabled, feed bool
	invocation    string // of all runs of a feed
}

func (f *workerFlags) bind(flags *pflag.FlagSet) {
	flags.BoolVar(&f.enabled, "worker", false, "start the command once for each slot, and send it the items as JSON lines")
	flags.BoolVar(&f.feed, "feed", false, "for programs: read lists of items from stdin, and report their tasks on stdout, as JSON lines")
}

// applyWorker adds the worker block to a job, if the command is a worker.
func (r *Runner) applyWorker(job *sheaf.Job) {
	if job.Task.Worker = r.command.Worker(); job.Task.Worker == nil {
		return
	}
	setMeta(job, launcher.InvocationMeta, cmp.Or(r.workerFlags.invocation, rand.Text()))
	job.Isolation = sheaf.IsolationRun
	jobspec.Defaults(job)
}
