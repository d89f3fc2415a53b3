package jobspec

import (
	"bytes"
	"context"
	"errors"
	"os"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/internal/textfile"
	"github.com/sheaf-run/agent/sheaf"
)

// Source is the text of a jobspec.
type Source struct {
	Name string // for messages: the file's name, or "-"
	Dir  string // absolute; the base of relative paths. "" rejects relative paths, and files without content
	Home string // absolute; replaces a leading ~ in paths; "" leaves it unchanged
	Data []byte
	// HasFiles says that the caller has the files and the table that the job names, although it has no Dir.
	HasFiles bool
}

// Options are the options for evaluating a jobspec. The zero value sets no variables and does not check the driver.
type Options struct {
	Vars     map[string]string // -var NAME=VALUE; override files and environment
	VarFiles []Source          // -var-file, the last one wins; lines of NAME = VALUE
	Env      []string          // NAME=VALUE, from os.Environ; only SHEAF_VAR_x is used
	// WorkDir, if it is set, is where a relative path from Vars or Env may start. It is bytes, because JSON carries it.
	WorkDir []byte

	// Drivers has the config schemas of the known drivers, by name. If it is nil, drivers and their configs are not
	// checked.
	Drivers map[string]sheaf.ConfigSchema

	// Exec is the command line of the child process that evaluates HCL. The default is this executable with
	// [ChildArg].
	Exec []string

	// Local sets the defaults of `agent run FILE`: reuse, one attempt, one core, and no limits for exec. Jobs cannot depend on
	// jobs outside the file.
	Local bool

	// Reuses sets only the first of those defaults.
	Reuses bool

	// ForImage says that the caller will give the exec tasks an image, so that they must record a network that they state.
	ForImage bool

	// IsStored says that a lasting cluster will store the job, so that it must not contain sensitive values.
	IsStored bool
}

// Parse parses a jobspec, HCL or JSON, sets the defaults and checks the job. A source that begins with '{' is JSON. The error has
// the type [Diagnostics] if the source has errors; any other error means that it could not be evaluated. Files of a task whose
// Data is nil are next to the jobspec: the caller reads them, and calls [Check].
func Parse(ctx context.Context, src Source, opts Options) (*sheaf.Job, Warnings, error) {
	return onlyJob(parse(ctx, src, opts, 1))
}

func onlyJob(jobs []*sheaf.Job, warnings Warnings, err error) (*sheaf.Job, Warnings, error) {
	if len(jobs) == 0 {
		return nil, warnings, err
	}
	return jobs[0], warnings, err
}

// parse parses a jobspec with at most limit jobs.
func parse(ctx context.Context, src Source, opts Options, limit int) ([]*sheaf.Job, Warnings, error) {
	data, ds := normalize(src.Name, src.Data, MaxJob)
	if len(ds) > 0 {
		return nil, nil, ds
	}
	src.Data = data
	if isJSON(data) {
		return parseJSONFile(src, opts)
	}
	ds = checkComplexity(src.Name, data)
	opts.VarFiles = slices.DeleteFunc(slices.Clone(opts.VarFiles), func(f Source) bool { // an empty file sets nothing
		return len(bytes.TrimSpace(textfile.Decode(f.Data))) == 0
	})
	for i, f := range opts.VarFiles {
		fdata, fds := normalize(f.Name, f.Data, MaxSource)
		if isJSON(fdata) {
			fds = Diagnostics{{File: f.Name, Problem: sheaf.Invalid.New("a file of variables cannot be JSON").
				WithHint("write NAME = VALUE, one a line; a VALUE may be JSON")}}
		} else if len(fds) == 0 {
			fds = checkComplexity(f.Name, fdata)
		}
		opts.VarFiles[i].Data = fdata
		ds = append(ds, fds...)
	}
	opts.Env = slices.DeleteFunc(slices.Clone(opts.Env), func(e string) bool { return !strings.HasPrefix(e, envPrefix) })
	ds = append(ds, checkVariables(opts)...)
	if len(ds) > 0 {
		return nil, nil, ds
	}
	return runChild(ctx, src, opts, limit)
}

// Eval is like [Parse], but evaluates HCL in this process. It is meant for the child process and for tests: a malicious source
// can consume any amount of memory and time.
func Eval(src Source, opts Options) (*sheaf.Job, Warnings, error) {
	return onlyJob(evalJobs(src, opts, 1))
}

func evalJobs(src Source, opts Options, limit int) ([]*sheaf.Job, Warnings, error) {
	data, ds := normalize(src.Name, src.Data, MaxJob)
	if len(ds) > 0 {
		return nil, nil, ds
	}
	src.Data = data
	if isJSON(data) {
		return parseJSONFile(src, opts)
	}
	if ds := append(checkComplexity(src.Name, data), checkVariables(opts)...); len(ds) > 0 {
		return nil, nil, ds
	}
	jobs, warnings, ds := evaluate(src, opts, limit)
	if err := ds.orNil(); err != nil {
		return nil, nil, err
	}
	return jobs, warnings, nil
}

func parseJSONFile(src Source, opts Options) ([]*sheaf.Job, Warnings, error) {
	job, ds := decodeFile(src, opts.Drivers)
	err := resultError(job, ds)
	if err == nil {
		callerDefaults(job, opts, func(path string) bool { return Sets(src, strings.Split(path, ".")...) })
	}
	return []*sheaf.Job{job}, unusedVariableWarnings(opts), err
}

// ParseJSON parses the JSON form of a job strictly, sets the defaults and checks the job. The error has the type
// [Diagnostics], and its Field is the JSON path. Relative paths are rejected, because there is no base directory.
func ParseJSON(data []byte, drivers map[string]sheaf.ConfigSchema) (*sheaf.Job, error) {
	data, ds := normalize("", data, MaxJob)
	if len(ds) > 0 {
		return nil, ds
	}
	job, ds := decodeJSON(Source{Data: data}, drivers)
	return job, resultError(job, ds)
}

// unusedVariableWarnings warns about variables that are set for a job in JSON, which has none.
func unusedVariableWarnings(opts Options) (warnings Warnings) {
	add := func(flag string) {
		warnings = append(warnings, Diagnostic{Problem: &sheaf.Error{Msg: flag + " has no effect: a job in JSON has no variables"}})
	}
	if len(opts.Vars) > 0 {
		add("-var")
	}
	if len(opts.VarFiles) > 0 {
		add("-var-file")
	}
	return warnings
}

func resultError(job *sheaf.Job, ds Diagnostics) error {
	if job == nil && len(ds) == 0 {
		return errors.New("jobspec: neither a job nor a diagnostic")
	}
	return ds.orNil()
}

// envPrefix is the prefix of environment variables that set jobspec variables.
const envPrefix = "SHEAF_VAR_"

// childCommand returns the command line of the child process.
func (o Options) childCommand() ([]string, error) {
	if len(o.Exec) > 0 {
		return o.Exec, nil
	}
	exe, err := os.Executable()
	return []string{exe, ChildArg}, err
}
