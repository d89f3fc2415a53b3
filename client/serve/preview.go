package serve

import (
	"context"
	"encoding/json"

	"github.com/sheaf-run/agent/data/source"

	"google.golang.org/grpc"

	"github.com/sheaf-run/agent/client/split"
	"github.com/sheaf-run/agent/data/shard"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// previewPiece bounds the part of a partition's JSON in one message.
const previewPiece = 1 << 20

type previewStream = grpc.ServerStreamingServer[wire.PreviewReply]

// Preview implements the service. It runs the split of a job here with the same code as a run, but without
// the servers.
func (n *Nodes) Preview(req *wire.PreviewRequest, stream previewStream) error {
	ctx, s, done, err := n.enterFromServer(stream.Context())
	if err != nil {
		return err
	}
	defer done()
	job := &sheaf.Job{}
	if err := json.Unmarshal(req.GetJobJson(), job); err != nil {
		return toStatus(sheaf.Invalid.New("the job cannot be read").WithCause(err))
	}
	preview := previewPartitions
	if req.GetManifest() {
		preview = previewManifest
	}
	sources := s.Sources.For(job.Namespace)
	sources.Stamping.NoVersions, sources.Stamping.NoOldStamps = !req.GetManifest(), !req.GetManifest() || req.GetSparesOldStamps()
	stats, err := preview(withGrants(ctx, req), req, job, sources, stream)
	if err != nil {
		return toStatus(err)
	}
	total := &wire.PreviewTotal{
		Partitions:    uint32(stats.Partitions),
		Atoms:         uint64(stats.Atoms),
		Bytes:         uint64(stats.Bytes),
		SmallestBytes: uint64(max(stats.Smallest, 0)),
		LargestBytes:  uint64(stats.Largest),
		Listed:        uint64(stats.Listed),
		Warnings:      stats.Warnings,
	}
	return stream.Send(&wire.PreviewReply{Body: &wire.PreviewReply_Total{Total: total}})
}

// previewManifest sends the shard manifest that a run would get, with its fingerprints.
func previewManifest(ctx context.Context, req *wire.PreviewRequest, job *sheaf.Job, sources source.Config,
	stream previewStream) (stats shard.Stats, err error) {
	manifest := shard.NewWriter(func(c shard.Chunk) error {
		return stream.Send(&wire.PreviewReply{Body: &wire.PreviewReply_Chunk{Chunk: c.Data}})
	})
	first := int(req.GetFirstPartition())
	manifest.StartAt(first)
	if manifest.Prints, err = split.Fingerprinter(ctx, job, sources); err != nil {
		return stats, err
	}
	stats, err = split.List(ctx, job, split.InlineRows(job, req.GetRows()), sources, func(v *shard.View) error {
		v.Index += first
		return manifest.Add(v)
	})
	if err != nil {
		return stats, err
	}
	_, _, err = manifest.Close()
	return stats, err
}

// previewPartitions sends the first partitions as JSON.
func previewPartitions(ctx context.Context, req *wire.PreviewRequest, job *sheaf.Job, sources source.Config,
	stream previewStream) (shard.Stats, error) {
	var sent uint32
	var line []byte
	return split.List(ctx, job, split.InlineRows(job, req.GetRows()), sources, func(v *shard.View) error {
		if req.GetLimit() > 0 && sent >= req.GetLimit() {
			return nil
		}
		sent++
		v, _ = v.CutBroadcasts(len(job.Broadcasts()))
		if req.GetBrief() {
			line = shard.AppendBrief(line[:0], v)
		} else {
			line = shard.AppendJSON(line[:0], new(v.Shard()))
		}
		rest := line
		for req.GetPieces() && len(rest) > previewPiece {
			if err := stream.Send(&wire.PreviewReply{Body: &wire.PreviewReply_Piece{Piece: rest[:previewPiece]}}); err != nil {
				return err
			}
			rest = rest[previewPiece:]
		}
		if len(rest) > wire.MaxMessage-(1<<10) { // for a server that does not accept pieces
			return sheaf.TooLarge.Errorf("the list of partition %d has %d bytes", v.Index, len(line)).
				WithLimitf("%d bytes", wire.MaxMessage).WithHint("preview with a smaller batch_size")
		}
		return stream.Send(&wire.PreviewReply{Body: &wire.PreviewReply_PartitionJson{PartitionJson: rest}})
	})
}
