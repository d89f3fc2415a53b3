// Package newlevel gives the tests that import it a feature of jobs that needs the newest level. After a release there is no real one.
package newlevel

import (
	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/sheaf"
)

// Feature is its name in messages, and JSON the field of a job that uses it.
const (
	Feature = "jobs from the future"
	JSON    = `"meta":{"future":"true"}`
)

func init() {
	level.JobFeatures = append([]level.JobFeature{{Level: level.Newest, Name: Feature,
		IsUsed: func(j *sheaf.Job) bool { return j.Meta["future"] != "" }}}, level.JobFeatures...)
}

// Use makes a job need the newest level.
func Use(j *sheaf.Job) { j.Meta = map[string]string{"future": "true"} }
