package httpapi

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"

	"google.golang.org/grpc"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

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
	if err := decodeRequest(in.RawBody, &req); err != nil {
		return err
	}
	parsed, err := a.readJob(r.Context(), req.Job, in.InNamespace, "")
	if err != nil {
		return err
	}
	if parsed, err = a.fillNow(parsed); err != nil {
		return err
	}
	if req.Diff {
		if err := checkPrivate(r.Context(), parsed); err != nil {
			return err
		}
	}
	diffsRegions := req.Diff && a.Regions != nil && slices.ContainsFunc(parsed.Inputs, func(in sheaf.Input) bool { return in.Region != "" })
	for _, in := range parsed.Inputs {
		if !diffsRegions && in.Region != "" && (a.Regions == nil || in.Region != a.Regions.Name()) {
			return sheaf.Invalid.Errorf("cannot preview input %q here: only region %s may read it", in.Name, in.Region).
				WithField("input.region").WithHint("`agent input preview` has each region list its inputs")
		}
	}
	if err := mayReadResults(r.Context(), parsed); err != nil {
		return err
	}
	table, err := requestRows(r.Context(), parsed)
	if err == nil && parsed.IsDownstream() {
		table, err = a.Server.UpstreamRows(r.Context(), parsed)
	}
	if err != nil {
		return err
	}
	if diffsRegions {
		return a.diffRegions(r.Context(), w, parsed)
	}
	previewReq := &wire.PreviewRequest{Limit: uint32(max(req.Limit, 0)), Manifest: req.Diff,
		Brief: strings.Contains(in.Prefer, api.PreferMinimal), Pieces: true}
	if previewReq.Rows, err = previewRows(table); err != nil {
		return err
	}
	node, stream, err := a.startPreview(r.Context(), parsed, previewReq)
	if err != nil {
		return err
	}
	out := newNDJSONWriter(w)
	var manifest plannedManifest
	for {
		reply, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return out.finish(nil)
		}
		if err != nil {
			return out.finish(nodeError(node, err))
		}
		if chunk := reply.GetChunk(); chunk != nil {
			if err := manifest.add(chunk); err != nil {
				return out.finish(err)
			}
			continue
		}
		if piece := reply.GetPiece(); piece != nil {
			if out.writeFragment(`{"partition":`, piece) != nil {
				return nil // the caller disconnected
			}
			continue
		}
		if reply.GetTotal() != nil && req.Diff {
			if err := a.writeDiff(r.Context(), out, parsed, manifest); err != nil {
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

// startPreview sends a request for a job to a node that can read its inputs.
func (a *API) startPreview(
	ctx context.Context, job *sheaf.Job, req *wire.PreviewRequest,
) (sheaf.NodeID, grpc.ServerStreamingClient[wire.PreviewReply], error) {
	listed := *job
	if !req.Manifest { // only fingerprints depend on the task, whose uploads may be in another region
		listed.Task, listed.Reduce = sheaf.Task{}, nil
	}
	pinned, reads, err := a.Server.Snapshot().Pinned(listed)
	if err != nil {
		return "", nil, err
	}
	pinned.Task, pinned.Reduce = job.Task, job.Reduce
	req.SparesOldStamps = req.Manifest && a.Server.SparesOldStamps(job)
	if req.JobJson, err = json.Marshal(pinned); err != nil {
		return "", nil, fmt.Errorf("encode job: %w", err)
	}
	node, err := a.Server.FindReader(job)
	if err != nil {
		return "", nil, err
	}
	for _, run := range state.Granted(job, reads) {
		grant, err := a.Server.Grant(node, run)
		if err != nil {
			return "", nil, err
		}
		req.Reads, req.Grants = append(req.Reads, string(run)), append(req.Grants, grant)
	}
	conn, err := a.Server.Node(node)
	if err != nil {
		return "", nil, err
	}
	stream, err := conn.Preview(ctx, req)
	if err != nil {
		return "", nil, nodeError(node, err)
	}
	return node, stream, nil
}
