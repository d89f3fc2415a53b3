package leader

import (
	"encoding/json"
	"slices"

	"github.com/sheaf-run/agent/internal/cron"
	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// ofRegions says what a command has that programs of the first release do not know, or "". They would halt at it, so that
// it must not get into a log of the first level.
func ofRegions(c *fsm.Command) string {
	const runs = "runs over several regions"
	switch b := c.Body.(type) {
	case *fsm.Command_FollowAccess:
		return "shared access rules"
	case *fsm.Command_ChangeShare, *fsm.Command_RegionSilent, *fsm.Command_RemoveRegion, *fsm.Command_AcceptRegion:
		return runs
	case *fsm.Command_RegisterNode:
		if b.RegisterNode.Region != "" {
			return runs
		}
	case *fsm.Command_RegisterJob:
		if b.RegisterJob.Home != "" || b.RegisterJob.Share != nil {
			return runs
		}
	case *fsm.Command_WriteAcl:
		for _, t := range b.WriteAcl.PutTokens {
			if t.Global {
				return "global tokens"
			}
		}
	}
	return ""
}

// checkLevel refuses a command for which the level of the log is too low, before it is logged.
func (t *Term) checkLevel(c *fsm.Command) error {
	is := t.Store.Snapshot().Level()
	needs, what := neededBy(c, is)
	switch {
	case is >= needs:
		return nil
	case t.TooLow != nil:
		return t.TooLow(what, needs)
	}
	return sheaf.Conflict.Errorf("%s need level %d of the log, and it is at level %d", what, needs, is)
}

// jobIn returns the JSON of the job that a command brings, or nil.
func jobIn(c *fsm.Command) []byte {
	switch b := c.Body.(type) {
	case *fsm.Command_RegisterJob:
		return b.RegisterJob.JobJson
	case *fsm.Command_WriteStanding:
		return b.WriteStanding.JobJson
	case *fsm.Command_StartStanding:
		return b.StartStanding.JobJson
	}
	return nil
}

// neededBy returns the level that a command needs, and what in it needs that level. is is the level of the log.
func neededBy(c *fsm.Command, is uint32) (needs uint32, what string) {
	if is >= level.Newest {
		return level.First, ""
	}
	if len(c.GetDeleteRun().GetRelease()) > 0 {
		return level.Recovery, "releases of reused outputs"
	}
	if c.GetConfirmNotices() != nil {
		return level.Starts, "notifications"
	}
	if x := c.GetStartStanding(); x.GetHeld() || x.GetRerun() {
		return level.Recovery, "starts of standing jobs with -hold or -rerun"
	} else if x.GetFailed() || len(x.GetReads()) > 0 {
		return level.Recovery, "records of failed starts and of unread results"
	}
	if body := jobIn(c); len(body) > 0 {
		var job sheaf.Job
		if json.Unmarshal(body, &job) == nil { // the state machine reports the error
			if job.Periodic != nil && cron.Extended(job.Periodic.Cron) {
				return level.Recovery, "schedules with L, */24 or */60"
			}
			if needs, what := level.OfJob(&job); needs > level.Regions {
				return uint32(needs), what
			}
		}
	}
	if x := c.GetStartStanding(); x != nil && (x.Changed || len(x.Data) > 0) {
		return level.Starts, "triggers"
	}
	if c.GetWriteStanding() != nil || c.GetStartStanding() != nil {
		return level.Items, "standing jobs"
	}
	if what = ofRegions(c); what != "" {
		return level.Regions, what
	}
	return level.First, ""
}

// neededLevel returns the level that a client must support to work on r, a run of job. r is nil for a job that has no run.
// Clients of the first release do not find outputs in other regions. They would also number the partitions and attempts
// of such runs wrongly.
func neededLevel(snap *state.Snapshot, job *sheaf.Job, r *state.Run) int {
	if needs, _ := level.OfJob(job); needs > level.First {
		return needs
	}
	if r != nil && (r.Spread != nil || r.Share != nil || slices.ContainsFunc(r.Reads, func(id sheaf.RunID) bool {
		read := snap.Run(id)
		return read != nil && read.Spread != nil
	})) {
		return level.Regions
	}
	return level.First
}
