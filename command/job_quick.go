package command

import (
	"errors"
	"fmt"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/sheaf-run/agent/drivers/schema"
	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/sheaf"
)

// quickJob is a job defined by flags instead of a file.
type quickJob struct {
	jobspec     *jobspec.Source // that the flags change
	image, wasm string
	exec        bool
	name        string
	count       int
	inputs      []string
	glob        string
	basePath    string
	batchSize   int
	outputs     []string
	envs        []string
	items       itemFlags
	records     recordFlags
	rows        *sheaf.Rows // of -rows
	print       bool
	warn        func(text string) // nil in tests
	limits      limitFlags
}

func (q *quickJob) bind(c *cobra.Command) {
	f := c.Flags()
	f.StringVar(&q.image, "image", "", "run the command in this container `IMAGE`")
	f.StringVar(&q.wasm, "wasm", "", "run this WebAssembly `MODULE`")
	f.BoolVar(&q.exec, "exec", false,
		"run the command as a normal program, if the agents allow it; default for a command without -image or -wasm")
	f.StringVar(&q.name, "name", "", "the job's `NAME`")
	f.IntVar(&q.count, "count", 0, "run `N` partitions; not with -glob")
	f.StringArrayVar(&q.inputs, "input", nil, "`SOURCE:MOUNT`, a folder or URL, and its path for the task")
	f.StringVar(&q.glob, "glob", "", "split the inputs by this `GLOB`")
	f.StringVar(&q.basePath, "base-path", "", "`PATH` that the glob is relative to")
	f.IntVar(&q.batchSize, "batch-size", 0, "`N` files per partition")
	f.StringArrayVar(&q.outputs, "output", nil, "`NAME:PATH`, a folder that the task writes to")
	f.StringArrayVar(&q.envs, "env", nil, "`NAME=VALUE` for the task")
	f.BoolVar(&q.print, "print", false, "print the jobspec instead of running it")
	q.items.bind(c)
	q.records.bind(c)
	q.limits.bind(f)
}

func (q *quickJob) given() bool { return q.image != "" || q.wasm != "" || q.exec }

// job builds the job. Its texts are literal: $ has no special meaning.
func (q *quickJob) job(command []string, flags *pflag.FlagSet) (*sheaf.Job, error) {
	if flags.Changed("count") && q.count < 1 {
		return nil, usage("-count %d: must be 1 to 10,000,000", q.count)
	}
	if q.batchSize < 0 {
		return nil, usage("-batch-size %d: must be at least 1", q.batchSize)
	}
	kinds := 0
	for _, given := range []bool{q.image != "", q.wasm != "", q.exec} {
		if given {
			kinds++
		}
	}
	if kinds != 1 {
		return nil, usage("-image, -wasm and -exec cannot be combined: set one of them")
	}
	j := &sheaf.Job{Name: q.name, Count: q.count}
	if err := q.split(j); err != nil {
		return nil, err
	}
	p := newPlaceholders(j.Split)
	if err := q.setEnv(&j.Task, p); err != nil {
		return nil, err
	}
	env := j.Task.Env
	if err := q.task(j, p.command(command, q.exec && len(command) > 0)); err != nil {
		return nil, err
	}
	j.Task.Env = env
	for i, in := range q.inputs {
		input, err := quickInput(in, i, len(q.inputs))
		if err != nil {
			return nil, err
		}
		j.Inputs = append(j.Inputs, input)
	}
	for _, out := range q.outputs {
		name, path, ok := strings.Cut(out, ":")
		if !ok {
			return nil, usage("-output %q: write it as NAME:PATH", out)
		}
		j.Outputs = append(j.Outputs, sheaf.Output{Name: name, Path: path})
	}
	jobspec.Defaults(j)
	if err := q.limits.apply(j, flags); err != nil {
		return nil, err
	}
	if err := jobspec.Check(j, schema.BuiltIn()); err != nil {
		return nil, mistakes(err)
	}
	q.report(p, command, flags)
	q.warnAll(p.stdinWarning(j))
	return j, nil
}

// report warns about the values of -sweep, and about placeholders in the command and in flags.
func (q *quickJob) report(p *placeholders, command []string, flags *pflag.FlagSet) {
	q.warnAll(q.items.warnings)
	q.warnAll(p.warnings(slices.Concat(command, q.envs)))
	for _, name := range []string{"image", "wasm", "glob", "base-path", "o"} {
		if f := flags.Lookup(name); f != nil {
			q.warnAll(p.elsewhere(name, f.Value.String()))
		}
	}
	q.warnAll(p.elsewhere("input", q.inputs...))
	q.warnAll(p.elsewhere("output", q.outputs...))
}

func (q *quickJob) warnAll(warnings []string) {
	for _, text := range warnings {
		if q.warn != nil {
			q.warn(text)
		}
	}
}

// split sets how the job is divided.
func (q *quickJob) split(j *sheaf.Job) error {
	s := &sheaf.Split{Glob: q.glob, BasePath: q.basePath, BatchSize: q.batchSize, Each: q.items.each, GroupBy: q.items.groupBy,
		Rows: q.rows}
	if err := errors.Join(q.items.change(s), q.records.change(s)); err != nil {
		return err
	}
	switch {
	case s.Columns() != nil && q.count > 0:
		return usage("-rows and -sweep cannot be combined with -count: each row is a partition")
	case s.Columns() != nil:
	case (s.Glob != "" || s.Records != "") && len(q.inputs) == 0:
		return usage("-glob and -records need files: add -input SOURCE:MOUNT, as in -input ./data:/in")
	case s.Each && len(q.inputs) == 0:
		return usage("-each needs files: add -input SOURCE:MOUNT, as in -input ./data:/in")
	case (s.Each || s.Records != "") && s.Glob == "":
		s.Glob = everyFile
	case s.Glob == "" && (s.BasePath != "" || s.BatchSize > 0 || s.GroupBy != "" || q.records.given()):
		return usage("-base-path, -batch-size, -max-bytes and -group-by need -glob, and -header needs -records")
	case s.Glob == "":
		return nil
	}
	if q.count > 0 {
		return usage("-count cannot be combined with -glob, -each and -records, which derive the partitions from the files")
	}
	j.Split = s
	return nil
}

func (q *quickJob) task(j *sheaf.Job, command []any) error {
	first := ""
	switch {
	case q.image != "":
		image := absoluteImage(q.image)
		j.Task = sheaf.Task{Driver: "containerd", Config: map[string]any{"image": sheaf.EscapeTemplate(image), "args": command}}
		first = q.image[strings.LastIndex(q.image, "/")+1:]
	case q.wasm != "":
		module, err := quickURL(q.wasm)
		if err != nil {
			return usage("-wasm: %v", err)
		}
		j.Task = sheaf.Task{Driver: "wasm", Config: map[string]any{"module": sheaf.EscapeTemplate(module), "args": command}}
		first = q.wasm
	default:
		if len(command) == 0 {
			return usage("-exec needs a command after --")
		}
		j.Task = sheaf.Task{Driver: "exec", Config: map[string]any{"command": command[0], "args": command[1:]}}
		first = command[0].(string)
	}
	name := quickName(filepath.Base(first))
	j.Task.Name = name
	if j.Name == "" {
		j.Name = name
	}
	return nil
}

// quickName derives a valid name from that of a program or an image.
func quickName(s string) string {
	s = strings.Map(func(r rune) rune {
		if r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9' || r == '-' || r == '_' {
			return r
		}
		return '-'
	}, strings.TrimSuffix(s, filepath.Ext(s)))
	s = strings.Trim(s, "-_")
	if s == "" {
		return "job"
	}
	return s[:min(len(s), 40)]
}

// quickURL returns the URL of a flag's value, which is a path or a URL.
func quickURL(location string) (string, error) {
	if strings.Contains(location, "://") {
		return location, nil
	}
	location = inHome(location)
	if !strings.HasPrefix(location, "/") {
		var err error
		if location, err = filepath.Abs(location); err != nil {
			return "", err
		}
	}
	if !strings.HasPrefix(location, "/") { // on Windows
		return "",
			fmt.Errorf(
				"%s is on this machine, but clients run on Linux: write a URL, or a path that the clients can read, such as /srv/data",
				location)
	}
	return sheaf.FileURL(path.Clean(location)), nil
}

func quickInput(text string, i, n int) (sheaf.Input, error) {
	at := strings.LastIndex(text, ":/")
	if at <= 0 || strings.HasPrefix(text[at:], "://") {
		return sheaf.Input{}, usage("-input %q: write it as SOURCE:MOUNT, as in ./data:/in", text)
	}
	mount := text[at+1:]
	source, err := quickURL(text[:at])
	if err != nil {
		return sheaf.Input{}, usage("-input %q: %v", text, err)
	}
	name := "input"
	if n > 1 {
		name += strconv.Itoa(i + 1)
	}
	return sheaf.Input{Name: name, Source: source, Mount: mount}, nil
}

// absoluteImage resolves the relative path of an image archive. It returns any other image unchanged.
func absoluteImage(image string) string {
	for _, prefix := range sheaf.ImageArchives {
		if location, ok := strings.CutPrefix(image, prefix); ok && location != "" && location[0] != '/' {
			if resolved, err := quickURL(location); err == nil { // the job's check reports an error
				return prefix + resolved
			}
		}
	}
	return image
}
