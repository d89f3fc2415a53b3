package flagjob

import (
	"cmp"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/drivers/schema"
	"github.com/sheaf-run/agent/internal/hostpath"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/internal/textfile"
	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/userfiles/ignore"
	"github.com/sheaf-run/agent/userfiles/jobfiles"
	"github.com/sheaf-run/agent/userfiles/userfile"
)

// variableFlags are the flags that set a jobspec's variables.
type variableFlags struct {
	vars  []string
	files []string
}

// BindVariables adds -var and -var-file.
func (b *Builder) BindVariables(c *cobra.Command) {
	v := &b.vars
	c.Flags().StringArrayVar(&v.vars, "var", nil, "set a variable, `NAME=VALUE`")
	c.Flags().StringArrayVar(&v.files, "var-file", nil, "set variables from a `FILE`")
}

// maxSourceBytes bounds how much of a file is read. Package jobspec enforces the documented limit.
const maxSourceBytes = 8 << 20

// Load reads the jobspec in a file, or from stdin for "-". It must have one job.
func (b *Builder) Load(ctx context.Context, path string) (*sheaf.Job, error) {
	jobs, err := b.LoadAll(ctx, path, false)
	if err != nil {
		return nil, err
	}
	if len(jobs) > 1 {
		return nil, exit.Usagef("the file has %d jobs, but this command takes one\n`agent job plan` shows what all of them would run",
			len(jobs))
	}
	return jobs[0], nil
}

// LoadAll is like Load, but returns all jobs of the file, each after its dependencies. For local, see [jobspec.Options].
func (b *Builder) LoadAll(ctx context.Context, path string, local bool) ([]*sheaf.Job, error) {
	v := b.vars
	src, err := ReadSource(path, b.UI.Stdin)
	if err != nil {
		return nil, err
	}
	if path == "-" && b.flags.jobspec != nil { // it is loaded again, with other defaults
		src = *b.flags.jobspec
	}
	opts := jobspec.Options{Drivers: schema.BuiltIn(), Vars: map[string]string{}, Env: os.Environ(), Local: local,
		Reuses: b.Resumes, ForImage: b.Image != "" && !local, IsStored: b.IsLasting}
	if dir, err := os.Getwd(); err == nil { // without one, paths start at the jobspec
		opts.WorkDir = []byte(dir)
	}
	for _, assignment := range v.vars {
		name, value, ok := strings.Cut(assignment, "=")
		if !ok {
			return nil, exit.Usagef("-var %q has no value: write it as NAME=VALUE", assignment)
		}
		opts.Vars[name] = value
	}
	b.warnOverridden("var", v.vars, assignedName)
	for _, f := range v.files {
		if f == "-" && path == "-" {
			return nil, exit.Usagef("both the jobspec and -var-file are to be read from stdin\nwrite one of them to a file")
		}
		file, err := ReadSource(f, b.UI.Stdin)
		if err != nil {
			return nil, err
		}
		opts.VarFiles = append(opts.VarFiles, file)
	}
	jobs, warnings, err := jobspec.ParsePipeline(ctx, src, opts)
	if b.Drivers != nil && isUnknownDriver(err) {
		opts.Drivers = b.Drivers(ctx)
		jobs, warnings, err = jobspec.ParsePipeline(ctx, src, opts)
	}
	for _, w := range warnings {
		b.UI.Warn(strings.TrimRight(w.Text(), "\n"))
	}
	if ext := filepath.Ext(path); err != nil && (ext == ".yaml" || ext == ".yml") {
		return nil, exit.Usagef("%s is YAML, but a jobspec is HCL or JSON\nto convert a job of Bacalhau: agent job convert %s > job.hcl",
			phrase.Escape(path), phrase.ShellQuote(path))
	}
	if err != nil {
		return nil, FormatDiagnostics(err)
	}
	b.flags.jobspec = &src
	b.dir = nil
	if local || slices.ContainsFunc(jobs, sendsScripts) {
		if b.dir, err = b.newSpecDir(src, jobs, local); err != nil {
			return nil, exit.Usagef("%v", err)
		}
	}
	if err := eachJob(jobs, func(job *sheaf.Job) error { return b.readJobFiles(ctx, job, src, opts) }); err != nil {
		return nil, err
	}
	return jobs, b.completeStages(ctx, jobs, src.Dir, opts.Drivers)
}

// completeStages gives the jobs their tables and their columns. They must have their files, because scripts name columns too.
func (b *Builder) completeStages(ctx context.Context, jobs []*sheaf.Job, dir string, drivers map[string]sheaf.ConfigSchema) error {
	err := eachJob(jobs, func(job *sheaf.Job) error {
		jobspec.Inherit(job, jobs)
		if err := jobspec.CheckLocal(job, drivers); err != nil {
			return FormatDiagnostics(err)
		}
		if err := b.loadTable(ctx, job, jobs, dir, drivers); err != nil {
			return err
		}
		jobspec.CutSources(job, jobs, otherPaths)
		return checkWithheld(job, jobspec.FirstStage(job, jobs))
	})
	if err != nil {
		return err
	}
	warnings, err := jobspec.CheckStages(jobs)
	if err != nil {
		return exit.Usagef("%s", phrase.WithHint(err))
	}
	b.UI.Warn(warnings...)
	return nil
}

// eachJob calls do until it fails. If there are several jobs, the error names its own.
func eachJob(jobs []*sheaf.Job, do func(*sheaf.Job) error) error {
	for _, job := range jobs {
		err := do(job)
		if err != nil && len(jobs) > 1 {
			err = exit.Errorf(exit.Code(err), "job %q: %s", job.Name, phrase.WithHint(err))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (b *Builder) newSpecDir(src jobspec.Source, jobs []*sheaf.Job, local bool) (*jobfiles.Dir, error) {
	rules, err := ignore.Open(src.Dir)
	if err != nil {
		return nil, err
	}
	options := jobfiles.Options{Local: local, ResultDir: b.ResultDir, VarFiles: b.vars.files, LinkEnvironments: b.LinkEnvironments,
		SecretFiles: b.SecretFiles, IsLasting: b.IsLasting}
	return jobfiles.NewDir(src, jobs, rules, options), nil
}

// Environments returns the absolute paths of the environments that [Builder.LinkEnvironments] has found.
func (b *Builder) Environments() []string { return b.dir.Environments() }

func sendsScripts(job *sheaf.Job) bool {
	return slices.ContainsFunc(job.Tasks(), jobfiles.NamesScripts)
}

// readJobFiles adds the files next to a jobspec that its job refers to.
func (b *Builder) readJobFiles(ctx context.Context, job *sheaf.Job, src jobspec.Source, opts jobspec.Options) error {
	err := cmp.Or(checkPublish(job), b.attachNamedFiles(job, src.Dir))
	for _, t := range job.Tasks() {
		namesFiles := jobfiles.NamesScripts(t) || (opts.Local && t.Driver == "exec")
		if err == nil && namesFiles {
			if err = b.dir.AttachScripts(ctx, job, t, b.Env); sheaf.ClassOf(err) == sheaf.Invalid {
				return exit.Usagef("%s", phrase.WithHint(err))
			}
		}
	}
	if err != nil {
		return FormatDiagnostics(err)
	}
	return b.addSoftware(job, src.Dir)
}

// isUnknownDriver reports whether parsing failed because the driver is not built in.
func isUnknownDriver(err error) bool {
	var ds jobspec.Diagnostics
	return errors.As(err, &ds) && slices.ContainsFunc(ds, func(d jobspec.Diagnostic) bool { return d.Problem.Field == "task.driver" })
}

// FormatDiagnostics turns the diagnostics of a jobspec into a usage error that shows each with its source line. It returns other errors
// unchanged.
func FormatDiagnostics(err error) error {
	var ds jobspec.Diagnostics
	if !errors.As(err, &ds) {
		return err
	}
	var messages []string
	for _, d := range ds {
		messages = append(messages, strings.TrimRight(d.Text(), "\n"))
	}
	return exit.Usagef("%s", strings.Join(messages, "\n\n"))
}

// ReadSource reads a jobspec or a file of variables, or stdin for "-".
func ReadSource(path string, stdin io.Reader) (jobspec.Source, error) {
	data, err := userfile.Read(path, stdin, maxSourceBytes)
	if err != nil {
		return jobspec.Source{}, exit.Usagef("read jobspec: %v", err)
	}
	dir, err := hostpath.Abs(filepath.Dir(hostpath.Resolve(path)))
	if path == "-" {
		path = "stdin"
	}
	return jobspec.Source{Name: path, Dir: dir, Home: userfile.HomeDir(), Data: textfile.Decode(data)}, err
}

// SetsNamespace reports whether the job comes from a jobspec that sets its namespace.
func (b *Builder) SetsNamespace() bool {
	return b.flags.jobspec != nil && jobspec.Sets(*b.flags.jobspec, "namespace")
}

// Dir returns the directory of the jobspec, or "" if the job comes from flags.
func (b *Builder) Dir() string {
	if b.flags.jobspec == nil {
		return ""
	}
	return b.flags.jobspec.Dir
}

func checkPublish(job *sheaf.Job) error {
	if err := userfile.CheckPublishedInput(job); err != nil {
		return exit.Usagef("%s", phrase.WithHint(err))
	}
	return nil
}
