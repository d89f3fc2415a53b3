package flagjob

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"unicode/utf8"

	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/data/rows"
	"github.com/sheaf-run/agent/drivers/schema"
	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/userfiles/userfile"
)

// InPlace describes a job whose tasks run in the caller's working directory.
type InPlace struct {
	Program string            // names the job
	Argv    []string          // templates
	Env     map[string]string // templates
	Inputs  []sheaf.Input
	Split   *sheaf.Split
}

// Build returns the job. configure changes it after the defaults are set, and before it is checked.
func (p InPlace) Build(configure func(*sheaf.Job)) (*sheaf.Job, error) {
	dir, err := os.Getwd()
	if err != nil {
		return nil, fmt.Errorf("find the working directory: %w", err)
	}
	if !utf8.ValidString(dir) { // a job is JSON
		dir = "."
	}
	args := make([]any, len(p.Argv)-1)
	for i := range args {
		args[i] = p.Argv[i+1]
	}
	name := deriveName(filepath.Base(p.Program))
	job := &sheaf.Job{Name: name, Inputs: p.Inputs, Split: p.Split, Task: sheaf.Task{Name: name, Driver: "exec", Env: p.Env,
		Config: map[string]any{"command": p.Argv[0], "args": args, "work_dir": sheaf.EscapeTemplate(dir)}}}
	jobspec.Defaults(job)
	configure(job)
	if err := jobspec.CheckLocal(job, schema.BuiltIn()); err != nil {
		return nil, flagDiagnostics(err, func(flag string) bool { return flag == "memory" || flag == "max-memory" })
	}
	return job, nil
}

// ReadRows reads the table of -rows. The name - stands for stdin.
func (b *Builder) ReadRows(ctx context.Context, name string, o rows.Options) (*rows.Table, error) {
	f := rowFlags{file: name, dialect: o.Settings}
	if err := f.check(nil); err != nil {
		return nil, err
	}
	o.Settings = f.dialect
	return b.readTable(ctx, name, userfile.ExpandHome(name), func(in io.Reader) (*rows.Table, error) { return rows.Read(ctx, name, in, o) })
}

// ParseSweep parses the values of -sweep.
func (b *Builder) ParseSweep(args []string) ([]sheaf.Parameter, error) {
	f := itemFlags{sweeps: args}
	sweep, err := f.parameters()
	b.UI.Warn(f.warnings...)
	b.UI.Warn(sweepWarnings(&sheaf.Split{Sweep: sweep})...)
	return sweep, err
}

// ParseMemory parses the value of a flag that has the memory of a task.
func ParseMemory(flag, value string) (sheaf.Size, error) {
	size, err := ParseSize(flag, value)
	if err != nil {
		return 0, err
	}
	if e, ok := errors.AsType[*sheaf.Error](jobspec.CheckMemory(size)); ok {
		return 0, exit.Usagef("-%s %s: must be %s", flag, value, e.Limit)
	}
	return size, nil
}

// ParseMaxBytes parses the value of -max-bytes. Its name gives a plain number its unit.
func ParseMaxBytes(value string) (sheaf.Size, error) {
	if bytes, err := strconv.ParseUint(value, 10, 63); err == nil {
		return sheaf.Size(bytes), nil
	}
	return ParseSize("max-bytes", value)
}

// ParseSize parses the value of a flag.
func ParseSize(flag, value string) (sheaf.Size, error) {
	size, err := sheaf.ParseSize(value)
	if err != nil {
		return 0, exit.Usagef("-%s %q: write a size such as 512MiB or 2GiB", flag, value)
	}
	return size, nil
}
