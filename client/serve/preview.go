package serve

import (
	"encoding/json"

	"google.golang.org/grpc"

	"github.com/sheaf-run/agent/client/split"
	"github.com/sheaf-run/agent/data/shard"
	"github.com/sheaf-run/agent/internal/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// previewPiece bounds the part of a partition's JSON in one message.
const previewPiece = 1 << 20

// Preview implements the service. It runs the split of a job here with the same code as a run, but without
// the servers.
func (n *Nodes) Preview(req *wire.PreviewRequest, stream grpc.ServerStreamingServer[wire.PreviewReply]) error {
	ctx, s, done, err := n.gate.enter(stream.Context())
	if err != nil {
		return err
	}
	defer done()
	if err := s.serversOnly(stream.Context()); err != nil {
		return toStatus(err)
	}
	job := &sheaf.Job{}
	if err := json.Unmarshal(req.GetJobJson(), job); err != nil {
		return toStatus(sheaf.Invalid.New("the job cannot be read").WithCause(err))
	}
	ctx = withGrants(ctx, req)
	var sent uint32
	var line []byte
	var manifest *shard.Writer
	if req.GetManifest() {
		manifest = shard.NewWriter(func(c shard.Chunk) error {
			return stream.Send(&wire.PreviewReply{Body: &wire.PreviewReply_Chunk{Chunk: c.Data}})
		})
		if manifest.Prints, err = split.Fingerprinter(ctx, job, s.Sources.For(job.Namespace), false); err != nil {
			return toStatus(err)
		}
	}
	stats, err := split.List(ctx, job, split.InlineRows(job, req.GetRows()), s.Sources.For(job.Namespace), func(v *shard.View) error {
		if manifest != nil {
			return manifest.Add(v)
		}
		if limit := req.GetLimit(); limit > 0 && sent >= limit {
			return nil
		}
		sent++
		v, _ = v.CutBroadcasts(len(job.Broadcasts()))
		if req.GetBrief() {
			line = shard.AppendBrief(line[:0], v)
		} else {
			sh := v.Shard()
			line = shard.AppendJSON(line[:0], &sh)
		}
		rest := line
		for ; req.GetPieces() && len(rest) > previewPiece; rest = rest[previewPiece:] {
			if err := stream.Send(&wire.PreviewReply{Body: &wire.PreviewReply_Piece{Piece: rest[:previewPiece]}}); err != nil {
				return err
			}
		}
		if len(rest) > wire.MaxMessage-(1<<10) { // for a server that does not accept pieces
			return sheaf.TooLarge.Errorf("the list of partition %d has %d bytes", v.Index, len(line)).
				WithLimitf("%d bytes", wire.MaxMessage).WithHint("preview with a smaller batch_size")
		}
		return stream.Send(&wire.PreviewReply{Body: &wire.PreviewReply_PartitionJson{PartitionJson: rest}})
	})
	if err != nil {
		return toStatus(err)
	}
	if manifest != nil {
		if _, _, err := manifest.Close(); err != nil {
			return toStatus(err)
		}
	}
	return stream.Send(&wire.PreviewReply{Body: &wire.PreviewReply_Total{Total: &wire.PreviewTotal{
		Partitions: uint32(stats.Partitions), Atoms: uint64(stats.Atoms), Bytes: uint64(stats.Bytes),
		SmallestBytes: uint64(max(stats.Smallest, 0)), LargestBytes: uint64(stats.Largest), Listed: uint64(stats.Listed),
		Warnings: stats.Warnings,
	}}})
}
