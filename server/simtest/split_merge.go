package simtest

import (
	"crypto/sha256"
	"fmt"
	"slices"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/server/state/table"
	"github.com/sheaf-run/agent/sheaf"
)

// manifestChunks returns a run's manifest as a split attempt creates it.
func manifestChunks(run string, attempt uint32, partitions int) []*wire.ManifestChunk {
	const each = 7
	var all []*wire.ManifestChunk
	for first := 0; first < partitions; first += each {
		n := min(each, partitions-first)
		all = append(all,
			&wire.ManifestChunk{Run: run, SplitAttempt: attempt, Sequence: uint32(len(all)), First: uint32(first), Count: uint32(n),
				Data: fmt.Appendf(nil, "%s/%d: %d-%d", run, attempt, first, first+n-1)})
	}
	return all
}

// split streams the manifest and seals it. It sends unanswered chunks again, starting after the last contiguous one.
func (c *client) split(x execution) {
	if !c.isRunning(x) {
		return
	}
	w := c.w
	f := w.seededHash("split %s %d", x.run, x.attempt)
	if f%6 == 0 {
		c.end(x, result{execution: x, outcome: sheaf.OutcomeFailed, kind: sheaf.FailDriver, code: -1})
		return
	}
	chunks := manifestChunks(x.run, x.attempt, w.user.partitions(x.run))
	next := 0
	var push func()
	push = func() {
		if !c.isRunning(x) {
			return
		}
		c.later(w.between(200, 600), push) // until it is sealed or killed
		cmd := &fsm.Command{}
		if next < len(chunks) {
			k := *chunkMessage(chunks[next], c)
			cmd.Body = &fsm.Command_PutChunk{PutChunk: &fsm.PutChunk{Chunk: &k}}
		} else {
			cmd.Body = &fsm.Command_SealManifest{SealManifest: &fsm.SealManifest{Seal: manifestSeal(x, chunks, c)}}
		}
		w.call(c, func(l *leader) {
			l.propose(cmd, func(r fsm.Reply) {
				w.respond(c, func() {
					switch {
					case !c.isRunning(x):
					case r.Sealed:
						c.end(x, result{execution: x, outcome: sheaf.OutcomeSucceeded, code: -1})
					case r.Err != nil && r.Verdict == wire.Verdict_VERDICT_UNKNOWN:
						w.fail("the split of %s is rejected: %v", x.run, r.Err)
					case r.Err != nil && r.Verdict != wire.Verdict_VERDICT_RESEND:
						c.running = without(c.running, x)
						c.startQueued()
					case r.Err == nil && int(r.Contiguous) > next:
						next = int(r.Contiguous)
						push()
					}
				})
			})
		})
	}
	push()
}

func chunkMessage(k *wire.ManifestChunk, c *client) *wire.ManifestChunk {
	return &wire.ManifestChunk{Run: k.Run, SplitAttempt: k.SplitAttempt, Sequence: k.Sequence, First: k.First, Count: k.Count, Data: k.Data,
		Node: string(c.id), Session: c.session}
}

func manifestSeal(x execution, chunks []*wire.ManifestChunk, c *client) *wire.ManifestSeal {
	s := &wire.ManifestSeal{Run: x.run, SplitAttempt: x.attempt, Chunks: uint32(len(chunks)), Node: string(c.id), Session: c.session}
	h := sha256.New()
	for _, k := range chunks {
		sum := sha256.Sum256(k.Data)
		_, _ = h.Write(sum[:])
		s.Partitions += k.Count
	}
	s.Root = h.Sum(nil)
	return s
}

// merge reads the committed outputs, checks that they exist, and seals their ledger.
func (c *client) merge(x execution) {
	if !c.isRunning(x) {
		return
	}
	w := c.w
	c.later(w.between(200, 600), func() { c.merge(x) }) // until it is sealed or killed
	w.call(c, func(l *leader) {
		snap := w.snap()
		r := snap.Run(sheaf.RunID(x.run))
		n := snap.Node(c.id)
		if r == nil || n == nil || !snap.Valid(r, x.kind, 0, x.attempt, n.Number) {
			w.respond(c, func() {
				c.running = without(c.running, x)
				c.startQueued()
			})
			return
		}
		if c.publishing[x] {
			return
		}
		if r.Result.Publishing {
			w.respond(c, func() { c.putManifest(x, r.Generation, r.Result.Attempt, r.Result.Digest) })
			return
		}
		if w.hasCopies() && !l.mergeable(r) { // a reused output may have been lost since the placement
			return
		}
		lost := &wire.Executions{Run: x.run, Generation: r.Generation}
		for _, part := range r.Committed(0, 0) {
			for i := part.First; i <= part.Last; i++ {
				producer, holder := w.origin(snap, r, i)
				if holder == nil || !holder.alive || holder.partitioned {
					return // the client is unreachable now
				}
				if !holder.outputs[producer] {
					if m, _ := snap.Origin(r, i); m.Row.Copy != 0 && m.Row.Output != (table.Digest{}) {
						l.copies.missing(holder.id, &wire.Lacking{Outputs: toColumns([]execution{producer})[0]})
						return
					}
					attempt := producer.attempt
					if r.Row(i).State == sheaf.PartitionReused {
						attempt = 0
					}
					state.AppendExecution(lost, i, attempt)
				}
			}
		}
		if e := r.Reduce; e.Done && e.Output != (table.Digest{}) {
			holder := w.client(snap.NodeByNumber(e.Node).ID)
			if !holder.alive || holder.partitioned {
				return
			}
			if reduce := stored(r, r.Partitions.Len(), e.Attempt); !holder.outputs[reduce] {
				if e.Copy != 0 {
					l.copies.missing(holder.id, &wire.Lacking{Outputs: toColumns([]execution{reduce})[0]})
					return
				}
				state.AppendExecution(lost, r.Partitions.Len(), e.Attempt)
			}
		}
		if len(lost.First) > 0 { // a node reports missing outputs
			l.propose(fsm.NewCommand(&fsm.InvalidateOutput{Outputs: lost,
				Reason: "gone"}), nil)
			return
		}
		digest := resultDigest(snap, r)
		if x := snap.Unchanged(r); x != nil { // the oracle compares it with the committed outputs
			digest = x.Result.Digest
			w.out.Unchanged++
		}
		if r.Publishes() {
			w.respond(c, func() { c.publish(x, r, digest) })
			return
		}
		if !c.isRunning(x) {
			return
		}
		c.outputs[manifestOf(x)] = true
		req := &wire.SealResultRequest{Run: x.run, MergeAttempt: x.attempt, Digest: digest[:], Node: string(c.id), Session: c.session}
		w.after(w.between(1, 200), func() {
			w.call(c, func(l *leader) {
				l.seal(req, func(rep fsm.Reply) {
					w.respond(c, func() {
						if rep.Verdict == wire.Verdict_VERDICT_RESEND || !c.isRunning(x) {
							return
						}
						c.end(x, result{execution: x, outcome: sheaf.OutcomeSucceeded, code: -1})
					})
				})
			})
		})
	})
}

// resultDigest returns a digest of all committed records, in order.
func resultDigest(snap *state.Snapshot, r *state.Run) [32]byte {
	h := sha256.New()
	for _, part := range r.Committed(0, 0) {
		for i := part.First; i <= part.Last; i++ {
			m, ok := snap.Origin(r, i)
			_, _ = fmt.Fprintf(h, "%d %v %d %x\n", i, ok, m.Row.Attempt, m.Row.Output)
		}
	}
	if r.Reduce.Done {
		_, _ = fmt.Fprintf(h, "reduce %x\n", r.Reduce.Output)
	}
	return [32]byte(h.Sum(nil))
}

func (c *client) isRunning(x execution) bool {
	return slices.Contains(c.running, x)
}

func (w *world) client(id sheaf.NodeID) *client {
	for _, c := range slices.Concat(w.clients, w.transients) {
		if c.id == id {
			return c
		}
	}
	panic("no client " + id)
}
