package level

import (
	"slices"

	"github.com/sheaf-run/agent/sheaf"
)

// JobFeature is something in a job that agents below a level would ignore.
type JobFeature struct {
	Level  int
	Name   string // in the plural, for messages
	IsUsed func(*sheaf.Job) bool
}

// JobFeatures are those above the [Floor], the highest level first. A default must not be one, because pools, regions and returning
// clients may still be at the floor.
var JobFeatures = []JobFeature{
	{Groups, "stages that gather, pair or scatter", (*sheaf.Job).UsesGroups},
	{Groups, "sheets with comments", func(j *sheaf.Job) bool { return j.Split != nil && j.Split.Comments != nil }},
	{Groups, "files of rows on a web server", func(j *sheaf.Job) bool { return slices.ContainsFunc(j.Inputs, sheaf.Input.IsWebDir) }},
	{Versions, "jobs with by_time", func(j *sheaf.Job) bool { return j.ByTime }},
}

// ForJob returns the level that a job requires, and the feature that requires it. It returns [First] for a job that all agents can run.
func ForJob(j *sheaf.Job) (required int, feature string) {
	for _, f := range JobFeatures {
		if f.IsUsed(j) {
			return f.Level, f.Name
		}
	}
	return First, ""
}
