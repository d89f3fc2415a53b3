package simtest

import (
	"encoding/hex"
	"encoding/json"
	"slices"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/server/state/table"
	"github.com/sheaf-run/agent/sheaf"
)

// oracle keeps its own model of the log's decisions, based on the documented rules, and compares it with the state after every command.
type oracle struct {
	retried  uint64 // index of the last RetryRun
	w        *world
	runs     map[string]*shadowRun
	sessions map[string]uint64
	history  *history
	ranOn    map[execution]string
	// lostManifests were missing on their last holder. A real leader records a lost output in their place.
	lostManifests map[execution]bool
	generations   map[execution]uint32
	// succeeded has the runs that ever succeeded. nodes has the partition of an ops run that each node executes.
	succeeded map[string]bool
	nodes     map[string]map[string]uint32
	used      map[[2]string]int64 // by namespace and resource, after the last command
	usage     usageModel
}

// shadowRun is a run in the model.
type shadowRun struct {
	parts                []shadow
	split, merge, reduce shadow
}

// shadow is the model's entry for a partition, a split, a merge or a reduce.
type shadow struct {
	fence          uint32
	valid          []placement
	holder, second string          // of the committed output
	committed      uint32          // attempt; 0 means none
	failed         map[uint32]bool // attempts with a recorded failure
	failures       int             // number of different failures since the last reset
	losses         int             // on lasting clients
	checkpoint     uint32          // attempt
	adopted        bool            // the output was reused
	invalidations  uint16          // number of times that a committed output was invalidated
	commits        map[uint16]uint32
}

// placement is a valid attempt with its node.
type placement struct {
	attempt uint32
	node    string
}

func newOracle(w *world) *oracle {
	return &oracle{succeeded: map[string]bool{}, nodes: map[string]map[string]uint32{}, w: w, runs: map[string]*shadowRun{},
		sessions: map[string]uint64{}, history: newHistory(w.out.Seed), ranOn: map[execution]string{},
		generations: map[execution]uint32{}, lostManifests: map[execution]bool{}}
}

// shadow returns the model's entry for an execution, or nil if the partition does not exist.
func (o *oracle) shadow(run string, k wire.Kind, p uint32) *shadow {
	r := o.runs[run]
	switch {
	case r == nil:
		return nil
	case k == wire.Kind_KIND_SPLIT:
		return &r.split
	case k == wire.Kind_KIND_MERGE:
		return &r.merge
	case k == wire.Kind_KIND_REDUCE:
		return &r.reduce
	case int(p) >= len(r.parts):
		return nil
	}
	return &r.parts[p]
}

func (s *shadow) find(attempt uint32, node string) int {
	return slices.Index(s.valid, placement{attempt, node})
}

func (s *shadow) end(i int) { s.valid = slices.Delete(s.valid, i, i+1) }

// applied compares a command and its reply with the model.
func (o *oracle) applied(c *fsm.Command, r fsm.Reply, before, after *state.Snapshot) {
	if r.Err == nil {
		switch b := c.Body.(type) {
		case *fsm.Command_RegisterNode:
			o.registered(b.RegisterNode, r)
		case *fsm.Command_ApplyPlan:
			o.placed(b.ApplyPlan, r)
			o.scheduled(b.ApplyPlan, r, before)
		case *fsm.Command_CommitPartitions:
			for i, x := range b.CommitPartitions.Results {
				o.answered(x, r.Answers[i], after)
			}
			o.history.applied(b.CommitPartitions, r.Answers, o.ranOn)
		case *fsm.Command_Release:
			o.released(b.Release, r)
		case *fsm.Command_NodePrepareFailed:
			for _, e := range r.Ended {
				o.ended(e, b.NodePrepareFailed.Node, false)
			}
		case *fsm.Command_NodeLost:
			o.nodeLost(b.NodeLost, before)
		case *fsm.Command_SealResult:
			o.sealed(b.SealResult.Request, r, before, after)
		case *fsm.Command_SealManifest:
			if r.Verdict == wire.Verdict_VERDICT_COMMITTED {
				s := o.shadow(b.SealManifest.Seal.Run, wire.Kind_KIND_SPLIT, 0)
				s.committed, s.valid = b.SealManifest.Seal.SplitAttempt, nil
			}
		case *fsm.Command_RetryRun:
			o.retried = after.Index()
			o.restarted(before.Run(sheaf.RunID(b.RetryRun.Run)), after.Run(sheaf.RunID(b.RetryRun.Run)))
			o.checkInvalidation(sheaf.RunID(b.RetryRun.Run), before, after)
			o.history.reset(b.RetryRun.Run, before, after)
		case *fsm.Command_InvalidateOutput:
			run := b.InvalidateOutput.Outputs.Run
			earlier, later := before.Run(sheaf.RunID(run)), after.Run(sheaf.RunID(run))
			if b.InvalidateOutput.Note && r.Partitions == 0 && earlier.Reduce.Done == later.Reduce.Done {
				break // nothing starts again
			}
			o.restarted(earlier, later)
			o.checkInvalidation(sheaf.RunID(run), before, after)
			o.history.reset(run, before, after)
			o.w.out.Invalidated += r.Partitions
		case *fsm.Command_AdoptOutputs:
			o.adopted(b.AdoptOutputs, before, after)
		case *fsm.Command_DeleteRun:
			delete(o.runs, b.DeleteRun.Run)
			o.history.deleted(before.Run(sheaf.RunID(b.DeleteRun.Run)))
		}
	} else if before.Digest() != after.Digest() && before.TimeMs() == after.TimeMs() {
		o.w.fail("a rejected command changed the state: %v", r.Err)
	}
	for n := range before.Nodes() {
		if after.Node(n.ID) == nil {
			delete(o.sessions, string(n.ID))
		}
	}
	o.checkUsage(c, r, before, after)
	o.w.out.Unblocked += len(r.Freed)
	for run := range after.Runs() {
		if run.Modified == after.Index() {
			o.compare(before, after, run)
		}
	}
	if o.w.hasCopies() {
		o.checkCopies(c, before, after)
	}
	if o.w.hasQuotas() {
		o.checkQuotas(after)
	}
}

func (o *oracle) registered(c *fsm.RegisterNode, r fsm.Reply) {
	var n sheaf.Node
	if err := json.Unmarshal(c.NodeJson, &n); err != nil {
		panic(err)
	}
	id := string(n.ID)
	if r.Session <= o.sessions[id] {
		o.w.fail("session %d of %s after %d", r.Session, id, o.sessions[id])
	}
	o.sessions[id] = r.Session
}

// placed checks that every placement has a higher attempt number, and that two attempts are valid at the same time only as a backup on
// another node.
func (o *oracle) placed(c *fsm.ApplyPlan, r fsm.Reply) {
	for i, p := range c.Placements {
		e := r.Placed[i].Executions
		if e == nil {
			continue
		}
		if p.Session != o.sessions[p.Node] {
			o.w.fail("a placement for session %d of %s was accepted under %d", p.Session, p.Node, o.sessions[p.Node])
		}
		each(e, func(x execution) {
			s := o.shadow(x.run, x.kind, x.partition)
			if x.attempt <= s.fence {
				o.w.fail("%v is placed after attempt %d", x, s.fence)
			}
			if len(s.valid) > 0 && !(p.Backup && len(s.valid) == 1 && s.valid[0].node != p.Node) {
				o.w.fail("%v is placed on %s while %v is valid", x, p.Node, s.valid)
			}
			if s.adopted {
				o.w.fail("%v is placed though its output is reused", x)
			}
			if s.committed != 0 && x.kind == wire.Kind_KIND_PARTITION {
				o.w.fail("%v is placed though attempt %d is committed", x, s.committed)
			}
			s.fence = x.attempt
			s.valid = append(s.valid, placement{x.attempt, p.Node})
			o.ranOn[x], o.generations[x] = p.Node, e.Generation
			o.history.placed(x)
		})
	}
}

// answered checks that each item gets the verdict that the protocol prescribes.
func (o *oracle) answered(x *wire.Results, a *wire.Answers, after *state.Snapshot) {
	run := after.Run(sheaf.RunID(x.Run))
	currentSession := o.sessions[x.Node] == x.Session
	for i, p := range x.Partition {
		v := wire.Verdict(a.Verdict[i])
		s := o.shadow(x.Run, x.Kind, p)
		if s == nil {
			if v == wire.Verdict_VERDICT_COMMITTED {
				o.w.fail("partition %d of %s is committed, but does not exist", p, x.Run)
			}
			continue
		}
		validIndex := s.find(x.Attempt[i], x.RanOn())
		outcome := sheaf.Outcome(x.Outcome[i])
		violation, isHolder := "", s.holder == x.Node || s.second == x.Node
		switch v {
		case wire.Verdict_VERDICT_ALREADY:
			if s.committed != x.Attempt[i] || x.Executor != "" && !isHolder {
				violation = "is not committed there"
			}
		case wire.Verdict_VERDICT_COMMITTED:
			if validIndex < 0 || !currentSession || s.committed != 0 || x.Kind != wire.Kind_KIND_PARTITION &&
				x.Kind != wire.Kind_KIND_REDUCE {
				violation = "may not commit"
				break
			}
			if other, ok := s.commits[s.invalidations]; ok {
				o.w.fail("partition %d of %s is committed twice in one generation, by attempts %d and %d", p, x.Run, other, x.Attempt[i])
			}
			if s.commits == nil {
				s.commits = map[uint16]uint32{}
			}
			s.commits[s.invalidations] = x.Attempt[i]
			o.checkHeld(x, i, after)
			s.committed, s.valid, s.holder, s.second, s.checkpoint = x.Attempt[i], nil, x.Node, "", 0
			o.w.out.Commits++
		case wire.Verdict_VERDICT_RESEND:
			if validIndex < 0 || currentSession {
				violation = "is invalid, or of the current session"
			}
		case wire.Verdict_VERDICT_PUSH:
			if validIndex < 0 || !o.w.isTransient(x.RanOn()) {
				violation = "is invalid, or of a lasting client"
			}
		case wire.Verdict_VERDICT_SUPERSEDED:
			if validIndex >= 0 || s.committed == x.Attempt[i] && (x.Executor == "" || isHolder) {
				violation = "is valid"
			}
		case wire.Verdict_VERDICT_CANCELLED:
			if s.committed == x.Attempt[i] || !run.Stopping() {
				violation = "is not of a stopped run"
			}
			if slices.Contains(a.Saved, uint32(i)) && x.Attempt[i] > s.checkpoint &&
				o.ranOn[execution{x.Run, x.Kind, p, x.Attempt[i]}] == x.RanOn() {
				o.checkHeld(x, i, after)
				s.checkpoint = x.Attempt[i]
			}
			s.valid = nil
		case wire.Verdict_VERDICT_RECORDED:
			if validIndex >= 0 && [32]byte(x.Digest[32*i:]) != [32]byte{} && x.Attempt[i] > s.checkpoint {
				o.checkHeld(x, i, after)
				s.checkpoint = x.Attempt[i]
				o.w.out.Saved++
			}
			violation = o.recorded(s, x, i, validIndex, outcome, currentSession)
		default:
			violation = "must have a verdict"
		}
		if violation != "" {
			o.w.fail("%v on attempt %d at partition %d of %s (%v) by %s, session %d: it %s; valid %v, committed %d",
				v, x.Attempt[i], p, x.Run, x.Kind, x.Node, x.Session, violation, s.valid, s.committed)
		}
	}
}

// recorded checks that a failure counts once, however often it is reported.
func (o *oracle) recorded(s *shadow, x *wire.Results, i, validIndex int, outcome sheaf.Outcome, currentSession bool) string {
	attempt := x.Attempt[i]
	switch {
	case validIndex < 0 && outcome == sheaf.OutcomeFailed && s.failed[attempt]:
	case validIndex < 0 || !currentSession:
		return "is not valid"
	case outcome == sheaf.OutcomeLost:
		s.end(validIndex)
		if !o.w.isTransient(x.RanOn()) {
			s.losses++
		}
	case sheaf.FailureKind(x.Failure[i]) == sheaf.FailPrepare && x.Kind == wire.Kind_KIND_PARTITION:
		s.end(validIndex)
	default:
		s.end(validIndex)
		if s.failed == nil {
			s.failed = map[uint32]bool{}
		}
		s.failed[attempt] = true
		s.failures++
	}
	return ""
}

func (o *oracle) released(c *fsm.Release, r fsm.Reply) {
	lostSet := map[execution]bool{}
	for _, e := range c.Lost {
		each(e, func(x execution) { lostSet[x] = true })
	}
	for _, e := range r.Ended {
		lost := false
		each(e, func(x execution) { lost = lost || lostSet[x] })
		o.ended(e, c.Node, lost)
	}
}

func (o *oracle) ended(e *wire.Executions, node string, lost bool) {
	each(e, func(x execution) {
		s := o.shadow(x.run, x.kind, x.partition)
		validIndex := s.find(x.attempt, node)
		if validIndex < 0 {
			o.w.fail("%v ended on %s, where it was not valid", x, node)
		}
		s.end(validIndex)
		if lost && !o.w.isTransient(node) {
			s.losses++
			o.w.out.Losses++
		}
		o.history.ended(x)
	})
}

func (o *oracle) nodeLost(c *fsm.NodeLost, before *state.Snapshot) {
	n := before.Node(sheaf.NodeID(c.Node))
	if n.Session != c.Session || n.Status == sheaf.NodeDown {
		return
	}
	for run := range before.Runs() {
		r := o.runs[string(run.ID)]
		end := func(k wire.Kind, p int, s *shadow) {
			for i := len(s.valid) - 1; i >= 0; i-- {
				if s.valid[i].node == c.Node {
					o.history.ended(execution{string(run.ID), k, uint32(p), s.valid[i].attempt})
					s.end(i)
					if n.Transient == nil {
						s.losses++
					}
				}
			}
		}
		end(wire.Kind_KIND_SPLIT, 0, &r.split)
		end(wire.Kind_KIND_MERGE, 0, &r.merge)
		end(wire.Kind_KIND_REDUCE, len(r.parts), &r.reduce)
		for p := range r.parts {
			end(wire.Kind_KIND_PARTITION, p, &r.parts[p])
		}
	}
}

// sealed checks that the result contains every committed record once, and nothing else.
func (o *oracle) sealed(k *wire.SealResultRequest, r fsm.Reply, before, after *state.Snapshot) {
	run := after.Run(sheaf.RunID(k.Run))
	if r.Verdict != wire.Verdict_VERDICT_COMMITTED {
		return
	}
	s := o.shadow(k.Run, wire.Kind_KIND_MERGE, 0)
	if s.find(k.MergeAttempt, k.Node) < 0 || o.sessions[k.Node] != k.Session {
		o.w.fail("merge attempt %d of %s sealed, where %v is valid", k.MergeAttempt, k.Run, s.valid)
	}
	if k.Published {
		if old := before.Run(run.ID); !old.Result.Publishing || old.Result.Digest != table.Digest(k.Digest) {
			o.w.fail("the published result of %s differs from the sealed one: %+v", k.Run, old.Result)
		}
		s.committed, s.valid = k.MergeAttempt, nil
		return
	}
	if resultDigest(after, run) != [32]byte(k.Digest) {
		o.w.fail("the merged result of %s differs from the committed outputs", k.Run)
	}
	o.w.out.Merges++
	if run.Result.Publishing { // the attempt continues
		o.w.bucket.sealed[attemptKey(k.Run, k.MergeAttempt)] = hex.EncodeToString(k.Digest)
		return
	}
	s.committed, s.valid = k.MergeAttempt, nil
}
