package submit

import (
	"strings"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/command/job/connection"
	"github.com/sheaf-run/agent/command/job/flagjob"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/ignored"
	"github.com/sheaf-run/agent/internal/userfiles/userfile"
	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/sheaf"
)

// CheckFlags warns about flags that have no effect on how a run is followed, and checks early that -o can be written.
func (r *Submitter) CheckFlags(c *cobra.Command) error {
	r.Detach = r.Detach || r.Hold
	if r.Timeout < 0 {
		return exit.Usagef("-timeout %s: must not be negative", r.Timeout)
	}
	if r.PrintOnly {
		ignored.Print.Warn(r.UI, c, connection.AgentFlags...)
		if r.Local {
			ignored.Local.Warn(r.UI, c, "namespace")
		}
		return nil
	}
	if r.Hold {
		ignored.Hold.Warn(r.UI, c)
		return nil
	}
	if r.Detach {
		ignored.Detach.Warn(r.UI, c)
		return nil
	}
	if r.UI.Structured() {
		ignored.Structured.Warn(r.UI, c)
	}
	if r.Dir == "" {
		ignored.NoOutputDir.Warn(r.UI, c)
	}
	return userfile.CheckWritable(r.Dir)
}

// WarnLocal warns about settings that need a cluster, and about outputs that end with the temporary agent.
func (r *Submitter) WarnLocal(c *cobra.Command, job *sheaf.Job) {
	ignored.Local.Warn(r.UI, c, "namespace")
	ignored.Local.Warn(r.UI, c, connection.AgentFlags...)
	var defaults sheaf.Job
	jobspec.Defaults(&defaults)
	warnIfSet := func(name string, set bool) {
		if set {
			ignored.Local.WarnOf(r.UI, name+" in the jobspec")
		}
	}
	warnIfSet("keep", job.Keep != 0)
	warnIfSet("region", job.Region != "")
	warnIfSet("priority", job.Priority != defaults.Priority)
	if r.Dir != "" || job.Publish != nil {
		return
	}
	ignored.LocalNoOutputDir.Warn(r.UI, c)
	collect, _ := c.Flags().GetBool("collect") // the builder defines the flag
	var names []string
	for _, o := range job.Results() {
		if !collect || o.Name != flagjob.CollectedOutput {
			names = append(names, o.Name)
		}
	}
	if len(names) > 0 && job.Reuse {
		r.UI.Progressf("to get the outputs, run the command again with -o DIR: finished partitions are reused")
	} else if len(names) > 0 {
		r.UI.Warnf("-local discards the job's outputs (%s) when the run ends\nadd -o DIR to keep them", strings.Join(names, ", "))
	}
	if job.Failure.KeepOutput {
		ignored.LocalNoOutputDir.WarnOf(r.UI, "keep_output")
	}
}

// WarnJobFlags warns about flags that have no effect on this job.
func (r *Submitter) WarnJobFlags(c *cobra.Command, job *sheaf.Job) {
	if r.Local && !r.PrintOnly {
		r.WarnLocal(c, job)
	}
	switch {
	case !job.Stands():
		ignored.NotStanding.Warn(r.UI, c)
	case !r.Now:
		ignored.NoRun.Warn(r.UI, c)
	}
	if !job.Reuse && job.Task.Worker == nil { // with workers, -rerun replaces those of earlier runs
		ignored.NoReuse.Warn(r.UI, c)
	}
}

// CheckResultDir checks that the job's result can be written to the directory of -o.
func (r *Submitter) CheckResultDir(job *sheaf.Job) error {
	if r.Dir == "" || r.Detach {
		return nil
	}
	return userfile.CheckJobResult(job, r.Dir, r.Flat, r.Local, r.UI.Warn)
}
