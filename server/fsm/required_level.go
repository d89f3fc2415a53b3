package fsm

import (
	"encoding/json"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/sheaf"
)

// RequiredLevel returns the level above [level.Floor] that the log needs for c, and the feature that requires it. A server that does not
// support that level would halt at the entry. It returns [level.First] for a command that all servers can apply.
func (c *Command) RequiredLevel() (required uint32, feature string) {
	switch {
	case c.GetChangeCopies() != nil, c.GetSealResult().GetCopy() != "", len(c.GetDeleteRun().GetExpire()) > 0:
		return level.Copies, "second copies"
	case c.GetNoteStuck() != nil:
		return level.Defaults, "alerts about waiting runs"
	case len(c.GetStartStanding().GetMissed()) > 0:
		return level.Defaults, "missed slices"
	case c.GetSetImageDigest().GetRegion() != "":
		return level.Defaults, "the images of other regions"
	}
	var job sheaf.Job
	if json.Unmarshal(c.JobJSON(), &job) != nil { // it carries no job, or Apply reports the error
		return level.First, ""
	}
	jobLevel, feature := level.ForJob(&job)
	return uint32(jobLevel), feature
}
