package split

import (
	"context"

	"github.com/sheaf-run/agent/data/shard"
	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/sheaf"
)

// listWithBroadcasts lists a job's broadcast inputs once, splits the others, and ends each shard with the broadcast inputs.
func listWithBroadcasts(ctx context.Context, job *sheaf.Job, rows Rows, sources source.Config,
	sink func(*shard.View) error) (shard.Stats, error) {
	whole := *job
	whole.Inputs = job.Broadcasts()
	for i := range whole.Inputs {
		whole.Inputs[i].Broadcast = false
	}
	listed, atoms, err := listWholeInputs(ctx, &whole, sources)
	if err != nil {
		return shard.Stats{}, err
	}
	var extended shard.View
	stats, err := listChecked(ctx, job.WithoutBroadcasts(), rows, sources, func(v *shard.View) error {
		extended.WithBroadcasts(v, atoms)
		return sink(&extended)
	})
	stats.Warnings = append(stats.Warnings, listed.Warnings...)
	return stats, err
}

// broadcastIdentities returns the identities of a job's broadcast inputs in one of its shards, by name.
func broadcastIdentities(job *sheaf.Job, v *shard.View) map[string]string {
	_, atoms := v.CutBroadcasts(len(job.Broadcasts()))
	identities := map[string]string{}
	for i := range atoms {
		identities[atoms[i].Input] = atoms[i].Identity()
	}
	return identities
}
