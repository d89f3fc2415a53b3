package flagjob

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/sheaf"
)

// override applies the flags to a job from a jobspec. -input replaces the input with the same mount, -output and -env replace entries of
// the same name, and each other flag replaces one setting; entries that the jobspec does not have are added. The driver's config is not
// compared with its schema again, because flags give it only valid arguments.
func (f *jobFlags) override(j *sheaf.Job, flags *pflag.FlagSet) error {
	if f.name != "" {
		j.Name = f.name
	}
	for i, arg := range f.inputs {
		in, err := parseInput(arg, i, len(f.inputs))
		if err != nil {
			return err
		}
		if index := slices.IndexFunc(j.Inputs, func(other sheaf.Input) bool { return other.Mount == path.Clean(in.Mount) }); index >= 0 {
			j.Inputs[index].Source = in.Source
			j.Inputs[index].Upload = j.Inputs[index].Upload && strings.HasPrefix(in.Source, "file://")
			continue
		}
		for n := 2; slices.ContainsFunc(j.Inputs, func(other sheaf.Input) bool { return other.Name == in.Name }); n++ {
			in.Name = fmt.Sprintf("input%d", n)
		}
		j.Inputs = append(j.Inputs, in)
	}
	if err := f.overrideSplit(j, flags); err != nil {
		return err
	}
	if err := f.addBroadcasts(j, nil); err != nil {
		return err
	}
	for _, arg := range f.outputs {
		name, dir, ok := strings.Cut(arg, ":")
		if !ok {
			return exit.Usagef("-output %q: write it as NAME:PATH", arg)
		}
		dir = trimSlash(dir)
		if index := slices.IndexFunc(j.Outputs, func(other sheaf.Output) bool { return other.Name == name }); index >= 0 {
			j.Outputs[index].Path = dir
			continue
		}
		j.Outputs = append(j.Outputs, sheaf.Output{Name: name, Path: dir, Merge: sheaf.MergeUnion, OnConflict: sheaf.ConflictError})
	}
	p := newPlaceholders(j.Split)
	if err := f.setEnv(&j.Task, p); err != nil {
		return err
	}
	if err := cmp.Or(f.limits.apply(j, flags), f.container.apply(&j.Task, flags)); err != nil {
		return err
	}
	if err := jobspec.CheckLocal(j, nil); err != nil {
		return flagDiagnostics(err, flags.Changed)
	}
	f.warn(f.items.warnings)
	f.warn(p.warnings(f.envs))
	return nil
}

// overrideSplit applies -count, and the flags that split files.
func (f *jobFlags) overrideSplit(j *sheaf.Job, flags *pflag.FlagSet) error {
	setsGlob := f.glob != "" || f.basePath != ""
	setsPartitions := flags.Changed("batch-size") || f.items.each || f.items.groupBy != "" || f.records.isSet()
	splits := setsGlob || setsPartitions
	values := f.rows != nil || len(f.items.sweeps) > 0
	switch {
	case values && (splits || flags.Changed("count")):
		return exit.Usagef(
			"-rows and -sweep cannot be combined with -count, nor with -glob, -each, -records and other flags that divide files")
	case values:
		return f.overrideValues(j)
	case flags.Changed("batch-size") && f.batchSize < 1:
		return exit.Usagef("-batch-size %d: must be at least 1", f.batchSize)
	case flags.Changed("count") && f.count < 1:
		return exit.Usagef("-count %d: must be 1 to 10,000,000", f.count)
	case flags.Changed("count") && (j.Split != nil || splits):
		return exit.Usagef("-count cannot be combined with a split, which derives the partitions from the files")
	case flags.Changed("count"):
		j.Count = f.count
		return nil
	case !splits:
		return nil
	case j.Split == nil && f.glob == "" && !f.items.each && f.records.kind == "":
		return exit.Usagef("-base-path, -batch-size, -max-bytes, -header and -group-by need a split: the jobspec has none; add -glob")
	case j.Split == nil && j.Count > 1:
		return exit.Usagef("-glob, -each and -records cannot be combined with count: the jobspec has count = %d", j.Count)
	case j.Split == nil && len(j.WithoutBroadcasts().Inputs) == 0:
		return exit.Usagef("-glob, -each and -records need files: add -input SOURCE:MOUNT, as in -input ./data:/in")
	case j.Split == nil:
		j.Count, j.Split = 0, &sheaf.Split{BatchSize: 1, Glob: allFilesGlob}
	}
	defaultBatch := j.Split.BatchSize == defaultBatchSize(*j.Split)
	if f.items.each {
		j.Split.Each = true
		if !flags.Changed("batch-size") {
			j.Split.BatchSize = 1
		}
	}
	if f.items.groupBy != "" {
		j.Split.GroupBy, j.Split.GroupRest = f.items.groupBy, cmp.Or(j.Split.GroupRest, sheaf.GroupRestError)
	}
	if f.glob != "" {
		j.Split.Glob = f.glob
	}
	if f.basePath != "" {
		j.Split.BasePath = trimSlash(f.basePath)
	}
	if flags.Changed("batch-size") {
		j.Split.BatchSize = f.batchSize
	}
	if err := f.records.apply(j.Split); err != nil {
		return err
	}
	switch size := defaultBatchSize(*j.Split); {
	case !defaultBatch, flags.Changed("batch-size"), size == j.Split.BatchSize:
	case f.jobspec != nil && jobspec.Sets(*f.jobspec, "split", "batch_size"):
		f.warn([]string{"batch_size = 1 in the jobspec gives each partition one file, even with -max-bytes or -group-by\n" +
			"remove it from the jobspec, or add -batch-size N"})
	default: // the previous default of 1 would defeat -max-bytes and -group-by
		j.Split.BatchSize = size
	}
	return nil
}

// defaultBatchSize returns the batch size that a split has if it sets none.
func defaultBatchSize(s sheaf.Split) int {
	s.BatchSize = 0
	jobspec.Defaults(&sheaf.Job{Split: &s})
	return s.BatchSize
}

// overrideValues applies -rows and -sweep.
func (f *jobFlags) overrideValues(j *sheaf.Job) error {
	switch {
	case j.Split == nil && j.Count > 1:
		return exit.Usagef("-rows and -sweep cannot be combined with count: the jobspec has count = %d", j.Count)
	case j.Split != nil && j.Split.Columns() == nil:
		return exit.Usagef("-rows and -sweep cannot be combined with the split of the jobspec, which divides files")
	case j.Split == nil || f.rows != nil:
		j.Count, j.Split = 0, &sheaf.Split{Rows: f.rows}
	}
	return f.items.apply(j.Split)
}

// setEnv applies -env.
func (f *jobFlags) setEnv(t *sheaf.Task, p *placeholders) error {
	for _, v := range f.envs {
		name, value, ok := strings.Cut(v, "=")
		if !ok {
			return exit.Usagef("-env %q: write it as NAME=VALUE", v)
		}
		if t.Env == nil {
			t.Env = map[string]string{}
		}
		t.Env[name] = p.template(value)
	}
	return nil
}
