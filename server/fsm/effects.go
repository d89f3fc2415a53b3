package fsm

import (
	"slices"

	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// Effects lists what a command may change, so that the leader knows which of its loops have work once the command is applied.
type Effects struct {
	Runs        []sheaf.RunID // runs that changed
	RunIfSealed sheaf.RunID   // changed only if the reply has Sealed set
	Adjusted    sheaf.RunID   // was paused or resumed, or got another priority or parallelism
	Invalidated sheaf.RunID   // may have lost committed outputs
	EndsAnyRun  bool          // may end runs that the command does not name
	Placements  []*Placement
	Kills       bool // may invalidate executions of runs that continue

	Deleted       []sheaf.RunID
	DeletesAnyRun bool         // may delete runs that the command does not name
	RemovedRegion sheaf.NodeID // no longer confirms deletions

	Nodes         bool               // may change which nodes can take work
	Drains        bool               // may start or end a drain
	Restarted     sheaf.NodeID       // came back without its executions
	PrepareFailed *NodePrepareFailed // a failure that may be the node's fault

	Standing *WriteStanding // names a standing job that was created, changed or deleted
	Slices   StandingName   // names a standing job whose slices have changed without a run
	Level    bool           // may raise the level of the log
}

// StandingName is a command that names a standing job.
type StandingName interface {
	GetNamespace() string
	GetName() string
}

// Effects returns what c may change. It does not depend on the state.
func (c *Command) Effects() (e Effects) {
	if k, body := lookupKind(c); k != nil {
		k.effects(body, &e)
	}
	return e
}

func (e *Effects) addRun(id string) {
	if id != "" && !slices.Contains(e.Runs, sheaf.RunID(id)) {
		e.Runs = append(e.Runs, sheaf.RunID(id))
	}
}

// The functions below fill the effects column of [kinds].

func noEffects[T any](T, *Effects) {}

func changesRun[T interface{ GetRun() string }](c T, e *Effects) { e.addRun(c.GetRun()) }

func changesRunAndKills[T interface{ GetRun() string }](c T, e *Effects) {
	e.addRun(c.GetRun())
	e.Kills = true
}

func changesSlices[T StandingName](c T, e *Effects) { e.Slices = c }

func changesNodes[T any](_ T, e *Effects) { e.Nodes = true }

func changesNodesAndAnyRun[T any](_ T, e *Effects) { e.Nodes, e.EndsAnyRun = true, true }

func (c *ApplyPlan) effects(e *Effects)      { e.Placements = c.Placements }
func (c *SealManifest) effects(e *Effects)   { e.addRun(c.Seal.GetRun()) }
func (c *SealResult) effects(e *Effects)     { e.addRun(c.Request.GetRun()) }
func (c *WriteNamespace) effects(e *Effects) { e.DeletesAnyRun = c.Delete }
func (c *SetOperator) effects(e *Effects)    { e.Nodes = c.Quota != nil }
func (c *WriteStanding) effects(e *Effects)  { e.Standing = c }
func (c *WriteMember) effects(e *Effects)    { e.Nodes = c.Remove }
func (c *ChangeCopies) effects(e *Effects)   { e.addRun(c.Outputs.GetRun()) }
func (*RaiseLevel) effects(e *Effects)       { e.Level = true }

func (*NodeOutOfMemory) effects(e *Effects) { e.Nodes, e.EndsAnyRun, e.Kills = true, true, true }

func (c *StartStanding) effects(e *Effects) {
	changesRun(c, e)
	if len(c.Reads) > 0 {
		e.Slices = c
	}
}

func (c *PutChunk) effects(e *Effects) {
	if c.Chunk.GetSplitAttempt() == state.RowsAttempt {
		e.RunIfSealed = sheaf.RunID(c.Chunk.GetRun())
	}
}

func (c *CommitPartitions) effects(e *Effects) {
	for _, r := range c.Results {
		e.addRun(r.Run)
	}
}

func (c *Release) effects(e *Effects) {
	e.Nodes = c.Reconciled
	if c.Reconciled && len(c.Lost) > 0 {
		e.Restarted = sheaf.NodeID(c.Node)
	}
	for _, x := range slices.Concat(c.Free, c.Lost) {
		e.addRun(x.Run)
	}
}

func (c *ChangeRun) effects(e *Effects) {
	e.addRun(c.Run)
	e.Adjusted = sheaf.RunID(c.Run)
}

func (c *RetryRun) effects(e *Effects) {
	e.addRun(c.Run)
	e.Invalidated = sheaf.RunID(c.Run)
}

func (c *InvalidateOutput) effects(e *Effects) {
	e.addRun(c.Outputs.GetRun())
	e.Invalidated = sheaf.RunID(c.Outputs.GetRun())
}

func (c *NodePrepareFailed) effects(e *Effects) {
	e.addRun(c.Run)
	if !c.Invalid {
		e.PrepareFailed = c
	}
}

func (c *DeleteRun) effects(e *Effects) {
	for _, id := range append([]string{c.Run}, c.More...) {
		e.Deleted = append(e.Deleted, sheaf.RunID(id))
	}
}

func (c *ChangeNode) effects(e *Effects) {
	if c.GetTell() == nil { // Tell only raises an event
		e.Nodes, e.Drains = true, true
	}
}

func (c *RemoveRegion) effects(e *Effects) {
	*e = Effects{RemovedRegion: sheaf.RegionNode(c.Region), EndsAnyRun: true, DeletesAnyRun: true, Nodes: true, Kills: true}
}
