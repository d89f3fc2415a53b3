package server

import (
	"context"
	"fmt"

	"github.com/sheaf-run/agent/data/rows"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/outputs"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// storeRows writes the rows of a run's table to the log, after those that are there. The run is split once it has all of
// them.
func (s *Server) storeRows(ctx context.Context, id sheaf.RunID, table *rows.Encoded) error {
	r := s.store.Snapshot().Run(id)
	if r == nil || !r.WaitsForRows() {
		return nil
	}
	for i := len(r.Rows); i < len(table.Chunks); {
		k := table.Chunks[i]
		reply, _, err := s.change(ctx, id, &fsm.PutChunk{Chunk: &wire.ManifestChunk{
			Run: string(id), SplitAttempt: state.RowsAttempt, Sequence: uint32(i), First: uint32(k.First), Count: uint32(k.Count),
			Data: k.Data,
		}})
		switch {
		case err != nil:
			return fmt.Errorf("store the rows of run %s: %w", id, err)
		case reply.Sealed:
			return nil
		}
		i = int(reply.Contiguous)
	}
	return nil
}

// UpstreamRows returns the rows that a downstream job would have if it were submitted now.
func (s *Server) UpstreamRows(ctx context.Context, job *sheaf.Job) (*rows.Encoded, error) {
	snap := s.store.Snapshot()
	upstream, err := snap.PinnedUpstream(job)
	if err != nil {
		return nil, err
	}
	chunks, err := outputs.UpstreamRows(ctx, s.store, snap, job, upstream)
	return &rows.Encoded{Chunks: chunks}, err
}
