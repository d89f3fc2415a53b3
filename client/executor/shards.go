package executor

import (
	"context"

	"github.com/sheaf-run/agent/client/execution"
	"github.com/sheaf-run/agent/client/executor/loop"
	"github.com/sheaf-run/agent/client/executor/uplink"
	"github.com/sheaf-run/agent/client/manifest"
	"github.com/sheaf-run/agent/internal/network/wire"
)

// shardFetcher reads the shards of queued partitions from the leader.
type shardFetcher struct {
	loop   *loop.Loop
	reader *manifest.Reader
}

func newShardFetcher(l *loop.Loop, link *uplink.Link) *shardFetcher {
	leader := func(ctx context.Context) (wire.ServersClient, error) {
		client, _, err := link.Leader(ctx)
		return client, err
	}
	return &shardFetcher{loop: l, reader: manifest.New(leader)}
}

// fetch reads shards for a run's window.
func (s *shardFetcher) fetch(f execution.Fetch) {
	r, spec := f.Run, runState(f.Run).spec
	s.loop.Go(func() {
		shards, err := s.reader.Shards(s.loop.Context(), r.ID, spec.GetSplitAttempt(), spec.GetPartitions(), f.First, f.Count)
		s.loop.Post(func() {
			if err != nil {
				s.loop.Log.Warn("cannot read shards", "run", r.ID, "error", err)
				s.loop.Core.FetchFailed(r, s.loop.Now)
				return
			}
			s.loop.Core.Fetched(r, execution.Shards{First: f.First, Shards: shards})
		})
	})
}

func (s *shardFetcher) forget(r *execution.Run) { s.reader.Forget(r.ID) }
