package liveness

import (
	"context"
	"crypto/sha256"
	"strings"
	"time"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// Ended declares a node lost immediately, because its process is gone. If that was killed for the memory of an execution, the execution
// fails first: as a loss it would be repeated, and kill node after node.
func (m *Monitor) Ended(ctx context.Context, n *state.Node, ended sheaf.EndedLaunch) error {
	m.suspect(n.ID)
	if failure := memoryFailure(m.Snapshot(), n, ended.OutOfMemory); failure != nil {
		if _, err := m.Propose(ctx, &fsm.CommitPartitions{Results: []*wire.Results{failure}}); err != nil {
			return err
		}
	}
	if err := m.declareLost(ctx, n.ID); err != nil {
		return err
	}
	if !ended.IsOOMKilled {
		return nil
	}
	_, err := m.Propose(ctx, &fsm.NodeOutOfMemory{Node: string(n.ID)})
	return err
}

// memoryFailure returns the result that a node would have reported for an execution, or nil if that is not valid there.
func memoryFailure(snap *state.Snapshot, n *state.Node, id sheaf.ExecutionID) *wire.Results {
	for r := range snap.LiveRuns() {
		if !strings.HasPrefix(string(id), string(r.ID)) {
			continue
		}
		for _, e := range snap.ValidOn(r, n.Number) {
			for i, first := range e.First {
				for partition := first; partition < first+e.Count[i]; partition++ {
					if e.Kind == wire.Kind_KIND_REDUCE || id == sheaf.NewExecutionID(r.ID, int(partition), e.Attempt[i]) {
						return newMemoryFailure(r, n, e.Kind, partition, e.Attempt[i])
					}
				}
			}
		}
	}
	return nil
}

func newMemoryFailure(r *state.Run, n *state.Node, kind wire.Kind, partition, attempt uint32) *wire.Results {
	return &wire.Results{Run: string(r.ID), Generation: r.Generation, Kind: kind, Node: string(n.ID), Session: n.Session,
		Partition: []uint32{partition}, Attempt: []uint32{attempt}, Outcome: []byte{byte(sheaf.OutcomeFailed)},
		Failure: []byte{byte(sheaf.FailMemory)}, ExitCode: []int32{-1}, StartedMs: []int64{time.Now().UnixMilli()}, DurationMs: []uint32{0},
		CpuMs: []uint32{0}, PeakMemoryKib: []uint32{0}, Digest: make([]byte, sha256.Size),
		Text: []*wire.Text{{Message: "out of memory: its whole pod was killed"}}}
}
