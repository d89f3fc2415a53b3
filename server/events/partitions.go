package events

import (
	"fmt"
	"slices"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// maxRanges is how many ranges of partitions an event lists. Its count covers all partitions. A client usually reports a few ranges per
// batch, and a reader who needs every partition can query them.
const maxRanges = 64

// command adds the events for an entry's effects on partitions: one for each run, node and outcome, however many
// partitions there are.
func (d *deriver) command(a fsm.AppliedEntry) {
	switch c := a.Command.Body.(type) {
	case *fsm.Command_ApplyPlan:
		for i, p := range c.ApplyPlan.Placements {
			if placed := a.Reply.Placed[i].Executions; placed != nil {
				eventType := "PartitionsPlaced"
				if p.Backup {
					eventType = "BackupsPlaced"
				}
				d.executions(eventType, placed, sheaf.NodeID(p.Node), "")
			}
		}
	case *fsm.Command_CommitPartitions:
		for i, r := range c.CommitPartitions.Results {
			d.results(r, a.Reply.Answers[i])
		}
	case *fsm.Command_Release:
		for _, e := range a.Reply.Ended {
			d.executions("PartitionsReleased", e, sheaf.NodeID(c.Release.Node), "")
		}
	case *fsm.Command_NodePrepareFailed:
		for _, e := range a.Reply.Ended {
			d.executions("PartitionsReleased", e, sheaf.NodeID(c.NodePrepareFailed.Node), c.NodePrepareFailed.Error)
		}
	case *fsm.Command_MoveOutputs:
		if a.Reply.Moved > 0 && len(c.MoveOutputs.Outputs.GetFirst()) > 0 {
			d.executions("OutputsMoved", c.MoveOutputs.Outputs, sheaf.NodeID(c.MoveOutputs.To), "from node "+c.MoveOutputs.From)
		}
	case *fsm.Command_ChangeCopies: // a second copy alone is no news
		if x := c.ChangeCopies; a.Reply.Moved > 0 && x.Add != "" && x.Drop != "" && len(x.Outputs.GetFirst()) > 0 {
			d.executions("OutputsMoved", x.Outputs, sheaf.NodeID(x.Add), "from node "+x.Drop)
		}
	case *fsm.Command_AdoptOutputs:
		if r := d.after.Run(sheaf.RunID(c.AdoptOutputs.Run)); r != nil && a.Reply.Adopted > 0 {
			event := runEvent(r, sheaf.TopicPartition, "PartitionsReused")
			event.Count = a.Reply.Adopted
			d.add(event)
		}
	case *fsm.Command_ChangeNode:
		d.nodeHealth(c.ChangeNode)
	case *fsm.Command_SetOperator:
		d.add(sheaf.Event{Topic: sheaf.TopicOperator, Type: "OperatorSettingsChanged", Key: "autopilot"})
	case *fsm.Command_RaiseLevel:
		d.add(sheaf.Event{Topic: sheaf.TopicOperator, Type: "LevelRaised", Key: "level", Reason: fmt.Sprint("to ", c.RaiseLevel.Level)})
	case *fsm.Command_InvalidateOutput:
		if a.Reply.Partitions > 0 {
			d.executions("OutputsLost", c.InvalidateOutput.Outputs, "", c.InvalidateOutput.Reason)
		}
	}
}

// runEventTypes maps types of events of partitions to those of splits, merges and reduces.
var runEventTypes = map[wire.Kind]map[string]string{
	wire.Kind_KIND_SPLIT: {"PartitionsPlaced": "SplitPlaced", "PartitionsReleased": "SplitReleased", "AttemptsFailed": "SplitFailed",
		"AttemptsLost": "SplitLost"},
	wire.Kind_KIND_MERGE: {"PartitionsPlaced": "MergePlaced", "PartitionsReleased": "MergeReleased", "AttemptsFailed": "MergeFailed",
		"AttemptsLost": "MergeLost"},
	wire.Kind_KIND_REDUCE: {
		"PartitionsPlaced": "ReducePlaced", "PartitionsReleased": "ReduceReleased", "AttemptsFailed": "ReduceFailed",
		"AttemptsLost":        "ReduceLost",
		"PartitionsSucceeded": "ReduceSucceeded",
	},
}

// executions adds one event about ranges of a run's executions on a node.
func (d *deriver) executions(eventType string, e *wire.Executions, node sheaf.NodeID, reason string) {
	r := d.after.Run(sheaf.RunID(e.Run))
	if r == nil {
		return
	}
	event := runEvent(r, sheaf.TopicPartition, eventType)
	event.Node, event.Reason = node, reason
	if e.Kind != wire.Kind_KIND_PARTITION {
		event.Topic, event.Type = sheaf.TopicRun, runEventTypes[e.Kind][eventType]
		if event.Type != "" {
			d.add(event)
		}
		return
	}
	var all sheaf.Ranges
	for i, first := range e.First {
		event.Count += int(e.Count[i])
		all = append(all, sheaf.Range{First: int(first), Last: int(first) + int(e.Count[i]) - 1})
	}
	d.addRanges(event, all)
}

// outcomes lists the types of events of results, by verdict and outcome.
var outcomes = [...]struct {
	eventType string
	verdict   wire.Verdict
	outcome   sheaf.Outcome // 0 for any outcome
}{
	{"PartitionsSucceeded", wire.Verdict_VERDICT_COMMITTED, 0},
	{"AttemptsFailed", wire.Verdict_VERDICT_RECORDED, sheaf.OutcomeFailed},
	{"AttemptsLost", wire.Verdict_VERDICT_RECORDED, sheaf.OutcomeLost},
}

// results adds the events for a node's results of a run. Results that were superseded or repeated have had their
// event.
func (d *deriver) results(x *wire.Results, a *wire.Answers) {
	r := d.after.Run(sheaf.RunID(x.Run))
	if r == nil || len(a.Verdict) != len(x.Outcome) {
		return
	}
	d.resultsOfKind(r, x.Kind, x, a)
	if x.Kind == wire.Kind_KIND_PARTITION && r.Job.Reduce != nil {
		d.resultsOfKind(r, wire.Kind_KIND_REDUCE, x, a)
	}
}

// resultKind returns the kind of item i. A client that has restarted reports a reduce as the partition after the last one.
func resultKind(r *state.Run, x *wire.Results, i int) wire.Kind {
	if x.Kind == wire.Kind_KIND_PARTITION && r.IsReduce(int(x.Partition[i])) {
		return wire.Kind_KIND_REDUCE
	}
	return x.Kind
}

// resultsOfKind adds the events for the items of one kind.
func (d *deriver) resultsOfKind(r *state.Run, kind wire.Kind, x *wire.Results, a *wire.Answers) {
	for _, o := range outcomes {
		event := runEvent(r, sheaf.TopicPartition, o.eventType)
		event.Node = sheaf.NodeID(x.RanOn())
		var all sheaf.Ranges
		for i, v := range a.Verdict {
			if wire.Verdict(v) != o.verdict || o.outcome != 0 && sheaf.Outcome(x.Outcome[i]) != o.outcome || resultKind(r, x, i) != kind {
				continue
			}
			if event.Count == 0 && o.outcome != 0 {
				event.Reason = firstMessage(x, i)
			}
			event.Count++
			p := int(x.Partition[i])
			if n := len(all); n > 0 && all[n-1].Last+1 == p {
				all[n-1].Last = p
			} else {
				all = append(all, sheaf.Range{First: p, Last: p})
			}
		}
		switch {
		case event.Count == 0:
		case kind != wire.Kind_KIND_PARTITION:
			event.Topic, event.Type, event.Count = sheaf.TopicRun, runEventTypes[kind][o.eventType], 0
			if event.Type != "" {
				d.add(event)
			}
		default:
			d.addRanges(event, all)
		}
	}
}

// firstMessage returns the message of the first item from i on that has one.
func firstMessage(x *wire.Results, i int) string {
	for _, t := range x.Text {
		if int(t.Item) >= i {
			return t.Message
		}
	}
	return ""
}

// addRanges adds an event about partitions, which may be in any order.
func (d *deriver) addRanges(e sheaf.Event, all sheaf.Ranges) {
	slices.SortFunc(all, func(a, b sheaf.Range) int { return a.First - b.First })
	joined := all[:0]
	for _, x := range all {
		if n := len(joined); n > 0 && x.First <= joined[n-1].Last+1 {
			joined[n-1].Last = max(joined[n-1].Last, x.Last)
			continue
		}
		if len(joined) == maxRanges {
			e.More = true
			break
		}
		joined = append(joined, x)
	}
	e.Partitions = slices.Clip(joined)
	d.add(e)
}
