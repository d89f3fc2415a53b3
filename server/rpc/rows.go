package rpc

import (
	"strings"

	"google.golang.org/grpc"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/server/outputs"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// readRows returns the chunks of a run's table from the row req.First on. Only a run that is being split still has them.
func (s *Service) readRows(r *state.Run, req *wire.ReadManifestRequest, st grpc.ServerStreamingServer[wire.ManifestChunk]) error {
	if r == nil || r.WaitsForRows() {
		return sheaf.NotFound.Errorf("the rows of run %s are incomplete", req.Run)
	}
	if r.IsDownstream() {
		return s.readUpstreamRows(r, req, st)
	}
	for seq, k := range r.Rows {
		if k.First+k.Count <= req.First {
			continue
		}
		data, err := s.store.RowsChunk(r, seq)
		if err != nil {
			return err
		}
		if err := st.Send(&wire.ManifestChunk{Run: req.Run, Sequence: uint32(seq), First: k.First, Count: k.Count,
			Data: data}); err != nil {
			return err
		}
	}
	return nil
}

// readUpstreamRows is readRows for a downstream run.
func (s *Service) readUpstreamRows(r *state.Run, req *wire.ReadManifestRequest, st grpc.ServerStreamingServer[wire.ManifestChunk]) error {
	table, err := outputs.UpstreamRows(st.Context(), s.store, s.store.Snapshot(), r.Job, r.Stage.Upstream)
	if class := sheaf.ClassOf(err); err != nil && (class == sheaf.Invalid || class == sheaf.TooLarge) {
		return sheaf.Invalid.New(strings.ReplaceAll(phrase.WithHint(err), "\n", "; ")) // clients report only the message
	}
	if err != nil {
		return err
	}
	for seq, k := range table {
		err := st.Send(&wire.ManifestChunk{Run: req.Run, Sequence: uint32(seq), First: uint32(k.First), Count: uint32(k.Count),
			Data: k.Data})
		if err != nil {
			return err
		}
	}
	return nil
}
