package merge

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/sheaf-run/agent/internal/network/datatoken"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// producers records, in ranges, which outputs of the merged run other runs produced, and the tokens for reading them.
type producers struct {
	ranges []producerRange // ascending
	tokens map[sheaf.RunID]*tokenCache
}

type producerRange struct {
	first, count, sourceFirst int
	run                       sheaf.RunID
}

// add records a partition. Partitions are added in ascending order.
func (d *producers) add(partition, sourcePartition int, run sheaf.RunID) {
	if n := len(d.ranges) - 1; n >= 0 {
		last := &d.ranges[n]
		continuesLast := last.run == run && last.first+last.count == partition && last.sourceFirst+last.count == sourcePartition
		if continuesLast {
			last.count++
			return
		}
	}
	d.ranges = append(d.ranges, producerRange{partition, 1, sourcePartition, run})
	if d.tokens == nil {
		d.tokens = map[sheaf.RunID]*tokenCache{}
	}
	if d.tokens[run] == nil {
		d.tokens[run] = &tokenCache{}
	}
}

// lookup returns the run that produced a partition's output, and the partition's number there. merging is the run being merged.
func (d *producers) lookup(merging sheaf.RunID, partition int) (sheaf.RunID, int) {
	i, ok := slices.BinarySearchFunc(d.ranges, partition, func(x producerRange, p int) int {
		switch {
		case x.first+x.count <= p:
			return -1
		case x.first > p:
			return 1
		}
		return 0
	})
	if !ok {
		return merging, partition
	}
	return d.ranges[i].run, d.ranges[i].sourceFirst + partition - d.ranges[i].first
}

// token returns a data token for a partition's output, which the given run produced.
func (m *Merge) token(ctx context.Context, run sheaf.RunID, partition int) ([]byte, error) {
	if run == m.Run {
		return m.tokens.get(ctx, m.readHead)
	}
	return m.producers.tokens[run].get(ctx, func(ctx context.Context) (*wire.Outputs, error) {
		outs, err := m.readHeadFrom(ctx, partition, true)
		if err != nil {
			return nil, err
		}
		index := slices.Index(outs.GetRuns(), string(run))
		if index < 0 || index >= len(outs.GetTokens()) {
			return nil, fmt.Errorf("the servers do not list run %s as the producer of partition %d", run, partition)
		}
		return &wire.Outputs{Token: outs.Tokens[index]}, nil
	})
}

// tokenCache caches the latest data token.
type tokenCache struct {
	mu        sync.Mutex
	token     []byte
	fetchedAt time.Time
}

// get returns a token that stays valid for a while.
func (t *tokenCache) get(ctx context.Context, fetch func(context.Context) (*wire.Outputs, error)) ([]byte, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.fetchedAt.IsZero() || time.Since(t.fetchedAt) > datatoken.Lifetime/3 {
		head, err := fetch(ctx)
		if err != nil {
			return nil, fmt.Errorf("get a data token: %w", err)
		}
		t.token, t.fetchedAt = head.GetToken(), time.Now()
	}
	return t.token, nil
}
