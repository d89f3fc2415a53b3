package command

import (
	"fmt"
	"os"
	"path"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/sheaf"
)

// checkFlags warns about flags that have no effect on how a run is followed, and checks early that -o can be written.
func (e *env) checkFlags(c *cobra.Command, f *runFlags) error {
	if f.timeout < 0 {
		return usage("-timeout %s: must not be negative", f.timeout)
	}
	if f.quick.print {
		e.idle(c, "with -print", "o", "flat", "timeout", "id", "detach", "hold", "rerun", "unordered", "now", "local", "json", "t", "q")
		e.idle(c, "with -print", agentFlags...)
		if f.local {
			e.idle(c, "with -local", "namespace")
		}
		return nil
	}
	if f.detach {
		with := "with -detach"
		if f.hold {
			with = "with -hold"
			e.idle(c, with, "detach")
		}
		e.idle(c, with, "o", "flat", "timeout", "unordered", "stale")
		return nil
	}
	if e.forPrograms() {
		e.idle(c, "with -json, -t or -q", "unordered")
	}
	if f.dir == "" {
		e.idle(c, "without -o", "flat")
	}
	return checkFolder(f.dir)
}

// checkJobFlags warns about flags of `job run` that have no effect on this job.
func (e *env) checkJobFlags(c *cobra.Command, job *sheaf.Job, f *runFlags) {
	q := &f.quick
	e.warnOverridden("env", q.envs, assignedName)
	if q.given() {
		e.idle(c, "without a jobspec", "var", "var-file")
	} else { // in a job without a file, these are errors
		e.warnOverridden("output", q.outputs, func(s string) string { return s[:max(0, strings.Index(s, ":"))] })
		e.warnOverridden("input", q.inputs, func(s string) string { return path.Clean(s[strings.LastIndex(s, ":/")+1:]) })
	}
	if q.batchSize == 0 {
		e.idle(c, "with the value 0", "batch-size")
	}
	if q.records.header == 0 {
		e.idle(c, "with the value 0", "header")
	}
	if job.Split == nil || job.Split.MaxBytes == 0 {
		e.idle(c, "with the value 0", "max-bytes")
	}
	e.checkNamespace(c, job)
	if f.local && !q.print {
		e.checkLocal(c, job, f)
	}
	switch {
	case !job.Stands():
		e.idle(c, "without a schedule or trigger: the run starts now anyway", "now")
	case !f.now:
		e.idle(c, "without -now: no run starts", "unordered", "stale")
	}
	if !job.Reuse {
		e.idle(c, "without reuse = true in the jobspec: all partitions run anyway", "rerun")
	}
}

// checkNamespace warns if the jobspec overrides -namespace.
func (e *env) checkNamespace(c *cobra.Command, job *sheaf.Job) {
	if ns := e.connect.Namespace; ns != "" && job.Namespace != sheaf.DefaultNamespace && job.Namespace != ns {
		e.idle(c, fmt.Sprintf("on this job: its jobspec sets namespace = %q", job.Namespace), "namespace")
	}
}

// checkLocal warns about settings that need a cluster, and about outputs that end with the temporary agent.
func (e *env) checkLocal(c *cobra.Command, job *sheaf.Job, f *runFlags) {
	e.idle(c, "with -local", "namespace", "rerun")
	e.idle(c, "with -local", agentFlags...)
	if job.Reuse {
		e.warn("reuse has no effect with -local, which keeps no earlier runs: all partitions run\n" +
			"start `agent dev -data-dir DIR`, and run the job without -local")
	}
	var defaults sheaf.Job
	jobspec.Defaults(&defaults)
	for _, setting := range []struct {
		name string
		set  bool
	}{{"keep", job.Keep != 0}, {"region", job.Region != ""}, {"priority", job.Priority != defaults.Priority}} {
		if setting.set {
			e.warn(setting.name + " in the jobspec has no effect with -local")
		}
	}
	if f.dir != "" || job.Publish != nil {
		return
	}
	e.idle(c, "with -local and without -o", "collect")
	var names []string
	for _, o := range job.Results() {
		if !f.files.collect || o.Name != collected {
			names = append(names, o.Name)
		}
	}
	if len(names) > 0 {
		e.warn(fmt.Sprintf("-local discards the job's outputs (%s) when the run ends\nadd -o DIR to keep them", strings.Join(names, ", ")))
	}
	if job.Failure.KeepOutput {
		e.warn("keep_output has no effect with -local and without -o")
	}
}

// warnUnreadStdin warns if data was piped into a command without a jobspec, as into xargs: tasks never get it.
func (e *env) warnUnreadStdin(f *runFlags) {
	in, ok := e.in.(*os.File)
	if !ok || !f.quick.given() || f.rows.file != "" || f.quick.print {
		return
	}
	info, err := in.Stat()
	if err == nil && (info.Mode().IsRegular() && info.Size() > 0 || info.Mode()&os.ModeNamedPipe != 0 && readable(in)) {
		e.warn("standard input has data, but tasks do not get it\nadd -rows - for a partition per line, or redirect it from /dev/null")
	}
}
