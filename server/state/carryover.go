package state

import (
	"iter"

	"github.com/sheaf-run/agent/server/state/table"
	"github.com/sheaf-run/agent/sheaf"
)

// Carryover is what the interrupted attempts at a partition leave to the next one. Few partitions have one, so it is no column. It is
// deleted when the partition succeeds.
type Carryover struct {
	Run        sheaf.RunID `json:"run"`
	Partition  uint32      `json:"partition"`
	Checkpoint Checkpoint  `json:"checkpoint,omitzero"`
	// Interruptions counts losses on transient clients and stops without a new checkpoint, in this Generation of the run.
	Interruptions uint32 `json:"interruptions,omitempty"`
	Generation    uint32 `json:"generation,omitempty"`
	// LostOn is the number of the transient node with which an attempt was last lost, and WasAlone says that it ran no other partition.
	// Its launcher reports later why it has died.
	LostOn   uint32 `json:"lostOn,omitempty"`
	WasAlone bool   `json:"wasAlone,omitempty"`
	// RunsAlone is set once a node has died for lack of memory during an attempt.
	RunsAlone bool `json:"runsAlone,omitempty"`
}

// Checkpoint is the saved state of a task.
type Checkpoint struct {
	Attempt uint32       `json:"attempt"` // that saved it; 0 if there is none
	Node    uint32       `json:"node"`    // number of the lasting client that stores it
	Digest  table.Digest `json:"digest"`  // of its manifest
}

// Carryover returns that of a partition, or nil.
func (s *Snapshot) Carryover(run sheaf.RunID, partition uint32) *Carryover {
	return first[*Carryover](s, tableCarryovers, byID, backupKey(run, partition))
}

// Carryovers returns those of a run, by partition.
func (s *Snapshot) Carryovers(run sheaf.RunID) iter.Seq[*Carryover] {
	return scan[*Carryover](s, tableCarryovers, byID, nameKey(run))
}

// Carryover returns a copy of that of a partition. If there is none, it has only its key.
func (t *Txn) Carryover(r *RunTxn, partition uint32) Carryover {
	if r.Carryovers > 0 {
		if c := first[*Carryover](t, tableCarryovers, byID, backupKey(r.ID, partition)); c != nil {
			return *c
		}
	}
	return Carryover{Run: r.ID, Partition: partition}
}

// Carryovers returns those of a run, by partition.
func (t *Txn) Carryovers(run sheaf.RunID) []*Carryover {
	return list[*Carryover](t, tableCarryovers, byID, nameKey(run))
}

// PutCarryover stores c, which belongs to r.
func (t *Txn) PutCarryover(r *RunTxn, c Carryover) {
	t.DeleteCarryover(r, c.Partition)
	r.Change().Carryovers++
	must(t.mem.Insert(tableCarryovers, &c))
}

// DeleteCarryover removes that of a partition, if there is one.
func (t *Txn) DeleteCarryover(r *RunTxn, partition uint32) {
	if c := first[*Carryover](t, tableCarryovers, byID, backupKey(r.ID, partition)); c != nil {
		r.Change().Carryovers--
		must(t.mem.Delete(tableCarryovers, c))
	}
}

// CanHold reports whether the node may store the results of others, and counts as a holder.
func (n *Node) CanHold() bool {
	return n.IsLasting() && n.Status == sheaf.NodeReady && n.Drain == nil
}

// MaySaveAfterStop reports whether an attempt on a node may still save a checkpoint, because it was valid when its run stopped. row is
// that of its partition.
func (r *Run) MaySaveAfterStop(row table.Row, attempt, node uint32) bool {
	return r.Job.Task.Checkpoint && r.Stopping() && row.State == sheaf.PartitionAssigned && row.Attempt == attempt && row.Node == node
}
