package execution

import (
	"crypto/sha256"
	"slices"
	"time"

	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// emptyDigest is the digest of the manifest of an attempt that leaves no files.
var emptyDigest = sha256.Sum256(nil)

// Staged reports that the directories of e exist.
func (c *Core) Staged(e *Execution, now time.Time) {
	c.expectPhase(e, Staging)
	switch {
	case e.Stop == StopKilled, e.Stop == StopEvicted:
		c.cancelUnstarted(e)
	case e.Run.gate != gateOpen: // the driver died meanwhile
		e.Run.ready = append(e.Run.ready, e)
		c.openGate(e.Run)
	default:
		c.start(e, now)
	}
}

// cancelUnstarted ends an execution that was killed before it started.
func (c *Core) cancelUnstarted(e *Execution) {
	e.Result = newResult(e)
	e.Result.fail(sheaf.OutcomeFailed, sheaf.FailNone, "cancelled before it started")
	if e.Stop == StopEvicted {
		e.Result.evict(e)
	}
	c.finish(e)
}

// StageFailed reports why the directories of e could not be created.
func (c *Core) StageFailed(e *Execution, outcome sheaf.Outcome, kind sheaf.FailureKind, msg string) {
	c.expectPhase(e, Staging)
	e.Result = newResult(e)
	e.Result.fail(outcome, kind, msg)
	if e.Stop == StopEvicted {
		e.Result.evict(e)
	}
	c.store(e)
}

// PassedOver reports that e succeeds without a task and without files, because an earlier stage has dropped its sample.
func (c *Core) PassedOver(e *Execution, now time.Time) {
	c.expectPhase(e, Staging)
	e.Result = newResult(e)
	e.Result.Outcome, e.Result.ExitCode, e.Result.StartedMs, e.Result.Digest = sheaf.OutcomeSucceeded, 0, now.UnixMilli(), emptyDigest
	c.store(e)
}

// Started stores the state by which the driver would find e after a restart. A driver's report may name
// anything: IDs that do not run here are ignored.
func (c *Core) Started(id string, state []byte) {
	if e := c.Find(id); e != nil && e.Phase == Running {
		e.State = state
	}
}

// Hold reports that the task of e has exited, and that [Core.Exited] follows later. Until then e can be evicted, but does not time out.
// With freeSlot, the next execution need not wait for that, unless it would use the worker or the workspace of e.
func (c *Core) Hold(e *Execution, freeSlot bool) {
	e.Held = true
	if freeSlot && e.Worker == nil && !e.Run.Workspace && !e.Run.Uploads {
		c.release(e, false)
	}
}

// Exited handles the driver's final report on an execution. It returns the execution, or nil if none of that ID runs here. For a
// failure the caller sets the last stderr lines in its Result before the next Effects.
func (c *Core) Exited(x *driverpb.Exited) *Execution {
	e := c.Find(x.GetExecution())
	if e == nil || e.Phase != Running {
		return nil
	}
	e.Result = newResult(e)
	fillResult(e, x, e.Result)
	if e.Run.Measured.Memory {
		c.exitedWithSharedMemory(e, x)
	}
	if e.Run.IsMeasured() && e.Stop == StopNone {
		c.observeExit(e.Run, time.Duration(x.GetDurationMs())*time.Millisecond)
	}
	e.Run.brief = x.GetDurationMs() < briefTask.Milliseconds()
	c.finish(e)
	return e
}

// Lost reports that the outcome of e can no longer be known.
func (c *Core) Lost(e *Execution, reason string, now time.Time) {
	if e.Phase != Running {
		return
	}
	e.Result = newResult(e)
	e.Result.StartedMs, e.Result.DurationMs = e.Started.UnixMilli(), elapsedMs(e.Started, now)
	e.Result.fail(sheaf.OutcomeLost, sheaf.FailDriver, reason)
	c.finish(e)
}

func (c *Core) finish(e *Execution) {
	if e.Result.KeepsOutput() {
		e.Result.Digest = emptyDigest
	}
	if !e.Run.Stages && !e.Run.SyncsOut {
		c.store(e)
		return
	}
	e.transition(Collecting)
	// Tasks that write faster than their outputs are hashed must not pile them up.
	if r := e.Run; !r.Workspace && !r.Uploads && r.collecting < r.widest {
		c.release(e, false)
	}
	e.Run.collecting++
	c.fx.Collect = append(c.fx.Collect, e)
}

// Collected delivers the digest of e's output manifest. If its outputs are not kept, it is that of its checkpoint, or zero.
func (c *Core) Collected(e *Execution, digest [32]byte) {
	c.expectPhase(e, Collecting)
	e.Result.Digest = digest
	c.store(e)
}

// CollectFailed reports why the outputs of e cannot be kept.
func (c *Core) CollectFailed(e *Execution, kind sheaf.FailureKind, msg string) {
	c.expectPhase(e, Collecting)
	e.Result.fail(sheaf.OutcomeFailed, kind, msg)
	c.store(e)
}

// Repeat discards the outcome of e in place of its collection. Its partition runs again, which costs no attempt.
func (c *Core) Repeat(e *Execution) {
	c.expectPhase(e, Collecting)
	e.Result.evict(e)
	c.store(e)
}

// store has the record of e written to disk.
func (c *Core) store(e *Execution) {
	if e.Phase == Collecting {
		e.Run.collecting--
	}
	e.transition(Storing)
	c.storing++
	// The servers want the checkpoint of a killed execution, and its time if its run was stopped.
	hasCheckpoint := e.Result.Digest != [32]byte{}
	timeCounts := e.Run.finished && !e.Run.deleted && e.Result.DurationMs > 0
	wanted := e.Result.Stopped() && (hasCheckpoint || timeCounts)
	e.Result.Unwanted = e.Stop == StopKilled && !wanted
	e.Shard = nil
	c.release(e, false)
	c.fx.Store = append(c.fx.Store, e)
}

// Stored reports that the record of e is durable. Its result is sent soon, and again until it is acked,
// unless it is unwanted.
func (c *Core) Stored(e *Execution) {
	e.transition(Durable)
	c.storing--
	c.release(e, true)
	delete(c.live, e)
	r, res := e.Run, e.Result
	r.remove(e)
	if res.Unwanted {
		c.fx.Drop = append(c.fx.Drop, res)
		c.forget(r)
		return
	}
	r.rate.count++
	c.rate.count++
	r.unacked[key(e.Partition, e.Attempt)] = res
	if !c.awaitingWelcome {
		c.sendSoon(r, res)
	}
}

// Acked handles the servers' verdicts.
func (c *Core) Acked(a *wire.Answers) {
	r := c.runs[RunKey(sheaf.RunID(a.GetRun()), a.GetKind())]
	if r == nil || len(a.Partition) != len(a.Attempt) || len(a.Partition) != len(a.Verdict) {
		return
	}
	for i, partition := range a.Partition {
		verdict := wire.Verdict(a.Verdict[i])
		if isBuiltin(a.Kind) {
			c.builtinAcked(r, builtinKey{a.Kind, a.Attempt[i]}, verdict)
			continue
		}
		k := key(partition, a.Attempt[i])
		res := r.unacked[k]
		if res == nil {
			continue
		}
		if slices.Contains(a.Saved, uint32(i)) {
			verdict = wire.Verdict_VERDICT_ALREADY // its checkpoint stays
		}
		switch verdict {
		case wire.Verdict_VERDICT_COMMITTED, wire.Verdict_VERDICT_ALREADY:
			delete(r.unacked, k)
			c.fx.Keep = append(c.fx.Keep, res)
		case wire.Verdict_VERDICT_RECORDED:
			delete(r.unacked, k)
			// A failure has files if it was ignored or has left a checkpoint.
			failedWithFiles := res.Outcome != sheaf.OutcomeSucceeded && res.Digest != [32]byte{}
			if res.Orphan || failedWithFiles {
				c.fx.Drop = append(c.fx.Drop, res)
			} else {
				c.fx.Keep = append(c.fx.Keep, res)
			}
		case wire.Verdict_VERDICT_SUPERSEDED, wire.Verdict_VERDICT_CANCELLED:
			delete(r.unacked, k)
			c.fx.Drop = append(c.fx.Drop, res)
		case wire.Verdict_VERDICT_RESEND:
			c.fx.Send = append(c.fx.Send, res)
		}
	}
	c.forget(r)
}

// stop stops e for the given reason, unless it is already stopping for another one.
func (c *Core) stop(e *Execution, reason Stop, now time.Time) {
	first := e.Stop == StopNone
	becomesKilled := reason == StopKilled && e.Stop != StopKilled
	if !first && !becomesKilled {
		return
	}
	e.Stop = reason
	if e.Phase == Storing && !e.Result.Stopped() {
		e.Result.Unwanted = true
	}
	if e.Phase == Staging {
		if i := slices.Index(e.Run.ready, e); i >= 0 {
			e.Run.ready = slices.Delete(e.Run.ready, i, i+1)
			c.cancelUnstarted(e)
		} else {
			c.fx.Unstage = append(c.fx.Unstage, e)
		}
	}
	if e.Phase == Running && first {
		e.StopSent = now
		c.fx.Stop = append(c.fx.Stop, e)
	}
}

// StdoutFailed reports why the stdout of e cannot be stored. The execution fails, so that nobody mistakes a partial result for a
// complete one.
func (c *Core) StdoutFailed(e *Execution, reason string, now time.Time) {
	if e.Phase == Running && e.Stop == StopNone {
		e.stdoutErr = reason
		c.stop(e, StopStdout, now)
	}
}

// OverDisk reports that e has written more than its disk limit.
func (c *Core) OverDisk(e *Execution, now time.Time) {
	if e.taskRuns() {
		c.stop(e, StopDisk, now)
	}
}
