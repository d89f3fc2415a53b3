package level

import (
	"slices"

	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/glob"
)

// ForJob returns the level above the [Floor] that a job requires, and the feature that requires it: agents below that level would ignore
// the feature. It returns [First] for a job that all agents can run.
func ForJob(j *sheaf.Job) (required int, feature string) {
	if feature = defaultsFeature(j); feature != "" {
		return Defaults, feature
	}
	return First, ""
}

// defaultsFeature names a feature of the job that requires [Defaults], or returns "".
func defaultsFeature(j *sheaf.Job) string {
	switch s := j.Split; {
	case s == nil:
	case s.SkipDotfiles:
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
