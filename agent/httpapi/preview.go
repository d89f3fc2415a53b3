package httpapi

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/internal/wire"
	"github.com/sheaf-run/agent/server/reuse"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// maxDiff bounds the manifest to compare with earlier runs: about two million files.
const maxDiff = 64 << 20

// preview has a client that can read the inputs split them as a run would.
func (a *API) preview(w http.ResponseWriter, r *http.Request, in *struct {
	InNamespace
	RawBody []byte
	Prefer  string `header:"Prefer" doc:"return=minimal: only the first and last atom of each partition, and their number as count"`
},
) error {
	var req struct {
		Job   json.RawMessage `json:"job"`
		Limit int             `json:"limit"`
		Diff  bool            `json:"diff"`
	}
	if err := sheaf.DecodeStrict(in.RawBody, &req); err != nil {
		return err
	}
	parsed, err := a.readJob(r.Context(), req.Job, in.InNamespace)
	if err != nil {
		return err
	}
	if parsed, err = a.fillNow(parsed); err != nil {
		return err
	}
	for _, in := range parsed.Inputs {
		if in.Region != "" && (a.Regions == nil || in.Region != a.Regions.Name()) {
			return sheaf.Invalid.Errorf("cannot preview input %q here: only region %s may read it", in.Name, in.Region).
				WithField("input.region").WithHint("`agent input preview` has each region list its inputs")
		}
	}
	if err := mayReadResults(r.Context(), parsed); err != nil {
		return err
	}
	table, err := requestRows(r.Context(), parsed)
	if err != nil {
		return err
	}
	pinned, reads, err := a.Server.Snapshot().Pinned(*parsed)
	if err != nil {
		return err
	}
	job, err := json.Marshal(pinned)
	if err != nil {
		return fmt.Errorf("encode job: %w", err)
	}
	node, err := a.Server.FindReader(parsed)
	if err != nil {
		return err
	}
	previewReq := &wire.PreviewRequest{JobJson: job, Limit: uint32(max(req.Limit, 0)), Manifest: req.Diff,
		Brief: strings.Contains(in.Prefer, api.PreferMinimal), Pieces: true}
	if previewReq.Rows, err = previewRows(table); err != nil {
		return err
	}
	for _, run := range state.Granted(parsed, reads) {
		grant, err := a.Server.Grant(node, run)
		if err != nil {
			return err
		}
		previewReq.Reads, previewReq.Grants = append(previewReq.Reads, string(run)), append(previewReq.Grants, grant)
	}
	conn, err := a.Server.Node(node)
	if err != nil {
		return err
	}
	stream, err := conn.Preview(r.Context(), previewReq)
	if err != nil {
		return nodeError(node, err)
	}
	out := newNDJSONWriter(w)
	var manifest [][]byte
	size := 0
	for {
		reply, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return out.finish(nil)
		}
		if err != nil {
			return out.finish(nodeError(node, err))
		}
		if chunk := reply.GetChunk(); chunk != nil {
			size += len(chunk)
			if size > maxDiff {
				return out.finish(sheaf.TooLarge.New("the manifest is too large to compare").WithField("diff").
					WithLimitf("%d bytes", maxDiff).
					WithHint("plan without -diff"))
			}
			manifest = append(manifest, chunk)
			continue
		}
		if piece := reply.GetPiece(); piece != nil {
			if out.writeFragment(`{"partition":`, piece) != nil {
				return nil // the caller disconnected
			}
			continue
		}
		if reply.GetTotal() != nil && req.Diff {
			err := a.Server.Diff(r.Context(), *parsed, manifest, func(l reuse.Line) error {
				return out.write(api.PreviewLine{Diff: &api.DiffLine{First: l.First, Last: l.Last, From: l.From, MadeAs: l.FromFirst,
					Reasons: l.Reasons}})
			})
			if err != nil {
				return out.finish(err)
			}
		}
		if out.open {
			if out.close(reply.GetPartitionJson(), "}\n") != nil {
				return nil
			}
			continue
		}
		line := api.PreviewLine{Partition: reply.GetPartitionJson()}
		if t := reply.GetTotal(); t != nil {
			line.Total = &api.PreviewTotal{
				Partitions: int(t.Partitions), Atoms: int64(t.Atoms), Bytes: int64(t.Bytes), Listed: int64(t.Listed),
				SmallestBytes: int64(t.SmallestBytes), LargestBytes: int64(t.LargestBytes), Warnings: t.Warnings,
			}
		}
		if err := out.write(line); err != nil {
			return nil // the caller disconnected
		}
	}
}
