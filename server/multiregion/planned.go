package multiregion

import (
	"context"
	"crypto/rand"
	"errors"
	"time"

	"google.golang.org/grpc/status"

	"github.com/sheaf-run/agent/data/shard"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// The listings in this file belong to no run, and are not in the log. They answer questions about a job.

// probeTimeout is how long a region may take to fetch an image.
const probeTimeout = 5 * time.Minute

// Planned returns the run that stands for a job while a region lists it, or nil. The region may read its uploads and results meanwhile.
func (l *Lister) Planned(id sheaf.RunID) *state.Run {
	r, _ := l.planned.Load(id)
	planned, _ := r.(*state.Run)
	return planned
}

// Preview has a region list its inputs of a job, whose results must be pinned. It passes on the chunks, whose partitions begin at first.
func (l *Lister) Preview(
	ctx context.Context, job *sheaf.Job, region string, first uint32, chunk func([]byte) error,
) (*wire.ManifestSeal, error) {
	return l.listOnce(ctx, job, region, (*state.Run).ListingJob, first, chunk)
}

// Probe returns the digest of the image or module that a region would use for a job now, and when its programs were modified there.
func (l *Lister) Probe(ctx context.Context, job *sheaf.Job, region string) (image string, programsMs int64, err error) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	seal, err := l.listOnce(ctx, job, region, (*state.Run).ProbeJob, 0, func(chunk []byte) error {
		programsMs = shard.ProgramsModifiedMs(chunk)
		return nil
	})
	return seal.GetImageDigest(), programsMs, err
}

func (l *Lister) listOnce(
	ctx context.Context, job *sheaf.Job, region string, derive func(*state.Run, string) *sheaf.Job, first uint32, chunk func([]byte) error,
) (*wire.ManifestSeal, error) {
	if l.federation == nil {
		return nil, errors.New("this region belongs to no federation")
	}
	r := &state.Run{ID: sheaf.RunID("plan-" + rand.Text()), Job: job, Status: sheaf.RunPending,
		Spread: &state.Spread{Home: l.federation.Name()}}
	if reason := l.hub.Unsupported(sheaf.RegionNode(region), r); reason != "" {
		return nil, errors.New(reason)
	}
	l.planned.Store(r.ID, r)
	defer l.planned.Delete(r.ID)
	conn, err := l.federation.Connect(region)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	snap := l.Snapshot()
	stream, err := wire.NewRegionsClient(conn).ListInputs(ctx, &wire.ListInputsRequest{Run: string(r.ID), Cluster: snap.Cluster().ID,
		Epoch: snap.Epoch(), JobJson: state.EncodeJob(derive(r, region)), FirstPartition: first, Once: true})
	for err == nil {
		var part *wire.PutManifestRequest
		if part, err = stream.Recv(); part.GetSeal() != nil {
			return part.GetSeal(), nil
		} else if err == nil {
			err = chunk(part.GetChunk().GetData())
		}
	}
	return nil, errors.New(status.Convert(err).Message())
}
