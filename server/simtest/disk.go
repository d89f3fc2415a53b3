package simtest

import (
	"cmp"
	"maps"
	"math"
	"slices"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/server/state/table"
)

// faultNoSync is a planted fault: a client replies that it has copies before it has synced them.
const faultNoSync = "nosync"

// stored returns the name on a disk of an attempt at a partition, the reduce or the [state.MergedManifest] of a run.
func stored(r *state.Run, partition int, attempt uint32) execution {
	if partition == state.MergedManifest {
		return manifestOf(execution{run: string(r.ID), attempt: attempt})
	}
	if r.IsReduce(partition) {
		return execution{string(r.ID), wire.Kind_KIND_REDUCE, uint32(partition), attempt}
	}
	return execution{string(r.ID), wire.Kind_KIND_PARTITION, uint32(partition), attempt}
}

// manifestOf returns the name on a disk of the manifest that a merge writes.
func manifestOf(merge execution) execution {
	return execution{merge.run, wire.Kind_KIND_MERGE, math.MaxUint32, merge.attempt}
}

// has reports whether the files of an attempt are durable here. One without a digest has none.
func (c *client) has(x execution, digest table.Digest) bool {
	return digest == table.Digest{} || c.outputs[x] && !c.unsynced[x]
}

// findMissing returns those of some outputs that are not here, or nil.
func (c *client) findMissing(r *state.Run, e *wire.Expected) *wire.Lacking {
	m, digests := &wire.Lacking{Outputs: &wire.Executions{Run: e.Outputs.Run}}, e.Digests
	for p, attempt := range e.Outputs.All() {
		if !c.has(stored(r, p, attempt), table.Digest(digests)) {
			m.Outputs.Add(p, attempt)
		}
		digests = digests[len(table.Digest{}):]
	}
	if e.MergeAttempt > 0 && !c.outputs[stored(r, state.MergedManifest, e.MergeAttempt)] {
		m.MergeAttempt = e.MergeAttempt
	}
	if len(m.Outputs.First) == 0 && m.MergeAttempt == 0 {
		return nil
	}
	return m
}

// fetch copies a batch from another client, or a part of it, syncs it, and replies.
func (c *client) fetch(r *state.Run, f *wire.Fetch, from *client) {
	w, reply := c.w, &wire.Fetched{Id: f.Id, Kept: &wire.Executions{Run: f.Outputs.Run}}
	send := func() {
		if s := c.stream; s != nil {
			s.up(func(l *leader) { l.copies.fetched(c.id, from.id, reply) })
		}
	}
	orderedMs := w.now
	var write func()
	write = func() {
		switch {
		case c.isFull:
			reply.Refusal, reply.Error, reply.IsTooLarge = "is full", "it is full", w.chance(4)
		case !from.alive || from.partitioned || c.partitioned:
			reply.Error = "no connection"
		case slices.ContainsFunc(c.results, func(x result) bool { return x.executor != nil && names(f.Outputs, x.execution) }):
			c.later(100, write) // a push locks its attempts until their verdict
			return
		}
		if reply.Error != "" {
			send()
			return
		}
		written := c.receive(r, f, from, reply)
		if len(written) > 0 {
			w.copiedMs = max(w.copiedMs, orderedMs)
		}
		if fsm.PlantedFault == faultNoSync {
			send()
		}
		c.later(w.between(1, 60), func() {
			for _, x := range written {
				delete(c.unsynced, x)
				delete(c.lostOutputs, x)
			}
			send()
			if w.chance(10) {
				w.out.Duplicates++
				c.later(w.between(1, 4000), send)
			}
		})
	}
	delay := w.latency()
	if !w.faultsStopped && w.chance(400) { // it stalls
		delay, c.stream.leader.copies.troubled[c.id] = w.between(25_000, 35_000), true
	}
	c.later(delay, write)
}

func names(e *wire.Executions, x execution) (found bool) {
	for p, attempt := range e.All() {
		found = found || e.Run == x.run && uint32(p) == x.partition && attempt == x.attempt
	}
	return found
}

// receive writes what a source has of a batch, lists that in the reply, and returns what has to be synced.
func (c *client) receive(r *state.Run, f *wire.Fetch, from *client, reply *wire.Fetched) (written []execution) {
	take := func(x execution, digest []byte) bool {
		switch {
		case c.has(x, table.Digest(digest)):
		case !from.outputs[x] && !c.outputs[x]:
			return false
		default:
			c.outputs[x], c.unsynced[x], c.isCopy[x], written = true, true, true, append(written, x)
			c.w.out.Copied++
		}
		return true
	}
	if f.MergeAttempt > 0 {
		reply.Result = take(stored(r, state.MergedManifest, f.MergeAttempt), f.MergedDigest)
		reply.UnreadableResult = !reply.Result
	}
	digests := f.Digest
	for p, attempt := range f.Outputs.All() {
		if take(stored(r, p, attempt), digests) {
			reply.Kept.Add(p, attempt)
		} else {
			reply.Unreadable = cmp.Or(reply.Unreadable, &wire.Executions{Run: f.Outputs.Run})
			reply.Unreadable.Add(p, attempt)
		}
		if digests = digests[len(table.Digest{}):]; c.w.chance(20) { // the source cuts the batch
			break
		}
	}
	return written
}

// shed deletes what the leader names. It spares a whole run of which it has work, or pushes of a later generation.
func (c *client) shed(r *state.Run, m *wire.Shed) {
	isOfRun := func(x execution) bool { return x.run == m.Outputs.Run }
	isOwn := func(x result) bool { return x.executor == nil && isOfRun(x.execution) }
	if m.Whole && (c.pushed[m.Outputs.Run] > m.Outputs.Generation || slices.ContainsFunc(slices.Concat(c.queue, c.running), isOfRun) ||
		slices.ContainsFunc(c.results, isOwn)) {
		return
	}
	maps.DeleteFunc(c.outputs, func(x execution, _ bool) bool {
		return m.Whole && isOfRun(x) || names(m.Outputs, x) || x == stored(r, state.MergedManifest, m.MergeAttempt)
	})
	c.w.out.Shed++
	if now := c.w.snap().Run(r.ID); now != nil {
		c.w.oracle.checkHolders(c.w.snap(), now, "after an eviction, ")
	}
}

// destroyDisk crashes a client, which comes back after some ms with an empty disk.
func (c *client) destroyDisk(downMs int64) {
	c.w.crashClientFor(c, downMs)
	for x := range c.outputs {
		c.lostOutputs[x] = true
	}
	clear(c.outputs)
	c.results, c.destroyedMs = nil, c.w.now
}

// crowd fills the disk of a client for a while, again and again until the faults end.
func (w *world) crowd() {
	if w.faultsStopped {
		return
	}
	w.after(w.between(1000, 5000), w.crowd)
	c := w.randomClient()
	c.isFull = true
	c.reportSpace()
	w.after(w.between(500, 4000), func() {
		c.isFull = false
		c.reportSpace()
	})
}

// reportSpace tells the leader what fills the disk. A real client lets its last report expire; an empty one saves those minutes.
func (c *client) reportSpace() {
	if c.stream == nil || !c.w.hasCopies() {
		return
	}
	report := &wire.Crowded{}
	if c.isFull {
		report.Bytes = uint64(c.w.between(1, 8))
		for _, r := range c.w.user.runs {
			report.Runs = append(report.Runs, &wire.Kept{Run: r.id, Bytes: 1})
		}
	}
	c.stream.up(func(l *leader) {
		if k := l.copies; report.Bytes > 0 || k.troubled[c.id] {
			k.troubled[c.id] = true
			k.core.DiskPressure(c.id, report, l.nowMs())
			k.wake(5)
		}
	})
}
