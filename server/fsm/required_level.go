package fsm

import (
	"encoding/json"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/sheaf"
)

// RequiredLevel returns the level above [level.Floor] that the log needs for c, and the feature that requires it. A server that does not
// support that level would halt at the entry. It returns [level.First] for a command that all servers can apply.
func (c *Command) RequiredLevel() (required uint32, feature string) {
	var job sheaf.Job
	if json.Unmarshal(c.JobJSON(), &job) != nil { // it carries no job, or Apply reports the error
		return level.First, ""
	}
	jobLevel, feature := level.ForJob(&job)
	return uint32(jobLevel), feature
}
