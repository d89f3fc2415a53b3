package level

import (
	"slices"

	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/glob"
)

// ForJob returns the level above the [Floor] that a job requires, and the feature that requires it: agents below that level would ignore
// the feature. It returns [First] for a job that all agents can run.
func ForJob(j *sheaf.Job) (required int, feature string) {
	switch {
	case j.IsDownstream():
		return Samples, "splits with from"
	case j.Trial || j.Split != nil && j.Split.Limit > 0:
		return Samples, "runs with -limit"
	case j.Split != nil && j.Split.Sheet != nil:
		return Samples, "rows from the result of a job"
	case j.Parallelism != nil && j.Parallelism.Shared:
		return Samples, "limits for all stages"
	case j.HasSamples():
		return Samples, "inputs with files"
	case slices.ContainsFunc(j.Results(), func(o sheaf.Output) bool { return o.AllowEmpty || o.NeedsFiles || o.Intermediate }):
		return Samples, "outputs with allow_empty or intermediate"
	}
	if feature = defaultsFeature(j); feature != "" {
		return Defaults, feature
	}
	return First, ""
}

// defaultsFeature names a feature of the job that requires [Defaults], or returns "".
func defaultsFeature(j *sheaf.Job) string {
	switch s := j.Split; {
	case j.Administrator:
		return "jobs of administrators"
	case j.HasStatedZeros():
		return "a stated false or 0"
	case slices.ContainsFunc(j.Tasks(), func(t *sheaf.Task) bool { return t.AwaitBriefly }):
		return "tasks that wait for their background processes"
	case slices.ContainsFunc(j.Inputs, func(in sheaf.Input) bool { return in.AllowEmpty }):
		return "inputs with allow_empty"
	case slices.ContainsFunc(j.Inputs, func(in sheaf.Input) bool { return in.ByContent }):
		return "broadcast inputs in several regions"
	case s == nil:
	case s.GroupRest == sheaf.GroupRestDrop && s.GroupBy == "":
		return "group_rest in a join"
	case s.SkipDotfiles, s.SkipHidden && s.Combine != nil:
		return "globs that skip hidden files"
	case slices.ContainsFunc(globs(s.Combine, []string{s.Glob}), glob.IsExtended):
		return "globs with ranges or named classes"
	}
	return ""
}

// globs appends those of a combination, which may be nil.
func globs(c *sheaf.Combine, all []string) []string {
	if c == nil {
		return all
	}
	if c.Over != nil {
		all = append(all, c.Over.Glob)
	}
	for i := range c.Of {
		all = globs(&c.Of[i], all)
	}
	return all
}
