package fsm

import (
	"encoding/json"
	"slices"

	"github.com/sheaf-run/agent/internal/cron"
	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// RequiredLevel returns the lowest level at which c may be written to the log, and the feature that requires it. A server that does
// not support that level would halt at the entry.
func (c *Command) RequiredLevel() (required uint32, feature string) {
	if k, body := lookupKind(c); k != nil {
		return k.level(body)
	}
	return level.First, ""
}

// The functions below fill the level column of [kinds]. Each tests for the highest level first.

func anyLevel[T any](T) (uint32, string) { return level.First, "" }

func regionsLevel[T any](T) (uint32, string) { return level.Regions, "runs over several regions" }

func slicesLevel[T any](T) (uint32, string) { return level.Slices, "slices of standing jobs" }

func podsLevel[T any](T) (uint32, string) {
	return level.Pods, "reports of launchers about nodes and images"
}

func (*FollowAccess) level() (uint32, string)   { return level.Regions, "shared access rules" }
func (*ConfirmNotices) level() (uint32, string) { return level.Starts, "notifications" }

func (c *CommitPartitions) level() (uint32, string) {
	if slices.ContainsFunc(c.Results, func(r *wire.Results) bool { return r.Restarts != nil }) {
		return level.Teams, "usage in other regions"
	}
	if slices.ContainsFunc(c.Results, func(r *wire.Results) bool { return r.Executor != "" }) {
		return level.Pools, "transient clients"
	}
	return level.First, ""
}

func (c *NodeLost) level() (uint32, string) {
	if c.Left {
		return level.Pools, "transient clients"
	}
	return level.First, ""
}

func (c *RegisterNode) level() (uint32, string) {
	var n sheaf.Node
	if json.Unmarshal(c.NodeJson, &n) == nil && n.Transient != nil {
		return level.Pools, "transient clients"
	}
	if c.Region != "" {
		return regionsLevel(c)
	}
	return level.First, ""
}

func (c *RegionSilent) level() (uint32, string) {
	if c.Blocked {
		return level.Recovery, "moves from regions without usable clients"
	}
	return regionsLevel(c)
}

func (c *WriteACL) level() (uint32, string) {
	if slices.ContainsFunc(c.PutTokens, (*ACLToken).GetGlobal) {
		return level.Regions, "global tokens"
	}
	return level.First, ""
}

func (c *DeleteRun) level() (uint32, string) {
	if len(c.Release) > 0 {
		return level.Recovery, "releases of reused outputs"
	}
	return level.First, ""
}

func (c *RetryRun) level() (uint32, string) {
	if c.Memory != 0 {
		return level.Commands, "retries with other memory"
	}
	return level.First, ""
}

func (c *SealManifest) level() (uint32, string) {
	if len(c.Seal.GetResults())+len(c.Seal.GetBroadcasts()) > 0 {
		return level.Shares, "versions of inputs"
	}
	return level.First, ""
}

// sharesFeature names what a share needs [level.Shares] for, or returns "".
func (c *RegisterJob) sharesFeature() string {
	var job sheaf.Job
	switch {
	case c.Share == nil || json.Unmarshal(c.JobJson, &job) != nil:
		return ""
	case job.Reuse && c.Share.Lists == "": // an earlier leader would reuse its outputs for this region's job of that name
		return "shares with reuse"
	}
	return level.SharesFeature(&job)
}

func (c *RegisterJob) level() (uint32, string) {
	if feature := c.sharesFeature(); feature != "" {
		return level.Shares, feature
	}
	switch required, feature := jobJSONLevel(c.JobJson); {
	case required > level.Teams:
		return required, feature
	case c.Submitter != "":
		return level.Teams, "submitters"
	case required > level.Regions:
		return required, feature
	case c.Home != "" || c.Share != nil:
		return regionsLevel(c)
	}
	return level.First, ""
}

func (c *WriteStanding) level() (uint32, string) {
	switch required, feature := jobJSONLevel(c.JobJson); {
	case required > level.Teams:
		return required, feature
	case c.Management:
		return level.Teams, "pauses by management tokens"
	case c.Submitter != "":
		return level.Teams, "submitters"
	case required > level.Regions:
		return required, feature
	}
	return level.Items, "standing jobs"
}

func (c *StartStanding) level() (uint32, string) {
	switch required, feature := jobJSONLevel(c.JobJson); {
	case c.Slice != nil:
		return slicesLevel(c)
	case c.Latest != "" || c.Cause != "" || c.Replaces != "" || c.StillBlocked:
		return level.Chains, "repeated runs and blocked jobs"
	case required > level.Teams:
		return required, feature
	case c.Submitter != "":
		return level.Teams, "submitters"
	case c.Held || c.Rerun:
		return level.Recovery, "starts of standing jobs with -hold or -rerun"
	case c.Failed || len(c.Reads) > 0:
		return level.Recovery, "records of failed starts and of unread results"
	case required > level.Regions:
		return required, feature
	case c.Changed || len(c.Data) > 0:
		return level.Starts, "triggers"
	}
	return level.Items, "standing jobs"
}

// jobJSONLevel returns the level that an encoded job requires.
func jobJSONLevel(jobJSON []byte) (uint32, string) {
	var job sheaf.Job
	if json.Unmarshal(jobJSON, &job) != nil {
		return level.First, "" // Apply reports the error
	}
	required, feature := level.ForJob(&job)
	if job.StatesNetwork() && required < level.Pods {
		return level.Pods, "jobs that state their network"
	}
	// level.ForJob leaves this out: older clients keep their outputs.
	if job.Publish != nil && job.Publish.Direct && required <= level.Buckets {
		return level.Buckets, "jobs that publish with direct"
	}
	if job.HasUnstated() && required < level.Measured { // likewise: they run it with the defaults as limits
		return level.Measured, "jobs with unstated resources"
	}
	if required <= level.Recovery && job.Periodic != nil && cron.Extended(job.Periodic.Cron) {
		return level.Recovery, "schedules with L, */24 or */60"
	}
	return uint32(required), feature
}
