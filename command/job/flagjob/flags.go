package flagjob

import (
	"cmp"
	"errors"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/drivers/schema"
	"github.com/sheaf-run/agent/internal/hostpath"
	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/userfiles/userfile"
)

// jobFlags define a job, or override a jobspec.
type jobFlags struct {
	jobspec     *jobspec.Source // that the flags override
	image, wasm string
	exec        bool
	name        string
	count       int
	inputs      []string
	with        []string
	glob        string
	basePath    string
	batchSize   int
	outputs     []string
	envs        []string
	items       itemFlags
	records     recordFlags
	rows        *sheaf.Rows // of -rows
	warnings    []string    // collected while the job is built
	limits      limitFlags
	container   containerFlags
}

func (f *jobFlags) bind(c *cobra.Command) {
	flags := c.Flags()
	flags.StringVar(&f.image, "image", "", "run the command in this container `IMAGE`")
	flags.StringVar(&f.wasm, "wasm", "", "run this WebAssembly `MODULE`")
	flags.BoolVar(&f.exec, "exec", false,
		"run the command as a normal program, if the agents allow it; default for a command without -image or -wasm")
	flags.StringVar(&f.name, "name", "", "the job's `NAME`")
	flags.IntVar(&f.count, "count", 0, "run `N` partitions; not with -glob")
	flags.StringArrayVar(&f.inputs, "input", nil, "`SOURCE:MOUNT`, a folder or URL, and its path for the task")
	flags.StringArrayVar(&f.with, "with", nil,
		"give every partition all of `SOURCE[:MOUNT]`, a directory, file or URL; -glob ignores it; default mount: /NAME")
	flags.StringVar(&f.glob, "glob", "", "split the inputs by this `GLOB`")
	flags.StringVar(&f.basePath, "base-path", "", "`PATH` that the glob is relative to")
	flags.IntVar(&f.batchSize, "batch-size", 0, "`N` files per partition")
	flags.StringArrayVar(&f.outputs, "output", nil, "`NAME:PATH`, a folder that the task writes to")
	flags.StringArrayVar(&f.envs, "env", nil, "`NAME=VALUE` for the task")

	f.items.bind(c)
	f.records.bind(c)
	f.limits.bind(flags)
	f.container.bind(flags)
}

func (f *jobFlags) hasDriver() bool { return f.image != "" || f.wasm != "" || f.exec }

// newJob builds a job from the flags and a command. Their strings are literal: $ has no special meaning.
func (f *jobFlags) newJob(command []string, flags *pflag.FlagSet) (*sheaf.Job, error) {
	if flags.Changed("count") && f.count < 1 {
		return nil, exit.Usagef("-count %d: must be 1 to 10,000,000", f.count)
	}
	if f.batchSize < 0 {
		return nil, exit.Usagef("-batch-size %d: must be at least 1", f.batchSize)
	}
	drivers := 0
	for _, set := range []bool{f.image != "", f.wasm != "", f.exec} {
		if set {
			drivers++
		}
	}
	if drivers != 1 {
		return nil, exit.Usagef("-image, -wasm and -exec cannot be combined: set one of them")
	}
	j := &sheaf.Job{Name: f.name, Count: f.count}
	if err := f.setSplit(j); err != nil {
		return nil, err
	}
	p := newPlaceholders(j.Split)
	if err := f.setEnv(&j.Task, p); err != nil {
		return nil, err
	}
	env := j.Task.Env
	if err := f.setTask(j, p.command(command, f.exec && len(command) > 0)); err != nil {
		return nil, err
	}
	j.Task.Env = env
	for i, in := range f.inputs {
		input, err := parseInput(in, i, len(f.inputs))
		if err != nil {
			return nil, err
		}
		j.Inputs = append(j.Inputs, input)
	}
	if err := f.addBroadcasts(j, command); err != nil {
		return nil, err
	}
	for _, out := range f.outputs {
		name, path, ok := strings.Cut(out, ":")
		if !ok {
			return nil, exit.Usagef("-output %q: write it as NAME:PATH", out)
		}
		j.Outputs = append(j.Outputs, sheaf.Output{Name: name, Path: trimSlash(path)})
	}
	jobspec.Defaults(j)
	if err := cmp.Or(f.limits.apply(j, flags), f.container.apply(&j.Task, flags)); err != nil {
		return nil, err
	}
	if err := jobspec.Check(j, schema.BuiltIn()); err != nil {
		return nil, flagDiagnostics(err, flags.Changed)
	}
	f.warn(f.items.warnings)
	f.warn(p.warnings(slices.Concat(command, f.envs)))
	f.warn(p.stdinWarning(command))
	return j, nil
}

func (f *jobFlags) warn(warnings []string) { f.warnings = append(f.warnings, warnings...) }

// setSplit sets how the job is split.
func (f *jobFlags) setSplit(j *sheaf.Job) error {
	s := &sheaf.Split{Glob: f.glob, BasePath: trimSlash(f.basePath), BatchSize: f.batchSize, Each: f.items.each,
		GroupBy: f.items.groupBy, Rows: f.rows}
	if err := errors.Join(f.items.apply(s), f.records.apply(s)); err != nil {
		return err
	}
	hasSplitOptions := s.BasePath != "" || s.BatchSize > 0 || s.GroupBy != "" || f.records.isSet()
	switch {
	case s.Columns() != nil && f.count > 0:
		return exit.Usagef("-rows and -sweep cannot be combined with -count: each row is a partition")
	case s.Columns() != nil:
	case (s.Glob != "" || s.Records != "") && len(f.inputs) == 0:
		return exit.Usagef("-glob and -records need files: add -input SOURCE:MOUNT, as in -input ./data:/in")
	case s.Each && len(f.inputs) == 0:
		return exit.Usagef("-each needs files: add -input SOURCE:MOUNT, as in -input ./data:/in")
	case (s.Each || s.Records != "") && s.Glob == "":
		s.Glob = allFilesGlob
	case s.Glob == "" && hasSplitOptions:
		return exit.Usagef("-base-path, -batch-size, -max-bytes and -group-by need -glob, and -header needs -records")
	case s.Glob == "":
		return nil
	}
	if f.count > 0 {
		return exit.Usagef("-count cannot be combined with -glob, -each and -records, which derive the partitions from the files")
	}
	j.Split = s
	return nil
}

func (f *jobFlags) setTask(j *sheaf.Job, command []any) error {
	program := ""
	switch {
	case f.image != "":
		image := absoluteImage(sheaf.TrimImageScheme(f.image))
		j.Task = sheaf.Task{Driver: "containerd", Config: map[string]any{"image": sheaf.EscapeTemplate(image), "args": command}}
		program = f.image[strings.LastIndex(f.image, "/")+1:]
	case f.wasm != "":
		module, err := toURL(f.wasm)
		if err != nil {
			return exit.Usagef("-wasm: %v", err)
		}
		j.Task = sheaf.Task{Driver: "wasm", Config: map[string]any{"module": sheaf.EscapeTemplate(module), "args": command}}
		program = f.wasm
	default:
		if len(command) == 0 {
			return exit.Usagef("-exec needs a command after --")
		}
		j.Task = sheaf.Task{Driver: "exec", Config: map[string]any{"command": command[0], "args": command[1:]}}
		program = command[0].(string)
	}
	name := deriveName(filepath.Base(program))
	j.Task.Name = name
	if j.Name == "" {
		j.Name = name
	}
	return nil
}

// deriveName derives a valid name from that of a program or an image.
func deriveName(s string) string {
	s = strings.Map(func(r rune) rune {
		isAlphanumeric := r < utf8.RuneSelf && (unicode.IsLetter(r) || unicode.IsDigit(r))
		if isAlphanumeric || r == '_' {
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

// toURL converts a flag's value, which is a path or a URL, to a URL.
func toURL(location string) (string, error) {
	if strings.Contains(location, "://") {
		return location, nil
	}
	location = userfile.ExpandHome(location)
	if !strings.HasPrefix(location, "/") {
		var err error
		if location, err = hostpath.Abs(location); err != nil {
			return "", err
		}
	}
	if !strings.HasPrefix(location, "/") {
		location = jobspec.WindowsPath(location, location)
	}
	return sheaf.FileURL(path.Clean(hostpath.Resolve(location))), nil
}

// trimSlash removes the slashes at the end of a path in the task's file tree, unless it is the root.
func trimSlash(p string) string {
	return cmp.Or(strings.TrimRight(p, "/"), p)
}

func parseInput(arg string, i, n int) (sheaf.Input, error) {
	colon := strings.LastIndex(arg, ":/")
	if colon <= 0 || strings.HasPrefix(arg[colon:], "://") {
		return sheaf.Input{}, exit.Usagef("-input %q: write it as SOURCE:MOUNT, as in ./data:/in", arg)
	}
	mount := trimSlash(arg[colon+1:])
	source, err := toURL(arg[:colon])
	if err != nil {
		return sheaf.Input{}, exit.Usagef("-input %q: %v", arg, err)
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
			if resolved, err := toURL(location); err == nil { // the job's check reports an error
				return prefix + resolved
			}
		}
	}
	return image
}
