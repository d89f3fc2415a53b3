package simtest

import (
	"crypto/sha256"
	"fmt"
	"hash/fnv"
	"slices"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// startQueued starts queued executions while slots are free. An attempt waits while another attempt at the same partition is running on
// this node.
func (c *client) startQueued() {
	if !c.welcomed {
		return
	}
	for i := 0; i < len(c.queue) && len(c.running) < slots; {
		x := c.queue[i]
		if c.busy(x) {
			i++
			continue
		}
		c.queue = without(c.queue, x)
		c.running = append(c.running, x)
		c.run(x)
	}
}

// busy reports whether another attempt at the same partition is running.
func (c *client) busy(x execution) bool {
	for _, y := range c.running {
		if y.run == x.run && y.kind == x.kind && y.partition == x.partition {
			return true
		}
	}
	return false
}

// run simulates the duration of an execution.
func (c *client) run(x execution) {
	switch x.kind {
	case wire.Kind_KIND_SPLIT:
		c.later(c.w.between(5, 100), func() { c.split(x) })
	case wire.Kind_KIND_MERGE:
		c.later(c.w.between(5, 100), func() { c.merge(x) })
	default:
		d := c.w.between(1, 60)
		if c.w.chance(10) {
			d = c.w.between(300, 3000)
		}
		c.later(d, func() { c.end(x, c.outcome(x)) })
	}
}

// seededHash returns a number that depends only on the seed and a name.
func (w *world) seededHash(format string, args ...any) uint64 {
	h := fnv.New64a()
	_, _ = fmt.Fprintf(h, "%d ", w.out.Seed)
	_, _ = fmt.Fprintf(h, format, args...)
	return h.Sum64() >> 8
}

// nonce returns the content of an attempt's output on a node.
func nonce(x execution, node sheaf.NodeID) [32]byte {
	return sha256.Sum256(fmt.Appendf(nil, "%s.%d.%d@%s", x.run, x.partition, x.attempt, node))
}

// outcome returns the outcome of an attempt, which is always the same.
func (c *client) outcome(x execution) result {
	w := c.w
	r := result{execution: x, outcome: sheaf.OutcomeSucceeded, digest: nonce(x, c.id)}
	poison := w.seededHash("poison %s %d", x.run, x.partition)%23 == 0
	roll := w.seededHash("try %s %d %d", x.run, x.partition, x.attempt)
	switch {
	case poison || roll%9 == 0:
		r.outcome, r.kind, r.code = sheaf.OutcomeFailed, sheaf.FailExit, int32(1+roll>>8%4)
	case c.exceedsMemory(x):
		r.outcome, r.kind, r.code = sheaf.OutcomeFailed, sheaf.FailMemory, 137
	case roll%41 == 0:
		r.outcome = sheaf.OutcomeLost
	case roll%53 == 0 && !w.faultsStopped:
		r.outcome, r.kind, r.code = sheaf.OutcomeFailed, sheaf.FailPrepare, -1
	}
	if r.outcome != sheaf.OutcomeSucceeded {
		r.digest = [32]byte{}
	}
	if r.outcome == sheaf.OutcomeFailed && r.kind != sheaf.FailPrepare {
		return c.withCheckpoint(r)
	}
	return r
}

// end stores a result. It is sent together with others.
func (c *client) end(x execution, r result) {
	before := len(c.running)
	c.running = without(c.running, x)
	if len(c.running) == before {
		return // it was killed meanwhile
	}
	if r.digest != [32]byte{} {
		c.outputs[x] = true
	}
	c.results = append(c.results, r)
	c.later(c.w.between(0, 8), c.flush)
	c.startQueued()
}

// flush sends new results, and repeats unanswered ones.
func (c *client) flush() {
	s := c.stream
	if s == nil {
		return
	}
	batches := map[string]*wire.Results{}
	var order []*wire.Results
	for i := range c.results {
		r := &c.results[i]
		if r.sentMs > 0 && c.w.now-r.sentMs < resendMs {
			continue
		}
		if r.sentMs > 0 {
			c.w.out.Duplicates++
		}
		r.sentMs = c.w.now
		if c.push(*r) {
			continue
		}
		executor := ""
		if r.executor != nil {
			executor = string(r.executor.id)
		}
		key := fmt.Sprint(r.run, r.execution.kind, executor)
		if batches[key] == nil {
			batches[key] = &wire.Results{Run: r.run, Kind: r.execution.kind, Node: string(c.id), Session: c.session, Executor: executor}
			order = append(order, batches[key])
		}
		appendResult(batches[key], *r, c.w.now)
	}
	for _, x := range order {
		c.w.oracle.history.sent(x)
		s.up(func(l *leader) { l.commit(x, s) })
		if c.w.chance(10) { // repeat the message late, when everything may have changed
			c.w.out.Duplicates++
			c.w.after(c.w.between(1, 4000), func() {
				if l := c.w.leader; l != nil {
					l.commit(x, nil)
				}
			})
		}
	}
}

func appendResult(x *wire.Results, r result, now int64) {
	if r.outcome == sheaf.OutcomeFailed {
		x.Text = append(x.Text, &wire.Text{Item: uint32(len(x.Partition)), Message: fmt.Sprintf("exit code %d", r.code),
			Stderr: fmt.Sprintf("partition %d\ncannot go on\n", r.partition)})
	}
	x.Partition = append(x.Partition, r.partition)
	x.Attempt = append(x.Attempt, r.attempt)
	x.Outcome = append(x.Outcome, byte(r.outcome))
	x.Failure = append(x.Failure, byte(r.kind))
	x.ExitCode = append(x.ExitCode, r.code)
	x.StartedMs = append(x.StartedMs, now)
	duration, cpu, peak := record(r.partition, r.attempt, r.outcome)
	x.DurationMs, x.CpuMs, x.PeakMemoryKib = append(x.DurationMs, duration), append(x.CpuMs, cpu), append(x.PeakMemoryKib, peak)
	x.Digest = append(x.Digest, r.digest[:]...)
}

// answered handles the verdicts on results.
func (c *client) answered(a *wire.Answers) {
	for i, v := range a.Verdict {
		x := execution{a.Run, a.Kind, a.Partition[i], a.Attempt[i]}
		saved := slices.Contains(a.Saved, uint32(i))
		if a.Executor != "" && wire.Verdict(v) != wire.Verdict_VERDICT_RESEND {
			c.heldAnswered(x, wire.Verdict(v), saved)
			continue
		}
		if !slices.ContainsFunc(c.results, func(r result) bool { return r.execution == x && (r.executor != nil) == (a.Executor != "") }) &&
			c.w.hasPools() {
			continue // a repeated answer; the attempt may have been pushed here since
		}
		switch wire.Verdict(v) {
		case wire.Verdict_VERDICT_COMMITTED, wire.Verdict_VERDICT_ALREADY, wire.Verdict_VERDICT_RECORDED:
			c.forget(x)
		case wire.Verdict_VERDICT_SUPERSEDED, wire.Verdict_VERDICT_CANCELLED:
			c.forget(x)
			if !saved {
				delete(c.outputs, x)
			}
		case wire.Verdict_VERDICT_RESEND, wire.Verdict_VERDICT_PUSH:
			for k := range c.results {
				if c.results[k].execution == x {
					c.results[k].sentMs = 0
				}
			}
			c.later(c.w.between(1, 50), c.flush)
		default:
			c.w.fail("%s got no verdict on %v", c.id, x)
		}
	}
}

func (c *client) forget(x execution) {
	for i := range c.results {
		if c.results[i].execution == x {
			c.results = append(c.results[:i], c.results[i+1:]...)
			return
		}
	}
}
