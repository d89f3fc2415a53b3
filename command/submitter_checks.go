package command

import (
	"strings"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/command/files/userfile"
	"github.com/sheaf-run/agent/command/job/connection"
	"github.com/sheaf-run/agent/command/job/flagjob"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/ignored"
	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/sheaf"
)

// checkFlags warns about flags that have no effect on how a run is followed, and checks early that -o can be written.
func (r *submitter) checkFlags(c *cobra.Command) error {
	r.detach = r.detach || r.hold
	if r.timeout < 0 {
		return exit.Usagef("-timeout %s: must not be negative", r.timeout)
	}
	if r.printOnly {
		ignored.Print.Warn(r.ui, c, connection.AgentFlags...)
		if r.local {
			ignored.Local.Warn(r.ui, c, "namespace")
		}
		return nil
	}
	if r.hold {
		ignored.Hold.Warn(r.ui, c)
		return nil
	}
	if r.detach {
		ignored.Detach.Warn(r.ui, c)
		return nil
	}
	if r.ui.Structured() {
		ignored.Structured.Warn(r.ui, c)
	}
	if r.dir == "" {
		ignored.NoOutputDir.Warn(r.ui, c)
	}
	return userfile.CheckWritable(r.dir)
}

// warnLocal warns about settings that need a cluster, and about outputs that end with the temporary agent.
func (r *submitter) warnLocal(c *cobra.Command, job *sheaf.Job) {
	ignored.Local.Warn(r.ui, c, "namespace", "rerun")
	ignored.Local.Warn(r.ui, c, connection.AgentFlags...)
	if job.Reuse {
		ignored.LocalReuse.WarnOf(r.ui, "reuse")
	}
	var defaults sheaf.Job
	jobspec.Defaults(&defaults)
	warnIfSet := func(name string, set bool) {
		if set {
			ignored.Local.WarnOf(r.ui, name+" in the jobspec")
		}
	}
	warnIfSet("keep", job.Keep != 0)
	warnIfSet("region", job.Region != "")
	warnIfSet("priority", job.Priority != defaults.Priority)
	if r.dir != "" || job.Publish != nil {
		return
	}
	ignored.LocalNoOutputDir.Warn(r.ui, c)
	collect, _ := c.Flags().GetBool("collect") // the builder defines the flag
	var names []string
	for _, o := range job.Results() {
		if !collect || o.Name != flagjob.CollectedOutput {
			names = append(names, o.Name)
		}
	}
	if len(names) > 0 {
		r.ui.Warnf("-local discards the job's outputs (%s) when the run ends\nadd -o DIR to keep them", strings.Join(names, ", "))
	}
	if job.Failure.KeepOutput {
		ignored.LocalNoOutputDir.WarnOf(r.ui, "keep_output")
	}
}

// warnJobFlags warns about flags that have no effect on this job.
func (r *submitter) warnJobFlags(c *cobra.Command, job *sheaf.Job) {
	if r.local && !r.printOnly {
		r.warnLocal(c, job)
	}
	switch {
	case !job.Stands():
		ignored.NotStanding.Warn(r.ui, c)
	case !r.now:
		ignored.NoRun.Warn(r.ui, c)
	}
	if !job.Reuse && job.Task.Worker == nil { // with workers, -rerun replaces those of earlier runs
		ignored.NoReuse.Warn(r.ui, c)
	}
}

// checkResultDir checks that the job's result can be written to the directory of -o.
func (r *submitter) checkResultDir(job *sheaf.Job) error {
	if r.dir == "" || r.detach {
		return nil
	}
	return userfile.CheckJobResult(r.ui, job, r.dir, r.flat, r.local)
}
