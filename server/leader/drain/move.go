package drain

import (
	"context"
	"fmt"
	"time"

	"github.com/sheaf-run/agent/internal/network/delivery"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/control"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/scheduler"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/server/state/table"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// batchSize is how many outputs one node copies at a time. That many ranges fit in the header that carries a token, and in a command.
	batchSize = 512
	// moveTimeout is how long a node may copy before another one starts as well: it may have lost its session, or its disk may hang.
	moveTimeout = 10 * time.Minute

	noTarget = "no other node can take its outputs: all are down, ineligible or not connected"
)

// move is a transfer of one run's outputs from one node to another.
type move struct {
	from, to sheaf.NodeID
	fetch    *wire.Fetch
	start    time.Time
	reply    *wire.Fetched
}

// outputKey identifies the output of a partition, or the merged manifest of a run.
type outputKey struct {
	run       sheaf.RunID
	partition int
}

// mergedManifest is the partition of the outputKey of a merged manifest.
const mergedManifest = -1

// Fetched records a node's reply to a request to copy outputs.
func (d *Drainer) Fetched(node sheaf.NodeID, reply *wire.Fetched) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if m := d.moves[reply.Id]; m != nil && m.to == node && m.reply == nil {
		m.reply = reply
		d.finished = append(d.finished, reply.Id)
	}
	d.Wake()
}

// startMoves has other nodes copy the outputs on n, one batch each. It returns when to check again, and whether any copy is in flight.
func (d *Drainer) startMoves(snap *state.Snapshot, n *state.Node) (next time.Duration, moving bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	busy, inFlight, now := map[sheaf.NodeID]bool{}, map[outputKey]bool{}, time.Now()
	for id, m := range d.moves {
		if now.Sub(m.start) > moveTimeout {
			delete(d.moves, id)
			continue
		}
		if m.reply == nil {
			next = scheduler.Sooner(next, moveTimeout-now.Sub(m.start))
		}
		busy[m.to] = true
		if m.from != n.ID {
			continue
		}
		moving = true
		run := sheaf.RunID(m.fetch.Outputs.Run)
		if m.fetch.MergeAttempt > 0 {
			inFlight[outputKey{run, mergedManifest}] = true
		}
		for i, first := range m.fetch.Outputs.First {
			for p := range m.fetch.Outputs.Count[i] {
				inFlight[outputKey{run, int(first + p)}] = true
			}
		}
	}
	if d.problems[n.ID] == noTarget {
		delete(d.problems, n.ID)
	}
	targets := 0
	for target := range snap.Nodes() {
		if !target.Placeable() || target.Transient != nil || target.ID == n.ID || d.suspected(target.ID) || !d.hub.Connected(target.ID) {
			continue
		}
		targets++
		if left := d.notBefore[target.ID].Sub(now); left > 0 {
			next = scheduler.Sooner(next, left)
			continue
		}
		if busy[target.ID] {
			continue
		}
		fetch := d.nextBatch(snap, n, inFlight)
		if fetch == nil {
			return next, moving
		}
		d.lastID++
		fetch.Id = d.lastID
		if d.hub.Fetch(&target.Node, &n.Node, fetch) {
			d.moves[fetch.Id] = &move{from: n.ID, to: target.ID, fetch: fetch, start: now}
			next, moving = scheduler.Sooner(next, moveTimeout), true
		}
	}
	if targets == 0 {
		d.problems[n.ID] = noTarget
	}
	return next, moving
}

// nextBatch returns the next outputs to copy from a node, or nil, and adds them to inFlight.
func (d *Drainer) nextBatch(snap *state.Snapshot, n *state.Node, inFlight map[outputKey]bool) *wire.Fetch {
	for r := range snap.Runs() {
		fetch := &wire.Fetch{Outputs: &wire.Executions{Run: string(r.ID), Generation: r.Generation}, Bucket: delivery.Bucket(r.Job)}
		if key := (outputKey{r.ID, mergedManifest}); r.Result.Sealed && r.Result.Node == n.Number && !inFlight[key] {
			fetch.MergeAttempt, fetch.MergedDigest = r.Result.Attempt, r.Result.Digest[:]
			inFlight[key] = true
		}
		add := func(p int, row table.Row) (more bool) {
			if key := (outputKey{r.ID, p}); !inFlight[key] && !r.Lost.Contains(p) {
				inFlight[key] = true
				state.AppendExecution(fetch.Outputs, p, row.Attempt)
				fetch.Digest = append(fetch.Digest, row.Output[:]...)
			}
			return len(fetch.Digest) < len(row.Output)*batchSize
		}
		if x := r.Reduce; x.Done && x.Node == n.Number && !x.Lost {
			add(r.Partitions.Len(), table.Row{Attempt: x.Attempt, Output: x.Output})
		}
		if r.Partitions != nil {
			for p, row := range r.Partitions.RowsOn(sheaf.PartitionSucceeded, n.Number) {
				if !add(p, row) {
					break
				}
			}
			// Failed attempts have logs that a user may want. The copy is not retried, since the run does not need them.
			if copied := d.nodes[n.ID].logsCopied; len(fetch.Digest) == 0 && r.Status.Terminal() && !copied[r.ID] && r.Counts().Failed > 0 {
				copied[r.ID] = true
				for p, row := range r.Partitions.In(sheaf.PartitionFailed) {
					if row.Node == n.Number && row.Attempt > 0 && !hasCheckpoint(snap, r, p, row) && !add(p, row) {
						break
					}
				}
			}
		}
		if r.Carryovers > 0 && len(fetch.Digest) == 0 {
			copied := d.nodes[n.ID].checkpoints
			for c := range snap.Carryovers(r.ID) {
				key, saved := outputKey{r.ID, int(c.Partition)}, c.Checkpoint
				if saved.Node != n.Number || copied[key] == saved.Attempt || inFlight[key] {
					continue
				}
				copied[key] = saved.Attempt
				if !add(key.partition, table.Row{Attempt: saved.Attempt, Output: saved.Digest}) {
					break
				}
			}
		}
		if len(fetch.Digest) > 0 || fetch.MergeAttempt > 0 {
			return fetch
		}
	}
	return nil
}

// hasCheckpoint reports whether the last attempt of a row has saved a checkpoint on its node. Its logs move with that.
func hasCheckpoint(snap *state.Snapshot, r *state.Run, p int, row table.Row) bool {
	c := snap.Carryover(r.ID, uint32(p))
	return c != nil && c.Checkpoint.Attempt == row.Attempt && c.Checkpoint.Node == row.Node
}

// commitMoves logs the finished copies: from then on the new node stores the outputs.
func (d *Drainer) commitMoves(ctx context.Context) error {
	for {
		d.mu.Lock()
		if len(d.finished) == 0 {
			d.mu.Unlock()
			return nil
		}
		id := d.finished[0]
		m := d.moves[id]
		d.mu.Unlock()
		if m != nil {
			if err := d.commitMove(ctx, m); err != nil {
				return err
			}
		}
		d.mu.Lock()
		d.finished = d.finished[1:]
		delete(d.moves, id)
		d.mu.Unlock()
	}
}

func (d *Drainer) commitMove(ctx context.Context, m *move) error {
	run := m.fetch.Outputs.Run
	d.mu.Lock()
	delete(d.problems, m.from)
	delete(d.notBefore, m.to)
	if failure := m.reply.Error; failure != "" {
		d.problems[m.from] = fmt.Sprintf("node %s could not copy all outputs: %s", m.to, failure)
		d.notBefore[m.to] = time.Now().Add(retryDelay)
		d.Logger.Warn("cannot copy outputs", "from", m.from, "to", m.to, "run", run, "error", failure)
	}
	d.mu.Unlock()
	c := &fsm.MoveOutputs{Outputs: &wire.Executions{Run: run}, From: string(m.from), To: string(m.to)}
	if e := m.reply.Kept; e != nil && len(e.First) == len(e.Count) && len(e.First) == len(e.Attempt) && len(e.First) <= batchSize {
		c.Outputs.First, c.Outputs.Count, c.Outputs.Attempt = e.First, e.Count, e.Attempt
	}
	if m.reply.Result {
		c.MergeAttempt = m.fetch.MergeAttempt
	}
	if len(c.Outputs.First) == 0 && c.MergeAttempt == 0 {
		return nil
	}
	reply, err := d.Propose(ctx, c)
	if err == nil {
		d.Logger.Debug("outputs moved", "from", m.from, "to", m.to, "run", run, "outputs", reply.Moved)
	}
	return control.IgnoreStale(err) // the run is deleted, or the target is down: the next pass finds the outputs where they are
}
