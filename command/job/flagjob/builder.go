// Package flagjob builds a job from a command line: from flags, a command and its placeholders, or from a jobspec that flags
// override. It also warns about jobs that probably do not do what they seem to. It contacts no agent.
package flagjob

import (
	"cmp"
	"context"
	"os"
	"path"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/ignored"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/userfiles/jobfiles"
	"github.com/sheaf-run/agent/userfiles/userfile"
	"github.com/sheaf-run/agent/userfiles/withheld"
)

// Builder builds one job. Set UI, bind the flags that the command has, and call Build or Load once they are parsed.
type Builder struct {
	UI *output.UI
	// Drivers, if set, returns the drivers that jobs may name. It is called only if a jobspec names one that is not built in.
	Drivers func(context.Context) map[string]sheaf.ConfigSchema
	// ResultDir is the directory of -o. An earlier result in it is not sent with the job.
	ResultDir string
	// LinkEnvironments means that exec tasks find the environments next to their jobspec as links, so no files of them are sent.
	LinkEnvironments bool
	// Resumes turns on reuse for the jobs that do not state it.
	Resumes bool
	// InheritsVariables means that exec tasks get all variables of the caller.
	InheritsVariables bool
	// Env has the variables that the caller will add to the tasks of a jobspec. The files that they name are sent.
	Env map[string]string
	// SecretFiles are those of -secret. They never travel.
	SecretFiles []string
	// Withheld is what stayed on the machine of the user of -via.
	Withheld withheld.Set
	// IsLasting means that a standing cluster will store the job, so that it must contain no secrets.
	IsLasting bool
	// Local means that the job runs on this machine, so a missing program is an error.
	Local bool
	// TargetFlag is the flag that has selected this machine, for messages.
	TargetFlag string
	// Upload means that the inputs, modules and image archives that are paths are on this machine, and travel with the job.
	Upload bool
	// Image is the value of -image beside a jobspec. The caller applies it after checking the scripts.
	Image string
	// Params holds the values of -param. They apply to one run, so the caller applies them.
	Params Params

	flags jobFlags
	rows  rowFlags
	files fileFlags
	vars  variableFlags

	dir       *jobfiles.Dir // of the jobspec, if its scripts are searched
	fileHints []string      // about files that the job names, for when it fails
}

// Bind adds all flags that define or override a job.
func (b *Builder) Bind(c *cobra.Command) {
	b.BindVariables(c)
	b.Params.Bind(c)
	b.flags.bind(c)
	c.Flags().BoolVar(&b.Upload, "upload", false,
		"send the inputs, module and image archive that are paths from this machine to the cluster")
	b.files.bind(c.Flags())
	b.rows.bind(c)
}

// FromFlags reports whether flags and a command define the job, instead of a jobspec.
func (b *Builder) FromFlags() bool { return b.flags.hasDriver() }

// Jobspec returns the path of the jobspec that was loaded, or "" if the job has no regular file.
func (b *Builder) Jobspec() string {
	if src := b.flags.jobspec; src != nil && jobfiles.IsRegular(src.Name) {
		return src.Name
	}
	return ""
}

// Build returns the jobs that the arguments define: those of a jobspec, or a command after "--".
func (b *Builder) Build(c *cobra.Command, args []string) ([]*sheaf.Job, error) {
	if err := b.rows.check(args); err != nil {
		return nil, err
	}
	err := b.readRows(c.Context())
	if err != nil {
		return nil, err
	}
	dash := c.ArgsLenAtDash()
	if dash == 0 && !b.FromFlags() && !isJobspec(args) {
		b.flags.exec = true
	}
	if b.flags.image != "" && dash < 0 && len(args) == 1 && isJobspec(args) {
		b.Image, b.flags.image = absoluteImage(sheaf.TrimImageScheme(b.flags.image)), ""
	}
	var job *sheaf.Job
	switch {
	case b.FromFlags() && len(args) > 0 && dash != 0:
		err = exit.Usagef("unexpected argument %q: the command goes after --, and -image, -wasm and -exec take no jobspec", args[0])
	case b.FromFlags():
		b.UI.HasFlags = true
		job, err = b.flags.newJob(args, c.Flags())
	case dash > 0 || len(args) != 1:
		err = exit.Usagef("`%s` takes one file, or -- and a command\nusage: %s", c.CommandPath(), c.UseLine())
	default:
		var jobs []*sheaf.Job
		if jobs, err = b.LoadAll(c.Context(), args[0], false); err != nil || len(jobs) > 1 { // flags override only a single job
			return jobs, err
		}
		job = jobs[0]
		err = b.flags.override(job, c.Flags())
	}
	if err != nil {
		return nil, err
	}
	b.UI.Warn(b.flags.warnings...)
	if err := checkOmitted(job, b.rows.table); err != nil {
		return nil, err
	}
	if err := b.rows.apply(job); err != nil {
		return nil, err
	}
	if b.FromFlags() {
		if b.Resumes {
			jobspec.ReuseByDefault(job)
		}
		if err := cmp.Or(passPlaceholders(job), checkPublish(job)); err != nil {
			return nil, err
		}
	}
	if err := b.ApplyUpload(job); err != nil {
		return nil, err
	}
	return []*sheaf.Job{job}, b.addFiles(job)
}

// isJobspec reports whether the arguments after -- name a jobspec instead of a command: a single file that has the name
// of one, or that cannot be executed.
func isJobspec(args []string) bool {
	if len(args) != 1 {
		return len(args) == 0
	}
	switch strings.ToLower(filepath.Ext(args[0])) {
	case ".hcl", ".json":
		return true
	}
	if args[0] == "-" {
		return true
	}
	info, err := os.Stat(args[0])
	if err != nil || !info.Mode().IsRegular() {
		return false
	}
	return info.Mode()&0o111 == 0 && !jobfiles.IsScript(args[0])
}

// WarnFlags warns about flags that have no effect on the job that Build returned.
func (b *Builder) WarnFlags(c *cobra.Command, job *sheaf.Job) {
	f := &b.flags
	b.warnOverridden("env", f.envs, assignedName)
	if b.FromFlags() {
		ignored.NoJobspec.Warn(b.UI, c.Flags(), "var", "var-file")
	} else { // without a jobspec, duplicates are errors
		b.warnOverridden("output", f.outputs, func(s string) string { return s[:max(0, strings.Index(s, ":"))] })
		b.warnOverridden("input", f.inputs, func(s string) string { return path.Clean(s[strings.LastIndex(s, ":/")+1:]) })
	}
	b.WarnNoUpload(c, job)
	if f.batchSize == 0 {
		ignored.ZeroValue.Warn(b.UI, c.Flags(), "batch-size")
	}
	if f.records.header == 0 {
		ignored.ZeroValue.Warn(b.UI, c.Flags(), "header")
	}
	if job.Split == nil || job.Split.MaxBytes == 0 {
		ignored.ZeroValue.Warn(b.UI, c.Flags(), "max-bytes")
	}
}

// warnOverridden warns about values of a repeatable flag that a later value with the same key replaces.
func (b *Builder) warnOverridden(flag string, values []string, key func(string) string) {
	seen := map[string]string{}
	for _, v := range values {
		k := key(v)
		if earlier, ok := seen[k]; ok && earlier != v {
			b.UI.Warnf("-%s sets %s more than once, and only the last value counts", flag, phrase.Escape(k))
		}
		seen[k] = v
	}
}

// assignedName returns the NAME of NAME=VALUE.
func assignedName(s string) string {
	name, _, _ := strings.Cut(s, "=")
	return name
}

// WarnUnreadStdin warns if data was piped into a command without a jobspec, as into xargs: tasks never get it.
func (b *Builder) WarnUnreadStdin() {
	in, ok := b.UI.Stdin.(*os.File)
	if !ok || !b.FromFlags() || b.rows.file != "" {
		return
	}
	info, err := in.Stat()
	if err != nil {
		return
	}
	isFileWithData := info.Mode().IsRegular() && info.Size() > 0
	isPipeWithData := info.Mode()&os.ModeNamedPipe != 0 && userfile.HasData(in)
	if isFileWithData || isPipeWithData {
		b.UI.Warn("standard input has data, but tasks do not get it\nadd -rows - for a partition per line, or redirect it from /dev/null")
	}
}
