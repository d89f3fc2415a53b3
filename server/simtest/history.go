package simtest

import (
	"math"

	"github.com/anishathalye/porcupine"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// sampleEvery is the ratio of all seeds to those that record histories.
const sampleEvery = 8

// history records the operations on each partition, as clients and leaders saw them. The operation of a result lasts
// from its sending until its answer arrives.
type history struct {
	on    bool
	clock int64
	sends map[*wire.Results]int64
	last  map[*wire.Results][]*porcupine.Operation // of the latest application
	ops   map[execution][]*porcupine.Operation     // by run and partition
}

// step is an operation on a partition.
type step struct {
	kind    string // place, end, mask, reset, delete, commit
	attempt uint32
	outcome sheaf.Outcome
	prepare bool
	pushed  bool // commit: by a holder, whose copy is superseded if another one counts
	redo    bool // reset: a committed output is invalidated
	retry   bool // reset: by a retry, which removes the mask
}

func newHistory(seed uint64) *history {
	return &history{on: seed%sampleEvery == 0, sends: map[*wire.Results]int64{}, last: map[*wire.Results][]*porcupine.Operation{},
		ops: map[execution][]*porcupine.Operation{}}
}

func (h *history) tick() int64 {
	h.clock++
	return h.clock
}

func (h *history) sent(x *wire.Results) {
	if h.on && x.Kind == wire.Kind_KIND_PARTITION {
		h.sends[x] = h.tick()
	}
}

// record records a step without duration.
func (h *history) record(run string, p uint32, s step) {
	if h.on {
		t := h.tick()
		k := execution{run: run, partition: p}
		h.ops[k] = append(h.ops[k], &porcupine.Operation{Input: s, Call: t, Output: wire.Verdict_VERDICT_UNKNOWN, Return: t})
	}
}

func (h *history) placed(x execution) {
	if x.kind == wire.Kind_KIND_PARTITION {
		h.record(x.run, x.partition, step{kind: "place", attempt: x.attempt})
	}
}

func (h *history) ended(x execution) {
	if x.kind == wire.Kind_KIND_PARTITION {
		h.record(x.run, x.partition, step{kind: "end", attempt: x.attempt})
	}
}

// applied records verdicts. Until the client receives them, each may have been decided at any time since the result
// was sent.
func (h *history) applied(c *fsm.CommitPartitions, answers []*wire.Answers, ranOn map[execution]string) {
	if !h.on {
		return
	}
	for i, x := range c.Results {
		if x.Kind != wire.Kind_KIND_PARTITION {
			continue
		}
		h.last[x] = nil
		for k, p := range x.Partition {
			if ranOn[execution{x.Run, x.Kind, p, x.Attempt[k]}] != x.RanOn() {
				continue // a holder's question about an orphan
			}
			op := &porcupine.Operation{
				Input: step{kind: "commit", attempt: x.Attempt[k], pushed: x.Executor != "", outcome: sheaf.Outcome(x.Outcome[k]),
					prepare: sheaf.FailureKind(x.Failure[k]) == sheaf.FailPrepare},
				Call: h.sends[x], Output: wire.Verdict(answers[i].Verdict[k]), Return: math.MaxInt64,
			}
			h.last[x] = append(h.last[x], op)
			key := execution{run: x.Run, partition: p}
			h.ops[key] = append(h.ops[key], op)
		}
	}
}

// seen returns a function to call when the client receives the answers of the latest application.
func (h *history) seen(x *wire.Results) func() {
	ops := h.last[x]
	return func() {
		for _, op := range ops {
			op.Return = min(op.Return, h.tick())
		}
	}
}

// masked records that stopping a run ended all its valid executions.
func (h *history) masked(run, old *state.Run) {
	if !h.on || run.Partitions == nil || !run.Stopping() || old != nil && old.Stopping() {
		return
	}
	for i := range run.Partitions.Len() {
		h.record(string(run.ID), uint32(i), step{kind: "mask"})
	}
}

// deleted records the deletion of a run.
func (h *history) deleted(run *state.Run) {
	if run == nil || run.Partitions == nil {
		return
	}
	for i := range run.Partitions.Len() {
		h.record(string(run.ID), uint32(i), step{kind: "delete"})
	}
}

// reset records the partitions that start again.
func (h *history) reset(id string, before, after *state.Snapshot) {
	previous, run := before.Run(sheaf.RunID(id)), after.Run(sheaf.RunID(id))
	if !h.on || previous.Partitions == nil {
		return
	}
	for i := range run.Partitions.Len() {
		old, row := previous.Partitions.Row(i), run.Partitions.Row(i)
		redo := old.State == sheaf.PartitionSucceeded && row.Generation != old.Generation // a reused one has no history
		if redo || previous.Stopping() {
			h.record(id, uint32(i), step{kind: "reset", redo: redo, retry: run.Generation != previous.Generation})
		}
	}
}

// register is the state of a partition in the sequential model.
type register struct {
	valid     [2]uint32 // attempts, lowest first; 0 means none
	committed uint32
	masked    bool
	deleted   bool
}

func (r *register) drop(attempt uint32) bool {
	switch attempt {
	case r.valid[0]:
		r.valid = [2]uint32{r.valid[1], 0}
	case r.valid[1]:
		r.valid[1] = 0
	default:
		return false
	}
	return true
}

// model is a partition that executes one step at a time. It only has the rules for commits.
var model = porcupine.Model{
	Init: func() any { return register{} },
	Step: func(state, input, output any) (bool, any) {
		r, in, v := state.(register), input.(step), output.(wire.Verdict)
		valid := in.attempt != 0 && !r.masked && (r.valid[0] == in.attempt || r.valid[1] == in.attempt)
		switch in.kind {
		case "place":
			if r.committed != 0 || r.masked || r.valid[1] != 0 || in.attempt <= r.valid[0] {
				return false, r
			}
			if r.valid[0] == 0 {
				r.valid[0] = in.attempt
			} else {
				r.valid[1] = in.attempt
			}
			return true, r
		case "end":
			return r.drop(in.attempt), r
		case "delete":
			return true, register{masked: true, deleted: true}
		case "mask":
			r.masked, r.valid = true, [2]uint32{}
			return true, r
		case "reset":
			r.masked = r.masked && !in.retry
			r.valid = [2]uint32{}
			if in.redo {
				ok := r.committed != 0
				r.committed = 0
				return ok, r
			}
			return true, r
		}
		if r.deleted {
			return v == wire.Verdict_VERDICT_SUPERSEDED, r
		}
		switch v {
		case wire.Verdict_VERDICT_ALREADY:
			return r.committed == in.attempt, r
		case wire.Verdict_VERDICT_COMMITTED:
			ok := valid && r.committed == 0
			r.committed, r.valid = in.attempt, [2]uint32{}
			return ok, r
		case wire.Verdict_VERDICT_RESEND, wire.Verdict_VERDICT_PUSH:
			return valid, r
		case wire.Verdict_VERDICT_RECORDED:
			r.drop(in.attempt)
			return in.outcome != sheaf.OutcomeSucceeded && !r.masked, r
		case wire.Verdict_VERDICT_CANCELLED:
			return r.masked && r.committed != in.attempt, r
		case wire.Verdict_VERDICT_SUPERSEDED:
			return !valid && (r.committed != in.attempt || in.pushed), r
		}
		return false, r
	},
}

// Linearizable reports whether every partition's history is possible with one step at a time. If not, it returns a
// partition with an impossible history. ok is true for seeds without histories.
func (h *history) Linearizable() (partition string, ok bool) {
	for k, ops := range h.ops {
		all := make([]porcupine.Operation, len(ops))
		for i, op := range ops {
			all[i] = *op
		}
		if !porcupine.CheckOperations(model, all) {
			return partitionName(k), false
		}
	}
	return "", true
}

func partitionName(k execution) string {
	return string(sheaf.NewExecutionID(sheaf.RunID(k.run), int(k.partition), 0))
}
