package command

import (
	"strings"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/command/connection"
	"github.com/sheaf-run/agent/command/exit"
	"github.com/sheaf-run/agent/command/flagjob"
	"github.com/sheaf-run/agent/command/resultdir"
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
		r.ui.WarnIgnored(c, "with -print", "o", "flat", "timeout", "id", "detach", "hold", "rerun", "unordered", "now", "local", "json",
			"t", "q")
		r.ui.WarnIgnored(c, "with -print", connection.AgentFlags...)
		if r.local {
			r.ui.WarnIgnored(c, "with -local", "namespace")
		}
		return nil
	}
	if r.detach {
		condition := "with -detach"
		if r.hold {
			condition = "with -hold"
			r.ui.WarnIgnored(c, condition, "detach")
		}
		r.ui.WarnIgnored(c, condition, "o", "flat", "timeout", "unordered", "stale")
		return nil
	}
	if r.ui.Structured() {
		r.ui.WarnIgnored(c, "with -json, -t or -q", "unordered")
	}
	if r.dir == "" {
		r.ui.WarnIgnored(c, "without -o", "flat")
	}
	return resultdir.CheckWritable(r.dir)
}

// warnLocal warns about settings that need a cluster, and about outputs that end with the temporary agent.
func (r *submitter) warnLocal(c *cobra.Command, job *sheaf.Job) {
	r.ui.WarnIgnored(c, "with -local", "namespace", "rerun")
	r.ui.WarnIgnored(c, "with -local", connection.AgentFlags...)
	if job.Reuse {
		r.ui.Warn("reuse has no effect with -local, which keeps no earlier runs: all partitions run\n" +
			"start `agent dev -data-dir DIR`, and run the job without -local")
	}
	var defaults sheaf.Job
	jobspec.Defaults(&defaults)
	warnIfSet := func(name string, set bool) {
		if set {
			r.ui.Warn(name + " in the jobspec has no effect with -local")
		}
	}
	warnIfSet("keep", job.Keep != 0)
	warnIfSet("region", job.Region != "")
	warnIfSet("priority", job.Priority != defaults.Priority)
	if r.dir != "" || job.Publish != nil {
		return
	}
	r.ui.WarnIgnored(c, "with -local and without -o", "collect")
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
		r.ui.Warn("keep_output has no effect with -local and without -o")
	}
}

// warnJobFlags warns about flags that have no effect on this job.
func (r *submitter) warnJobFlags(c *cobra.Command, job *sheaf.Job) {
	if r.local && !r.printOnly {
		r.warnLocal(c, job)
	}
	switch {
	case !job.Stands():
		r.ui.WarnIgnored(c, "without a schedule or trigger: the run starts now anyway", "now")
	case !r.now:
		r.ui.WarnIgnored(c, "without -now: no run starts", "unordered", "stale")
	}
	if !job.Reuse && job.Task.Worker == nil { // with workers, -rerun replaces those of earlier runs
		r.ui.WarnIgnored(c, "without reuse = true in the jobspec: all partitions run anyway", "rerun")
	}
}

// checkResultDir checks that the job's result can be written to the directory of -o.
func (r *submitter) checkResultDir(job *sheaf.Job) error {
	if r.dir == "" || r.detach {
		return nil
	}
	return resultdir.CheckJob(r.ui, job, r.dir, r.flat, r.local)
}
