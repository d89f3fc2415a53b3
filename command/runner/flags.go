package runner

import (
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/sheaf-run/agent/command/job/connection"
	"github.com/sheaf-run/agent/command/job/flagjob"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/ignored"
	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/internal/hostpath"
	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/userfiles/userfile"
)

// Bind adds the flags of all commands that start a run on a standing cluster.
func (r *Runner) Bind(f *pflag.FlagSet) {
	f.BoolVar(&r.Detach, "detach", false, "start the run, print its ID, and exit")
	f.BoolVar(&r.Hold, "hold", false, "create the run paused; agent job release starts it; implies -detach")
	f.BoolVar(&r.Rerun, "rerun", false, "reuse no outputs of earlier runs")
	f.StringVar(&r.Dir, "o", "", "write the result to this `DIR`")
	f.StringVar(&r.ID, "id", "", "the run's `ID`; repeated commands with the same ID create only one run")
	f.DurationVar(&r.Timeout, "timeout", 0, "stop waiting after this time")
}

// CheckFlags warns about flags that have no effect on how a run is followed, and checks early that -o can be written.
func (r *Runner) CheckFlags(c *cobra.Command) error {
	r.Detach = r.Detach || r.Hold
	if r.Timeout < 0 {
		return exit.Usagef("-timeout %s: must not be negative", r.Timeout)
	}
	if r.Hold {
		ignored.Hold.Warn(r.UI, c.Flags())
		return nil
	}
	if r.Detach {
		ignored.Detach.Warn(r.UI, c.Flags())
		return nil
	}
	if r.UI.Structured() {
		ignored.Structured.Warn(r.UI, c.Flags())
	}
	if r.Dir == "" {
		ignored.NoOutputDir.Warn(r.UI, c.Flags())
	}
	return userfile.CheckWritable(r.Dir)
}

// WarnTemporary warns about settings that need a standing cluster, and about outputs that end with a temporary one.
func (r *Runner) WarnTemporary(c *cobra.Command, job *sheaf.Job) {
	rule, noOutputDir := ignored.OnTarget.With(r.On.Flag()), ignored.Discarded.With(r.On.Flag())
	rule.Warn(r.UI, c.Flags(), "namespace")
	rule.Warn(r.UI, c.Flags(), connection.AgentFlags...)
	var defaults sheaf.Job
	jobspec.Defaults(&defaults)
	warnIfSet := func(name string, set bool) {
		if set {
			rule.WarnOf(r.UI, name+" in the jobspec")
		}
	}
	warnIfSet("keep", job.Keep != 0)
	warnIfSet("region", job.Region != "")
	warnIfSet("priority", job.Priority != defaults.Priority)
	if r.Dir != "" || job.Publish != nil {
		return
	}
	noOutputDir.Warn(r.UI, c.Flags())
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
		r.UI.Warnf("%s discards the job's outputs (%s) when the run ends\nadd -o DIR to keep them", r.On.Flag(), strings.Join(names, ", "))
	}
	if job.Failure.KeepOutput {
		noOutputDir.WarnOf(r.UI, "keep_output")
	}
}

// WarnJobFlags warns about flags that have no effect on this job.
func (r *Runner) WarnJobFlags(c *cobra.Command, job *sheaf.Job) {
	switch {
	case !job.Stands():
		ignored.NotStanding.Warn(r.UI, c.Flags())
	case !r.Now:
		ignored.NoRun.Warn(r.UI, c.Flags())
	}
	if !job.Reuse {
		ignored.NoReuse.Warn(r.UI, c.Flags())
	}
}

// CheckResultDir checks that the job's result can be written to the directory of -o.
func (r *Runner) CheckResultDir(job *sheaf.Job) error {
	if r.Dir == "" || r.Detach {
		return nil
	}
	return userfile.CheckJobResult(job, r.Dir, r.Flat, !r.On.Standing, r.leavesOutResults())
}

// leavesOutResults reports whether inputs lack the results in -o, because this machine lists them.
func (r *Runner) leavesOutResults() bool { return r.On.Local || r.Uploads }

// resultDirs returns the absolute paths below -o that have only results, if one of them is within an input.
func (s *session) resultDirs() (dirs []string) {
	dir, err := hostpath.Abs(s.Dir)
	isAround := func(in sheaf.Input) bool { _, ok := source.TreePath(in, dir); return ok }
	readsDir := func(j *sheaf.Job) bool { return slices.ContainsFunc(j.Inputs, isAround) }
	if s.Dir == "" || err != nil || !slices.ContainsFunc(s.all, readsDir) {
		return nil
	}
	if s.pipeline.IsSingle {
		return slices.DeleteFunc([]string{dir}, func(dir string) bool { return !userfile.HasOnlyResult(dir) })
	}
	for _, job := range s.all {
		if below := filepath.Join(dir, job.Name); hasResults(job) && userfile.HasOnlyResult(below) {
			dirs = append(dirs, below)
		}
	}
	entries, _ := os.ReadDir(dir) // it need not exist
	if !slices.ContainsFunc(entries, func(e os.DirEntry) bool { return !slices.Contains(dirs, filepath.Join(dir, e.Name())) }) {
		dirs = append(dirs, dir)
	}
	return dirs
}
