package execution

import (
	"time"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// Splits and merges are builtins, which the client runs itself: no driver, no record, no reservation, and few of them. A
// successful one is sealed by a call of its own and forgotten here. A failed one is a result that stays in memory until it is
// acked.

func isBuiltin(k wire.Kind) bool { return k == wire.Kind_KIND_SPLIT || k == wire.Kind_KIND_MERGE }

func (c *Core) startBuiltins(now time.Time) {
	if c.awaitingWelcome || now.After(c.lease) {
		return
	}
	for _, r := range c.runs {
		for _, e := range r.builtins {
			if c.builtins >= maxBuiltins {
				return
			}
			if !e.busy && e.Result == nil {
				e.busy = true
				e.Started = now
				c.builtins++
				c.fx.StartBuiltin = append(c.fx.StartBuiltin, e)
			}
		}
	}
}

// BuiltinSealed reports that a split or merge is sealed in the servers' log, or that the servers no longer
// consider it valid.
func (c *Core) BuiltinSealed(e *Execution) {
	c.builtins--
	e.busy = false
	k := builtinKey{e.Kind, e.Attempt}
	if e.Run.builtins[k] == e {
		delete(e.Run.builtins, k)
	}
	c.forget(e.Run)
}

// BuiltinFailed reports why a split or merge failed.
func (c *Core) BuiltinFailed(e *Execution, outcome sheaf.Outcome, kind sheaf.FailureKind, msg string, now time.Time) {
	if e.Run.builtins[builtinKey{e.Kind, e.Attempt}] != e {
		c.BuiltinSealed(e)
		return
	}
	c.builtins--
	e.busy = false
	e.Result = newResult(e)
	e.Result.StartedMs, e.Result.DurationMs = e.Started.UnixMilli(), elapsedMs(e.Started, now)
	e.Result.fail(outcome, kind, msg)
	if !c.awaitingWelcome {
		c.fx.Send = append(c.fx.Send, e.Result)
	}
}

func (c *Core) builtinAcked(r *Run, k builtinKey, verdict wire.Verdict) {
	e := r.builtins[k]
	if e == nil || e.Result == nil || verdict == wire.Verdict_VERDICT_UNKNOWN {
		return
	}
	if verdict == wire.Verdict_VERDICT_RESEND {
		c.fx.Send = append(c.fx.Send, e.Result)
		return
	}
	delete(r.builtins, k)
}

// cancelBuiltin drops a split or merge, and cancels it if it is running.
func (c *Core) cancelBuiltin(r *Run, k builtinKey, e *Execution) {
	delete(r.builtins, k)
	if e.busy {
		c.fx.CancelBuiltin = append(c.fx.CancelBuiltin, e)
	}
}
