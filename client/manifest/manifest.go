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
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// readAheadBytes is how much one call reads beyond the request: ten chunks hold tens of thousands of small
	// shards.
	readAheadBytes = 640 << 10
	// readAheadPartitions is how many partitions a call requests; it stops reading at readAheadBytes.
	readAheadPartitions = 1 << 16
	// maxCached bounds the runs with a cached piece.
	maxCached = 8
)

// Leader returns the servers' leader, and waits until there is one.
type Leader func(ctx context.Context) (wire.ServersClient, error)

// Reader reads manifests. Its methods may be called concurrently.
type Reader struct {
	leader Leader

	mu    sync.Mutex
	cache map[cacheKey]*piece
	clock uint64
}

type cacheKey struct {
	run     sheaf.RunID
	attempt uint32
}

// piece is a sequence of consecutive chunks.
type piece struct {
	chunks   []chunk
	last     bool // the manifest ends with the last chunk
	lastUsed uint64
}

type chunk struct {
	first, count uint32 // the partitions that begin in it
	data         []byte
}

// New returns a reader.
func New(leader Leader) *Reader { return &Reader{leader: leader, cache: map[cacheKey]*piece{}} }

// Shards reads count shards from first on. The manifest was sealed by a run's split attempt with total
// partitions.
func (r *Reader) Shards(ctx context.Context, run sheaf.RunID, attempt, total, first, count uint32) ([]*sheaf.Shard, error) {
	if count == 0 || uint64(first)+uint64(count) > uint64(total) {
		return nil, sheaf.Internal.Errorf("run %s has %d partitions, and %d+%d were assigned", run, total, first, count)
	}
	key := cacheKey{run, attempt}
	r.mu.Lock()
	p := r.cache[key]
	if p != nil {
		r.clock++
		p.lastUsed = r.clock
	}
	r.mu.Unlock()
	if p == nil || !p.contains(first, count) {
		var err error
		if p, err = r.fetch(ctx, key, total, first, count); err != nil {
			return nil, fmt.Errorf("read the shards of partitions %d-%d: %w", first, first+count-1, err)
		}
		r.put(key, p)
	}
	return p.decode(first, count)
}

// Forget drops the cached pieces of a run.
func (r *Reader) Forget(run sheaf.RunID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for k := range r.cache {
		if k.run == run {
			delete(r.cache, k)
		}
	}
}

func (r *Reader) put(key cacheKey, p *piece) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.clock++
	p.lastUsed = r.clock
	r.cache[key] = p
	for len(r.cache) > maxCached {
		var oldest cacheKey
		for k, q := range r.cache {
			o := r.cache[oldest]
			if o == nil || q.lastUsed < o.lastUsed {
				oldest = k
			}
		}
		delete(r.cache, oldest)
	}
}

func (r *Reader) fetch(ctx context.Context, key cacheKey, total, first, count uint32) (*piece, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // ends the stream if reading stops early
	leader, err := r.leader(ctx)
	if err != nil {
		return nil, err
	}
	// One more than needed: the start of the next partition shows that the last one is complete.
	requested := min(max(count+1, readAheadPartitions), total-first)
	stream, err := leader.ReadManifest(ctx, &wire.ReadManifestRequest{
		Run: string(key.run), SplitAttempt: key.attempt, First: first, Count: requested,
	})
	if err != nil {
		return nil, err
	}
	p := &piece{}
	bytes := 0
	for {
		m, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			p.last = first+requested == total
			break
		}
		if err != nil {
			return nil, err
		}
		p.chunks = append(p.chunks, chunk{first: m.GetFirst(), count: m.GetCount(), data: m.GetData()})
		bytes += len(m.GetData())
		if bytes >= readAheadBytes && p.contains(first, count) {
			break
		}
	}
	if !p.contains(first, count) {
		return nil, sheaf.Internal.New("the manifest does not contain them")
	}
	return p, nil
}

// contains reports whether p contains all of the partitions completely. The last one is complete if another
// begins after it or if the manifest ends there.
func (p *piece) contains(first, count uint32) bool {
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
