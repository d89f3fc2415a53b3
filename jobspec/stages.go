package jobspec

import (
	"fmt"
	"slices"

	"github.com/sheaf-run/agent/data/rows"
	"github.com/sheaf-run/agent/sheaf"
)

// Chain returns a first job and all stages after it.
func Chain(first *sheaf.Job, all []*sheaf.Job) []*sheaf.Job {
	return slices.DeleteFunc(slices.Clone(all), func(j *sheaf.Job) bool { return FirstStage(j, all) != first })
}

// rowSource returns the job that writes the first input of a downstream job's from, or nil if that is not among all.
func rowSource(job *sheaf.Job, all []*sheaf.Job) *sheaf.Job {
	inputs, upstream := job.FromInputs(), Upstream(job, all)
	if len(upstream) == 0 || len(upstream) != len(inputs) {
		return nil
	}
	return upstream[slices.IndexFunc(inputs, func(in sheaf.Input) bool { return in.Name == job.Split.From.Inputs[0] })]
}

// origin returns the earliest job that has the same partitions as a job.
func origin(job *sheaf.Job, all []*sheaf.Job) *sheaf.Job {
	if up := rowSource(job, all); up != nil && !job.IsLinked() {
		return origin(up, all)
	}
	return job
}

// Inherit gives a job the columns that depend on the others of its file. All must have their files. Those before it must have their tables,
// and have inherited themselves.
func Inherit(job *sheaf.Job, all []*sheaf.Job) {
	if job.Split != nil && job.Split.Sheet != nil && len(job.Split.Sheet.Columns) == 0 {
		job.Split.Sheet.Columns = sheaf.NamedColumns(Chain(job, all))
	}
	source, upstream, s := rowSource(job, all), Upstream(job, all), job.Split
	if source == nil {
		return
	}
	f := &sheaf.From{Inputs: s.From.Inputs, Columns: withNew(source.Split.StageColumns(), s.AddedColumns())}
	for i, in := range job.FromInputs() {
		up := upstream[i]
		_, output, _ := sheaf.CutResult(in.Source)
		isFilter := slices.ContainsFunc(up.Outputs, func(o sheaf.Output) bool { return o.Name == output && o.AllowEmpty })
		if isFilter || up.IsDownstream() && len(up.Split.From.Filtered) > 0 {
			f.Filtered = append(f.Filtered, in.Name)
		}
		f.Used = append(f.Used, up.UsedColumns()...)
		f.Pairs = f.Pairs || origin(up, all) != origin(source, all)
	}
	slices.Sort(f.Used)
	f.Used, s.From = slices.Compact(f.Used), f
	f.HasItem = len(f.Columns) > 1 && len(FirstStage(job, all).Split.StageColumns()) == 1
	if s.GroupBy != "" {
		f.Key = s.GroupColumns()
	} else if job.IsLinked() || source.Split.GroupColumns() != nil || source.IsDownstream() && source.Split.From.Key != nil {
		f.Key = withNew(source.Split.Key(), s.AddedColumns())
	}
}

// withNew returns a copy of some names, followed by those of more that are not among them.
func withNew(names, more []string) []string {
	return slices.Concat(names, slices.DeleteFunc(slices.Clone(more), func(name string) bool { return slices.Contains(names, name) }))
}

// CheckStages derives the rows of the stages that gather, pair or scatter, as far as the tables in jobs determine them. So an error in a
// sheet stops a pipeline before any task. It also chooses the columns that name their partitions. All jobs must have inherited.
func CheckStages(jobs []*sheaf.Job) (warnings []string, err error) {
	for _, first := range jobs {
		chain := Chain(first, jobs)
		if !slices.ContainsFunc(chain, (*sheaf.Job).UsesGroups) {
			continue
		}
		stages, err := deriveStages(chain)
		if err != nil {
			return nil, err
		}
		nameRows(chain, stages[first])
		for _, job := range chain {
			for k, up := range Upstream(job, chain) {
				if warning := stages[up].NearMiss(job.FromInputs()[k]); warning != "" {
					warnings = append(warnings, warning)
				}
			}
		}
	}
	return warnings, nil
}

// KnownRows returns the keys of the rows that a job will have, within the limit of a trial. The rows that a first job groups stay apart.
// isKnown is false if they depend on what a job writes, or have an error.
func KnownRows(job *sheaf.Job, all []*sheaf.Job) (keys []string, isKnown bool) {
	if job.IsDownstream() {
		stages, err := deriveStages(Chain(FirstStage(job, all), all))
		if err != nil {
			return nil, false
		}
		return stages[job].Rows, stages[job].Rows != nil
	}
	if job.Split.Sheet != nil {
		return nil, false
	}
	keys, err := rows.TrialKeys(job.Split)
	return keys, err == nil
}

func deriveStages(chain []*sheaf.Job) (stages map[*sheaf.Job]*rows.Stage, err error) {
	stages = map[*sheaf.Job]*rows.Stage{}
	for _, job := range chain {
		if stages[job], err = deriveStage(job, chain, stages); err != nil {
			return nil, fmt.Errorf("job %q: %w", job.Name, err)
		}
	}
	return stages, nil
}

// deriveStage returns the stage of a job. Its rows are nil if they are known only once a job has run.
func deriveStage(job *sheaf.Job, all []*sheaf.Job, stages map[*sheaf.Job]*rows.Stage) (*rows.Stage, error) {
	s, stage := job.Split, &rows.Stage{Job: job, Origin: origin(job, all).Name}
	switch {
	case !s.HasRows() || s.Sheet != nil || job.IsDownstream() && rowSource(job, all) == nil:
		return stage, nil
	case !job.IsDownstream():
		return rows.FirstStage(job)
	}
	var upstream []*rows.Stage
	isKnown := !slices.ContainsFunc(Upstream(job, all), func(up *sheaf.Job) bool { return stages[up].Rows == nil })
	for _, up := range Upstream(job, all) {
		if upstream = append(upstream, new(*stages[up])); !isKnown {
			upstream[len(upstream)-1].Rows = nil
		}
	}
	if isKnown && s.Glob == "" {
		stage.Rows = []string{}
	}
	return stage, rows.Derive(job, upstream, func(row rows.Row) error {
		if stage.Rows != nil {
			stage.Rows = append(stage.Rows, sheaf.RowKey(row.Values))
		}
		return nil
	})
}

// nameRows has the keys of a chain's jobs name their partitions. One column stands for all those of a sheet.
func nameRows(chain []*sheaf.Job, first *rows.Stage) {
	var sheet, unique []string
	if s := first.Job.Split; s.HasRows() && s.GroupBy == "" && len(s.Sweep) == 0 && len(s.Columns()) > 0 {
		sheet, unique = s.Columns(), []string{first.UniqueColumn()}
	}
	for _, job := range chain {
		if s := job.Split; s.HasRows() {
			s.NamedBy = s.Key()
			if n := len(sheet); n > 0 && len(s.NamedBy) >= n && slices.Equal(s.NamedBy[:n], sheet) {
				s.NamedBy = slices.Concat(unique, s.NamedBy[n:])
			}
		}
	}
}

// Ties returns how the stages after a first job join its rows. The columns that stages add join none.
func Ties(first *sheaf.Job, all []*sheaf.Job) (ties []sheaf.Tie) {
	chain := Chain(first, all)
	columns := slices.DeleteFunc(slices.Clone(first.Split.StageColumns()), func(name string) bool {
		return slices.ContainsFunc(chain, func(j *sheaf.Job) bool { return slices.Contains(j.Split.AddedColumns(), name) })
	})
	add := func(own, other []string) {
		var t sheaf.Tie
		for i := range own {
			if slices.Contains(columns, own[i]) && slices.Contains(columns, other[i]) {
				t.Own, t.Other = append(t.Own, own[i]), append(t.Other, other[i])
			}
		}
		if !slices.ContainsFunc(ties, func(x sheaf.Tie) bool { return slices.Equal(x.Own, t.Own) && slices.Equal(x.Other, t.Other) }) {
			ties = append(ties, t)
		}
	}
	for _, job := range chain[1:] {
		if by := job.Split.GroupColumns(); by != nil {
			add(by, by)
		}
		for k, in := range job.FromInputs() {
			var own, other []string
			for _, c := range in.Where.References() {
				own, other = append(own, c.Own), append(other, c.Column)
			}
			// A trial notices a missing partner, unless the input may be empty. Without a common column, any row may be that.
			isKey := func(name string) bool { return slices.Contains(job.Split.Key(), name) }
			if own != nil || in.AllowEmpty && !givesRows(job, in) && !slices.ContainsFunc(Upstream(job, all)[k].Split.Key(), isKey) {
				add(own, other)
			}
		}
	}
	return ties
}
