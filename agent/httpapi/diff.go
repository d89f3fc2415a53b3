package httpapi

import (
	"context"
	"net/http"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/data/shard"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/reuse"
	"github.com/sheaf-run/agent/sheaf"
)

// maxDiff bounds the manifest to compare with earlier runs: about two million files.
const maxDiff = 64 << 20

// plannedManifest is the manifest that a run would get.
type plannedManifest struct {
	chunks [][]byte
	size   int
}

func (m *plannedManifest) add(chunk []byte) error {
	m.chunks, m.size = append(m.chunks, chunk), m.size+len(chunk)
	if m.size > maxDiff {
		return sheaf.TooLarge.New("the manifest is too large to compare").WithField("diff").WithLimitf("%d bytes", maxDiff).
			WithHint("plan without -diff")
	}
	return nil
}

// writeDiff compares a planned job with its earlier runs.
func (a *API) writeDiff(ctx context.Context, out *ndjsonWriter, job *sheaf.Job, m plannedManifest) error {
	return a.Server.Diff(ctx, *job, m.chunks, func(l reuse.Line) error {
		return out.write(api.PreviewLine{Diff: &api.DiffLine{First: l.First, Last: l.Last, From: l.From, MadeAs: l.FromFirst,
			Reasons: l.Reasons}})
	})
}

// diffRegions is the preview with diff for a job whose inputs name regions. They list in turn, as for a run.
func (a *API) diffRegions(ctx context.Context, w http.ResponseWriter, job *sheaf.Job) error {
	pinned, _, err := a.Server.Snapshot().Pinned(*job)
	if err != nil {
		return err
	}
	var manifest plannedManifest
	var total api.PreviewTotal
	for _, region := range shard.InputRegions(job) {
		var seal *wire.ManifestSeal
		if region == "" || region == a.Regions.Name() {
			seal, err = a.previewAtHome(ctx, shard.ListingJob(&pinned, region), uint32(total.Partitions), manifest.add)
		} else if seal, err = a.Server.PreviewInRegion(ctx, &pinned, region, uint32(total.Partitions), manifest.add); err != nil {
			err = sheaf.Unavailable.Errorf("region %s cannot list its inputs: %v", region, err)
		}
		if err != nil {
			return err
		}
		total.Partitions, total.Bytes = total.Partitions+int(seal.Partitions), total.Bytes+int64(seal.Bytes)
		total.Warnings = append(total.Warnings, seal.Warnings...)
	}
	out := newNDJSONWriter(w)
	if err = a.writeDiff(ctx, out, job, manifest); err == nil {
		err = out.write(api.PreviewLine{Total: &total})
	}
	return out.finish(err)
}

// previewAtHome is [server.Server.PreviewInRegion] for this region.
func (a *API) previewAtHome(ctx context.Context, job *sheaf.Job, first uint32, chunk func([]byte) error) (*wire.ManifestSeal, error) {
	node, stream, err := a.startPreview(ctx, job, &wire.PreviewRequest{Manifest: true, FirstPartition: first})
	for err == nil {
		var reply *wire.PreviewReply
		switch reply, err = stream.Recv(); {
		case err != nil:
			err = nodeError(node, err)
		case reply.GetTotal() != nil:
			t := reply.GetTotal()
			return &wire.ManifestSeal{Partitions: t.Partitions, Bytes: t.Bytes, Warnings: t.Warnings}, nil
		default:
			err = chunk(reply.GetChunk())
		}
	}
	return nil, err
}
