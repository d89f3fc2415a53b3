package dispatch

import (
	"cmp"
	"maps"
	"slices"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// Reconciliation is the result of a Hello.
type Reconciliation struct {
	Stream uint64             // identifies the new stream, for Closed
	Kill   []*wire.Executions // for Welcome: listed by the client, but no longer valid
	Start  []*wire.Executions // for Welcome: queued at the client and valid
	Report []*wire.Executions // for Welcome: finished in a region and still valid; nil for clients
	Lost   []*wire.Executions // committed outputs that a region no longer has; nil for clients
	// Release lists commands to apply in order. The last one opens the session for placements. It is empty if there is
	// nothing to release and the session is open.
	Release []*fsm.Release
}

// Hello begins a stream. It compares the executions that the client lists with snap, which must contain everything committed before the
// Hello arrived. It replaces the node's previous stream: the caller must not handle anymore of its messages. A Conflict error means that
// the client must register again.
//
// Some executions are valid on the node according to the log, but not listed by the client. Those still queued here
// were never sent and stay queued. Those sent to an earlier start of the client count as lost. Those sent to the same
// start never reached it and are freed.
func (c *Core) Hello(h *wire.Hello, snap *state.Snapshot) (Reconciliation, error) {
	n := snap.Node(sheaf.NodeID(h.Node))
	if n == nil || n.Session != h.Session || n.BootID != h.BootId || n.Status != sheaf.NodeReady {
		current := uint64(0)
		if n != nil {
			current = n.Session
		}
		return Reconciliation{}, staleSessionError(h, current)
	}
	b := c.nodeState(n.ID)
	c.streams++
	b.open, b.session, b.stream = true, h.Session, c.streams
	b.sent = map[string]*sentRun{}
	clear(b.retractions)
	clear(b.postponed)

	if n.Remote != "" {
		h = withoutForeign(h, snap)
	}
	listed := map[string]map[item]struct{}{}
	for _, list := range [][]*wire.Executions{h.Queued, h.Executing, h.Finished} {
		for _, e := range list {
			if listed[e.Run] == nil {
				listed[e.Run] = map[item]struct{}{}
			}
			r := snap.Run(sheaf.RunID(e.Run))
			each(e, func(x item) {
				if x.kind == wire.Kind_KIND_PARTITION && r != nil && r.IsReduce(int(x.partition)) {
					x.kind = wire.Kind_KIND_REDUCE // a result found on the disk
				}
				listed[e.Run][x] = struct{}{}
			})
		}
	}
	rec := Reconciliation{Stream: b.stream}
	for _, e := range h.Queued {
		b.classify(e, n, snap, &rec.Start, &rec.Kill)
	}
	for _, e := range h.Executing {
		b.classify(e, n, snap, nil, &rec.Kill)
	}
	if n.Remote != "" {
		for _, e := range h.Finished {
			b.classify(withoutCommitted(e, snap), n, snap, &rec.Report, &rec.Kill)
		}
		rec.Lost = lostOutputs(n, listed, snap)
	}
	waiting := b.dequeue(listed)

	var missing []*wire.Executions
	for r := range snap.LiveRuns() {
		for _, e := range snap.ValidOn(r, n.Number) {
			if n.Remote != "" && e.Kind != wire.Kind_KIND_PARTITION {
				continue // the leader requests the region's list of files until it has it
			}
			m := emptyLike(e)
			each(e, func(x item) {
				if _, ok := listed[e.Run][x]; ok {
					return
				}
				if _, ok := waiting[e.Run][x]; ok {
					return
				}
				state.AppendExecution(m, int(x.partition), x.attempt)
			})
			if len(m.First) > 0 {
				missing = append(missing, m)
			}
		}
	}
	free, lost := missing, missing
	if n.NewBoot {
		free = nil
	} else {
		lost = nil
	}
	if len(missing) > 0 || !n.Joined {
		rec.Release = buildReleases(n.ID, h.Session, free, lost, true)
	}
	return rec, nil
}

// classify divides the executions that the client lists into valid and invalid ones, and counts the valid ones as delivered.
func (b *nodeState) classify(e *wire.Executions, n *state.Node, snap *state.Snapshot, valid, invalid *[]*wire.Executions) {
	r := snap.Run(sheaf.RunID(e.Run))
	validItems, invalidItems := emptyLike(e), emptyLike(e)
	each(e, func(x item) {
		if r != nil && snap.Valid(r, x.kind, int(x.partition), x.attempt, n.Number) {
			b.addSent(e.Run, x)
			state.AppendExecution(validItems, int(x.partition), x.attempt)
		} else {
			state.AppendExecution(invalidItems, int(x.partition), x.attempt)
		}
	})
	if valid != nil && len(validItems.First) > 0 {
		*valid = append(*valid, validItems)
	}
	if len(invalidItems.First) > 0 {
		*invalid = append(*invalid, invalidItems)
	}
}

// dequeue removes the executions that the client lists from the queue, and returns the others.
func (b *nodeState) dequeue(listed map[string]map[item]struct{}) map[string]map[item]struct{} {
	left := map[string]map[item]struct{}{}
	queue := b.queue
	b.queue, b.queued = nil, 0
	for _, e := range queue {
		keep := emptyLike(e)
		each(e, func(x item) {
			if _, ok := listed[e.Run][x]; ok {
				return
			}
			if left[e.Run] == nil {
				left[e.Run] = map[item]struct{}{}
			}
			left[e.Run][x] = struct{}{}
			state.AppendExecution(keep, int(x.partition), x.attempt)
		})
		if len(keep.First) > 0 {
			b.queue = append(b.queue, keep)
			b.queued += count(keep)
		}
	}
	return left
}

// BackupsPlaced records that partitions of a run have, or had, two valid attempts. The next Kills checks all of the run.
func (c *Core) BackupsPlaced(run sheaf.RunID) {
	for _, b := range c.nodes {
		if s := b.sent[string(run)]; s != nil {
			s.backups = true
		}
	}
}

// Kills returns the executions delivered to the node that are no longer valid in snap, such as those of cancelled runs
// and the losers of backups. It returns each execution once.
func (c *Core) Kills(node sheaf.NodeID, snap *state.Snapshot) []*wire.Executions {
	b := c.nodes[node]
	n := snap.Node(node)
	if b == nil || !b.open || n == nil {
		return nil
	}
	var kills []*wire.Executions
	for _, run := range slices.Sorted(maps.Keys(b.sent)) {
		r := snap.Run(sheaf.RunID(run))
		s := b.sent[run]
		checkAll := r == nil || r.Stopping() || r.Status.Terminal() || r.Generation != s.generation || s.backups || r.Backups > 0
		if r != nil {
			s.generation, s.backups = r.Generation, r.Backups > 0
		}
		var dead []item
		for x := range s.items {
			if !checkAll && x.kind == wire.Kind_KIND_PARTITION {
				continue
			}
			if r == nil || !snap.Valid(r, x.kind, int(x.partition), x.attempt, n.Number) && !isRecorded(r, x) {
				dead = append(dead, x)
			}
		}
		kills = append(kills, b.removeItems(run, dead)...)
	}
	return kills
}

// isRecorded reports whether the log has the result of an attempt. Its answer is in flight. A region that received a kill for the attempt
// would delete its output.
func isRecorded(r *state.Run, x item) bool {
	if x.kind != wire.Kind_KIND_PARTITION || r.Partitions == nil || int(x.partition) >= r.Partitions.Len() {
		return false
	}
	row := r.Partitions.Row(int(x.partition))
	return row.Attempt == x.attempt && (row.State == sheaf.PartitionSucceeded || row.State == sheaf.PartitionFailed)
}

// Ended removes executions that a command ended (Reply.Ended), and returns the ones for the client to kill. Executions that the client
// itself dropped need no kill.
func (c *Core) Ended(node sheaf.NodeID, ended []*wire.Executions) []*wire.Executions {
	b := c.nodes[node]
	if b == nil {
		return nil
	}
	endedItems := map[string]map[item]struct{}{}
	var kills []*wire.Executions
	for _, e := range ended {
		endedItems[e.Run] = map[item]struct{}{}
		var delivered []item
		each(e, func(x item) {
			endedItems[e.Run][x] = struct{}{}
			if s := b.sent[e.Run]; s != nil {
				if _, ok := s.items[x]; ok {
					delivered = append(delivered, x)
				}
			}
		})
		kills = append(kills, b.removeItems(e.Run, delivered)...)
	}
	b.dequeue(endedItems)
	if !b.open {
		return nil
	}
	return kills
}

// removeItems removes items of a run and returns them, as one message for each kind.
func (b *nodeState) removeItems(run string, items []item) []*wire.Executions {
	slices.SortFunc(items, func(x, y item) int {
		return cmp.Or(cmp.Compare(x.kind, y.kind), cmp.Compare(x.partition, y.partition), cmp.Compare(x.attempt, y.attempt))
	})
	var out []*wire.Executions
	for i, x := range items {
		if i == 0 || items[i-1].kind != x.kind {
			out = append(out, &wire.Executions{Run: run, Kind: x.kind})
		}
		state.AppendExecution(out[len(out)-1], int(x.partition), x.attempt)
		b.removeSent(run, x)
	}
	return out
}

// IsForeign reports whether the run that a region stores as h.Kept[i] differs from the home's current run with that ID.
func IsForeign(h *wire.Hello, i int, snap *state.Snapshot) bool {
	r := snap.Run(sheaf.RunID(h.Kept[i]))
	if r == nil {
		return false
	}
	region, _ := sheaf.RegionOfNode(sheaf.NodeID(h.Node))
	root := r.SharedRoot(region)
	return i >= len(h.Created) || h.Created[i] != r.Created ||
		i < len(h.Manifest) && len(h.Manifest[i]) > 0 && string(h.Manifest[i]) != string(root[:])
}

// withoutForeign returns the Hello of a region without the executions of foreign runs.
func withoutForeign(h *wire.Hello, snap *state.Snapshot) *wire.Hello {
	foreign := map[string]bool{}
	for i, run := range h.Kept {
		foreign[run] = foreign[run] || IsForeign(h, i, snap)
	}
	known := func(list []*wire.Executions) []*wire.Executions {
		return slices.DeleteFunc(slices.Clone(list), func(e *wire.Executions) bool { return foreign[e.Run] })
	}
	return &wire.Hello{Node: h.Node, Session: h.Session, BootId: h.BootId, Queued: known(h.Queued), Executing: known(h.Executing),
		Finished: known(h.Finished)}
}

// lostOutputs returns the outputs that a region has committed and does not list. The region may continue from an older
// state.
func lostOutputs(n *state.Node, listed map[string]map[item]struct{}, snap *state.Snapshot) []*wire.Executions {
	var lost []*wire.Executions
	for r := range snap.Runs() {
		if r.Spread == nil || r.Partitions == nil || r.Partitions.OnNode(n.Number).Committed == 0 {
			continue
		}
		e := &wire.Executions{Run: string(r.ID), Generation: r.Generation}
		for i, row := range r.Partitions.RowsOn(sheaf.PartitionSucceeded, n.Number) {
			if _, ok := listed[e.Run][item{wire.Kind_KIND_PARTITION, uint32(i), row.Attempt}]; !ok {
				state.AppendExecution(e, i, row.Attempt)
			}
		}
		if len(e.First) > 0 {
			lost = append(lost, e)
		}
	}
	return lost
}

// withoutCommitted returns the executions in e whose outputs are not committed.
func withoutCommitted(e *wire.Executions, snap *state.Snapshot) *wire.Executions {
	r := snap.Run(sheaf.RunID(e.Run))
	if r == nil || r.Partitions == nil || e.Kind != wire.Kind_KIND_PARTITION {
		return e
	}
	rest := emptyLike(e)
	each(e, func(x item) {
		if int(x.partition) < r.Partitions.Len() {
			if row := r.Partitions.Row(int(x.partition)); row.State == sheaf.PartitionSucceeded && row.Attempt == x.attempt {
				return
			}
		}
		state.AppendExecution(rest, int(x.partition), x.attempt)
	})
	return rest
}
