// Package manifest reads shards of a run's shard manifest from the servers. It reads ahead and caches the
// encoded chunks, so that reading a million partitions in order costs a few hundred calls and bounded memory.
package manifest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/sheaf-run/agent/data/shard"
	"github.com/sheaf-run/agent/internal/wire"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// aheadBytes is how much one call reads beyond the request: ten chunks hold tens of thousands of small
	// shards.
	aheadBytes = 640 << 10
	// aheadPartitions is how many partitions a call asks for; it stops reading at aheadBytes.
	aheadPartitions = 1 << 16
	// maxKept bounds the runs with a cached piece.
	maxKept = 8
)

// Leader returns the servers' leader, and waits until there is one.
type Leader func(ctx context.Context) (wire.ServersClient, error)

// Reader reads manifests. Its methods may be called concurrently.
type Reader struct {
	leader Leader

	mu   sync.Mutex
	kept map[name]*piece
	age  uint64
}

type name struct {
	run     sheaf.RunID
	attempt uint32
}

// piece is a sequence of consecutive chunks.
type piece struct {
	chunks []chunk
	last   bool // the manifest ends with the last chunk
	age    uint64
}

type chunk struct {
	first, count uint32 // the partitions that begin in it
	data         []byte
}

// New returns a reader.
func New(leader Leader) *Reader { return &Reader{leader: leader, kept: map[name]*piece{}} }

// Shards reads count shards from first on. The manifest was sealed by a run's split attempt with total
// partitions.
func (r *Reader) Shards(ctx context.Context, run sheaf.RunID, attempt, total, first, count uint32) ([]*sheaf.Shard, error) {
	if count == 0 || uint64(first)+uint64(count) > uint64(total) {
		return nil, sheaf.Internal.Errorf("run %s has %d partitions, and %d+%d were assigned", run, total, first, count)
	}
	key := name{run, attempt}
	r.mu.Lock()
	p := r.kept[key]
	if p != nil {
		r.age++
		p.age = r.age
	}
	r.mu.Unlock()
	if p == nil || !p.holds(first, count) {
		var err error
		if p, err = r.fetch(ctx, key, total, first, count); err != nil {
			return nil, fmt.Errorf("read the shards of partitions %d-%d: %w", first, first+count-1, err)
		}
		r.keep(key, p)
	}
	return p.decode(first, count)
}

// Forget drops the cached pieces of a run.
func (r *Reader) Forget(run sheaf.RunID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for k := range r.kept {
		if k.run == run {
			delete(r.kept, k)
		}
	}
}

func (r *Reader) keep(key name, p *piece) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.age++
	p.age = r.age
	r.kept[key] = p
	for len(r.kept) > maxKept {
		var oldest name
		for k, q := range r.kept {
			if o := r.kept[oldest]; o == nil || q.age < o.age {
				oldest = k
			}
		}
		delete(r.kept, oldest)
	}
}

func (r *Reader) fetch(ctx context.Context, key name, total, first, count uint32) (*piece, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // ends the stream if reading stops early
	leader, err := r.leader(ctx)
	if err != nil {
		return nil, err
	}
	// One more than needed: the start of the next partition shows that the last one is complete.
	asked := min(max(count+1, aheadPartitions), total-first)
	stream, err := leader.ReadManifest(ctx, &wire.ReadManifestRequest{
		Run: string(key.run), SplitAttempt: key.attempt, First: first, Count: asked,
	})
	if err != nil {
		return nil, err
	}
	p := &piece{}
	bytes := 0
	for {
		m, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			p.last = first+asked == total
			break
		}
		if err != nil {
			return nil, err
		}
		p.chunks = append(p.chunks, chunk{first: m.GetFirst(), count: m.GetCount(), data: m.GetData()})
		if bytes += len(m.GetData()); bytes >= aheadBytes && p.holds(first, count) {
			break
		}
	}
	if !p.holds(first, count) {
		return nil, sheaf.Internal.New("the manifest does not contain them")
	}
	return p, nil
}

// holds reports whether p contains all of the partitions completely. The last one is complete if another
// begins after it or if the manifest ends there.
func (p *piece) holds(first, count uint32) bool {
	if len(p.chunks) == 0 || first < p.chunks[0].first {
		return false
	}
	last := first + count - 1
	for i := len(p.chunks) - 1; i >= 0; i-- {
		c := p.chunks[i]
		if c.count == 0 {
			continue
		}
		end := c.first + c.count - 1 // the last partition that begins in p
		return last < end || last == end && p.last
	}
	return false
}

func (p *piece) decode(first, count uint32) ([]*sheaf.Shard, error) {
	index := make([]shard.Extent, len(p.chunks))
	for i, c := range p.chunks {
		index[i] = shard.Extent{First: int(c.first), Count: int(c.count)}
	}
	from, to := shard.Select(index, int(first), int(count))
	chunks := make([][]byte, 0, to-from)
	for _, c := range p.chunks[from:to] {
		chunks = append(chunks, c.data)
	}
	list, err := shard.Decode(chunks, int(first), int(count))
	if err != nil {
		return nil, fmt.Errorf("decode the shards of partitions %d-%d: %w", first, first+count-1, err)
	}
	out := make([]*sheaf.Shard, len(list))
	for i := range list {
		out[i] = &list[i]
	}
	return out, nil
}
