package leader

import (
	"context"
	"sync"
	"time"

	"github.com/sheaf-run/agent/internal/wire"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// maxCrowded limits how many nodes wait for space on their disks. A node beyond the limit reports again.
const maxCrowded = 1024

// crowded holds the nodes that reported disks that are too full, until they are relieved.
type crowded struct {
	mu    sync.Mutex
	nodes map[sheaf.NodeID]*wire.Crowded
}

// Crowded implements rpc.Observer.
func (t *Term) Crowded(node sheaf.NodeID, c *wire.Crowded) {
	t.crowded.mu.Lock()
	if t.crowded.nodes == nil {
		t.crowded.nodes = map[sheaf.NodeID]*wire.Crowded{}
	}
	if len(t.crowded.nodes) < maxCrowded {
		t.crowded.nodes[node] = c
	}
	t.crowded.mu.Unlock()
	poke(t.reap)
}

// relieve deletes the oldest runs of nodes whose disks are too full, as many as necessary. The node says how much it
// keeps of each run; the log says whether it keeps anything of it at all.
func (t *Term) relieve(ctx context.Context) error {
	t.crowded.mu.Lock()
	nodes := t.crowded.nodes
	t.crowded.nodes = nil
	t.crowded.mu.Unlock()
	snap := t.Store.Snapshot()
	for node, c := range nodes {
		n := snap.Node(node)
		if n == nil {
			continue
		}
		t.discount(snap, n, c)
		if c.Bytes == 0 && c.Files == 0 {
			continue
		}
		runs := t.history.relief(t.clock.nowMs(), t.KeepLeast, c, deleteAtOnce, func(id sheaf.RunID) bool {
			return leftOn(snap.Run(id), n)
		})
		if len(runs) == 0 {
			t.Logger.Error("a node's disk is too full, and no finished run can be deleted there", "node", n.Name, "bytes", c.Bytes,
				"files", c.Files)
			continue
		}
		if err := t.deleteRuns(ctx, runs, "the disk of node "+n.Name+" is too full"); err != nil {
			return err
		}
	}
	return nil
}

// discount subtracts the space that a node will gain anyway, from runs that are already deleted. The node had not
// heard of the deletion when it asked, or lost the message, so discount tells it again.
func (t *Term) discount(snap *state.Snapshot, n *state.Node, c *wire.Crowded) {
	for _, k := range c.Runs {
		if snap.Run(sheaf.RunID(k.Run)) == nil {
			c.Bytes, c.Files = c.Bytes-min(c.Bytes, k.Bytes), c.Files-min(c.Files, k.Files)
			t.hub.DeleteOutputs(n.ID, sheaf.RunID(k.Run), "")
		}
	}
}

// leftOn reports whether a node still has outputs of a run, or logs of its failures.
func leftOn(r *state.Run, n *state.Node) bool {
	if r == nil || r.OutputsOn(n.Number) > 0 {
		return r != nil
	}
	if r.Partitions != nil {
		for range r.Partitions.RowsOn(sheaf.PartitionFailed, n.Number) {
			return true
		}
	}
	return false
}

// relief takes the oldest finished runs that a node keeps something of, until they free enough space or there are
// most of them. It takes none that is younger than least.
func (h *history) relief(nowMs int64, least time.Duration, c *wire.Crowded, most int, left func(sheaf.RunID) bool) (runs []sheaf.RunID) {
	kept := make(map[sheaf.RunID]*wire.Kept, len(c.Runs))
	for _, k := range c.Runs {
		kept[sheaf.RunID(k.Run)] = k
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	bytes, files := c.Bytes, c.Files // still to be freed
	for _, o := range h.order {
		if bytes == 0 && files == 0 || len(runs) == most || h.gap.age(nowMs, o.endedMs) < least {
			break
		}
		k := kept[o.run]
		if at, ok := h.ended[o.run]; k == nil || !ok || at != o.endedMs {
			continue
		}
		helps := min(bytes, k.Bytes) > 0 || min(files, k.Files) > 0
		if !helps || !left(o.run) {
			continue
		}
		delete(h.ended, o.run)
		runs = append(runs, o.run)
		bytes, files = bytes-min(bytes, k.Bytes), files-min(files, k.Files)
	}
	return runs
}
