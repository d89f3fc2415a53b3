package httpapi

import (
	"bytes"
	"context"
	"encoding/binary"
	"math/bits"
	"net/http"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/outputs"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/server/state/table"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// firstCell is the byte for 0 in a grid. It makes grids readable as text.
	firstCell = '0'
	// unchangedCell marks a partition that has not changed since the index that the caller named.
	unchangedCell = '-'
	// nodeCells is how many byte values distinguish nodes in a grid.
	nodeCells = 48
	// sizeChunkBatch is the number of manifest chunks that are in memory while sizes are read.
	sizeChunkBatch = 64
)

// grid sends one byte for each partition, or with packed each byte once for as many partitions in a row as have it.
func (a *API) grid(w http.ResponseWriter, r *http.Request, in *struct {
	RunRead
	By     string `query:"by" enum:"state,duration,memory,bytes,attempts,node" doc:"default: state; ms, KiB and input bytes as bit lengths"`
	Packed bool   `query:"packed" doc:"run-length encoding: each byte is followed by its count, as an unsigned varint"`
	Since  string `query:"since" maxLength:"20" doc:"index of an earlier grid of the same length; unchanged partitions may be sent as '-'"`
}) error {
	since, err := intParam("since", in.Since)
	if err != nil {
		return err
	}
	snap, run, headers, err := a.lookup(r.Context(), in.ReadParams, in.RunParams)
	if err != nil {
		return err
	}
	sinceIndex := uint64(since)
	if sinceIndex < run.Created || sinceIndex > run.Modified || sinceIndex < run.Modified && sinceIndex < snap.LoadIndex() {
		sinceIndex = 0 // it was another run's grid, or this server does not know the changes
	}
	out := &cells{packed: in.Packed}
	switch {
	case run.Partitions == nil:
	case in.By == "bytes":
		if err := a.sizeCells(r.Context(), out, run, sinceIndex); err != nil {
			return err
		}
	default:
		rowCells(out, run, cellFuncs[in.By], a.Server.Progress(run.ID).Running, sinceIndex)
	}
	headers.write(w)
	w.Header().Set("Content-Type", "application/octet-stream")
	_, _ = w.Write(out.flush())
	return nil
}

// cellFuncs returns the number in a cell, for grids that show a column other than the state.
var cellFuncs = map[string]func(table.Row) byte{
	"duration": func(r table.Row) byte { return byte(bits.Len32(r.DurationMs)) },
	"memory":   func(r table.Row) byte { return byte(bits.Len32(r.PeakKiB)) },
	"attempts": func(r table.Row) byte { return byte(min(wire.AttemptCount(r.Fence), 9)) },
	"node": func(r table.Row) byte {
		if r.Node == 0 {
			return 0
		}
		return byte(1 + (r.Node-1)%nodeCells)
	},
}

// rowCells writes a column of a run's partitions, or their states if cellFunc is nil. It reads only the pages that may have
// changed since sinceIndex.
func rowCells(out *cells, run *state.Run, cellFunc func(table.Row) byte, running sheaf.Ranges, sinceIndex uint64) {
	cell := func(i int) byte {
		row := run.Row(i)
		if cellFunc != nil {
			return firstCell + cellFunc(row)
		}
		for len(running) > 0 && running[0].Last < i {
			running = running[1:]
		}
		if row.State == sheaf.PartitionAssigned && len(running) > 0 && running[0].First <= i {
			return firstCell + byte(sheaf.PartitionRunning)
		}
		return firstCell + byte(row.State)
	}
	for s := range run.Partitions.Pages() {
		// Clients' reports and a stop change the states of unfinished partitions without a write to their page.
		assigned := s.States.Has(sheaf.PartitionAssigned)
		unfinished := cellFunc == nil && (assigned || s.States.Has(sheaf.PartitionPending))
		switch {
		case s.Uniform, cellFunc == nil && !assigned && bits.OnesCount8(uint8(s.States)) == 1:
			out.add(cell(s.First), s.Len)
		case sinceIndex > 0 && s.Written <= sinceIndex && !unfinished:
			out.add(unchangedCell, s.Len)
		default:
			for i := range s.Len {
				out.add(cell(s.First+i), 1)
			}
		}
	}
}

// sizeCells writes the sizes of a run's shards. They never change.
func (a *API) sizeCells(ctx context.Context, out *cells, run *state.Run, sinceIndex uint64) error {
	total, chunks := run.Partitions.Len(), run.Manifest.Chunks
	switch {
	case !run.Manifest.Sealed || run.Manifest.Bytes == 0:
		out.add(firstCell, total)
		return nil
	case sinceIndex > 0:
		out.add(unchangedCell, total)
		return nil
	}
	for first, k := 0, sizeChunkBatch; first < total; k += sizeChunkBatch {
		end := total
		if k < len(chunks) {
			end = min(max(int(chunks[k].First), first+1), total)
		}
		err := a.Server.Shards(ctx, run, first, end-first, 0, func(read outputs.ShardInfo) error {
			out.add(firstCell+byte(bits.Len64(uint64(read.Bytes))), 1)
			return nil
		})
		if err != nil {
			return err
		}
		first = end
	}
	return nil
}

// cells builds the body of a grid.
type cells struct {
	packed bool
	body   []byte
	last   byte
	count  int // cells with the value last that are not in the body yet
}

func (c *cells) add(value byte, n int) {
	if value != c.last {
		c.flush()
	}
	c.last, c.count = value, c.count+n
}

// flush completes the body and returns it.
func (c *cells) flush() []byte {
	if c.count > 0 && c.packed {
		c.body = binary.AppendUvarint(append(c.body, c.last), uint64(c.count))
	} else {
		c.body = append(c.body, bytes.Repeat([]byte{c.last}, c.count)...)
	}
	c.count = 0
	return c.body
}
