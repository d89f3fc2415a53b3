package command

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/sheaf"
)

// change applies flags to a job read from a file. -input replaces the input with the same mount, -output and -env
// replace entries of the same name, and each other flag replaces one setting; entries that the file does not have are
// added. The driver's config is not checked again, because no flag changes it.
func (q *quickJob) change(j *sheaf.Job, flags *pflag.FlagSet) error {
	if q.name != "" {
		j.Name = q.name
	}
	for i, text := range q.inputs {
		in, err := quickInput(text, i, len(q.inputs))
		if err != nil {
			return err
		}
		if at := slices.IndexFunc(j.Inputs, func(x sheaf.Input) bool { return x.Mount == path.Clean(in.Mount) }); at >= 0 {
			j.Inputs[at].Source = in.Source
			continue
		}
		for n := 2; slices.ContainsFunc(j.Inputs, func(x sheaf.Input) bool { return x.Name == in.Name }); n++ {
			in.Name = fmt.Sprintf("input%d", n)
		}
		j.Inputs = append(j.Inputs, in)
	}
	if err := q.changeSplit(j, flags); err != nil {
		return err
	}
	for _, text := range q.outputs {
		name, dir, ok := strings.Cut(text, ":")
		if !ok {
			return usage("-output %q: write it as NAME:PATH", text)
		}
		if at := slices.IndexFunc(j.Outputs, func(x sheaf.Output) bool { return x.Name == name }); at >= 0 {
			j.Outputs[at].Path = dir
			continue
		}
		j.Outputs = append(j.Outputs, sheaf.Output{Name: name, Path: dir, Merge: sheaf.MergeUnion, OnConflict: sheaf.ConflictError})
	}
	p := newPlaceholders(j.Split)
	if err := q.setEnv(&j.Task, p); err != nil {
		return err
	}
	if err := q.limits.apply(j, flags); err != nil {
		return err
	}
	if err := jobspec.Check(j, nil); err != nil {
		return mistakes(err)
	}
	q.report(p, nil, flags)
	return nil
}

// changeSplit applies -count, and the flags that divide a job.
func (q *quickJob) changeSplit(j *sheaf.Job, flags *pflag.FlagSet) error {
	splits := q.glob != "" || q.basePath != "" || flags.Changed("batch-size") || q.items.each || q.items.groupBy != "" || q.records.given()
	values := q.rows != nil || len(q.items.sweeps) > 0
	switch {
	case values && (splits || flags.Changed("count")):
		return usage("-rows and -sweep cannot be combined with -count, nor with -glob, -each, -records and other flags that divide files")
	case values:
		return q.changeValues(j)
	case flags.Changed("batch-size") && q.batchSize < 1:
		return usage("-batch-size %d: must be at least 1", q.batchSize)
	case flags.Changed("count") && q.count < 1:
		return usage("-count %d: must be 1 to 10,000,000", q.count)
	case flags.Changed("count") && (j.Split != nil || splits):
		return usage("-count cannot be combined with a split, which derives the partitions from the files")
	case flags.Changed("count"):
		j.Count = q.count
		return nil
	case !splits:
		return nil
	case j.Split == nil && q.glob == "" && !q.items.each && q.records.kind == "":
		return usage("-base-path, -batch-size, -max-bytes, -header and -group-by need a split: the jobspec has none; add -glob")
	case j.Split == nil && j.Count > 1:
		return usage("-glob, -each and -records cannot be combined with count: the jobspec has count = %d", j.Count)
	case j.Split == nil && len(j.Inputs) == 0:
		return usage("-glob, -each and -records need files: add -input SOURCE:MOUNT, as in -input ./data:/in")
	case j.Split == nil:
		j.Count, j.Split = 0, &sheaf.Split{BatchSize: 1, Glob: everyFile}
	}
	defaultBatch := j.Split.BatchSize == defaultBatchSize(*j.Split)
	if q.items.each {
		j.Split.Each = true
		if !flags.Changed("batch-size") {
			j.Split.BatchSize = 1
		}
	}
	if q.items.groupBy != "" {
		j.Split.GroupBy, j.Split.GroupRest = q.items.groupBy, cmp.Or(j.Split.GroupRest, sheaf.GroupRestError)
	}
	if q.glob != "" {
		j.Split.Glob = q.glob
	}
	if q.basePath != "" {
		j.Split.BasePath = q.basePath
	}
	if flags.Changed("batch-size") {
		j.Split.BatchSize = q.batchSize
	}
	if err := q.records.change(j.Split); err != nil {
		return err
	}
	switch size := defaultBatchSize(*j.Split); {
	case !defaultBatch, flags.Changed("batch-size"), size == j.Split.BatchSize:
	case q.jobspec != nil && jobspec.Sets(*q.jobspec, "split", "batch_size"):
		q.warnAll([]string{"batch_size = 1 in the jobspec gives each partition one file, even with -max-bytes or -group-by\n" +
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

// changeValues applies -rows and -sweep.
func (q *quickJob) changeValues(j *sheaf.Job) error {
	switch {
	case j.Split == nil && j.Count > 1:
		return usage("-rows and -sweep cannot be combined with count: the jobspec has count = %d", j.Count)
	case j.Split != nil && j.Split.Columns() == nil:
		return usage("-rows and -sweep cannot be combined with the split of the jobspec, which divides files")
	case j.Split == nil || q.rows != nil:
		j.Count, j.Split = 0, &sheaf.Split{Rows: q.rows}
	}
	return q.items.change(j.Split)
}

// setEnv applies -env.
func (q *quickJob) setEnv(t *sheaf.Task, p *placeholders) error {
	for _, v := range q.envs {
		name, value, ok := strings.Cut(v, "=")
		if !ok {
			return usage("-env %q: write it as NAME=VALUE", v)
		}
		if t.Env == nil {
			t.Env = map[string]string{}
		}
		t.Env[name] = p.text(value)
	}
	return nil
}
