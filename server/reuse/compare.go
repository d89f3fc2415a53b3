// Package reuse compares a run with earlier runs of its job. It finds the partitions that read the same data as a committed one, and
// explains why each of the others runs. It reads manifests by their fingerprints, and holds a limited part of them at a time. The state
// machine decides whether to reuse the outputs that this package finds.
package reuse

import (
	"context"
	"slices"

	"github.com/sheaf-run/agent/data/shard"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/state"
)

const (
	// blockLen is how many partitions of a run are compared at a time, with one pass over the earlier manifests for
	// each block: some 80 MB.
	blockLen = 1 << 20
	// maxSources is how many earlier runs are considered, newest first. A run that reused most of its outputs represents the runs before
	// it. Only outputs that none of these runs has are produced again.
	maxSources = 32
)

// Match is a range of partitions that read the same data as partitions of an earlier run, in the same order.
type Match struct {
	Source      *state.Run
	First       uint32
	Count       uint32
	SourceFirst uint32 // the source's partition that corresponds to First
}

// Chunks reads the chunks of manifests.
type Chunks interface {
	Chunk(r *state.Run, seq int) ([]byte, error)
}

// Nodes has what only the nodes know about committed outputs.
type Nodes struct {
	// StdoutComplete reports whether the stdout of a partition was kept completely. If bytes are missing, the partition runs again.
	StdoutComplete func(state.Origin) bool
	// CheckTraces compares the files that some runs have used on the nodes of this region. It returns the first difference or "", and the
	// runs among them in which a task had no trace.
	CheckTraces func([]*state.Run) (difference string, untraced []*state.Run)
	// CheckRegion has another region do that for its shares of some runs, and compare their secrets.
	CheckRegion func(region string, runs []*state.Run) *wire.CheckTracesReply
	// Probe returns the digest that a region would run now, and when the task's programs were modified there. It is nil for plans and
	// explanations, which fetch no images.
	Probe func(region string) (image string, programsMs int64, err error)
}

// Earlier returns the runs of a job whose manifests can be compared, newest first. It returns only runs created before the given run, or
// all if that is nil. A run with Rerun invalidates those before it, even if it did not succeed.
func Earlier(snap *state.Snapshot, namespace, name string, before *state.Run) []*state.Run {
	var all []*state.Run
	for r := range snap.RunsOfJob(namespace, name) {
		if before != nil && r.Created >= before.Created {
			break
		}
		if r.Share != nil { // its home reuses its outputs
			continue
		}
		if r.Rerun {
			all = nil
		}
		if r.Job.Reuse && r.Manifest.Sealed && r.Partitions != nil {
			all = append([]*state.Run{r}, all...)
		}
	}
	return all
}

// Sources returns the earlier runs that have outputs of the same task, at most maxSources.
func Sources(earlier []*state.Run, key [32]byte) []*state.Run {
	var all []*state.Run
	for _, r := range earlier {
		if c := r.Counts(); c.Succeeded+c.Reused > 0 && Key(r) == key && len(all) < maxSources {
			all = append(all, r)
		}
	}
	return all
}

// Compare finds outputs to reuse for a newly split run. It passes them to yield in ascending order, one block of partitions at a time. If
// several sources have a partition, the newest wins. With keep, the outputs come from at most that many runs.
//
// Compare does not read chunks that are identical to those of a source, so it reads no manifest if nothing has
// changed. Of other chunks it reads the fingerprints.
func Compare(ctx context.Context, chunks Chunks, snap *state.Snapshot, nodes Nodes, r *state.Run,
	yield func([]Match) error) error {
	sources := Sources(Earlier(snap, r.Job.Namespace, r.Job.Name, r), Key(r))
	chosen, err := chooseProducers(ctx, chunks, snap, nodes, r, sources)
	if err != nil {
		return err
	}
	if chosen == nil {
		return compare(ctx, chunks, snap, nodes, r, sources, yield)
	}
	origins := snap.Origins()
	return compare(ctx, chunks, snap, nodes, r, sources, func(found []Match) error {
		return yield(filterByProducer(origins, chosen, found))
	})
}

// compare is [Compare] with given sources.
func compare(ctx context.Context, chunks Chunks, snap *state.Snapshot, nodes Nodes, r *state.Run, sources []*state.Run,
	yield func([]Match) error) error {
	if len(sources) == 0 {
		return nil
	}
	m := newManifests(chunks, r.Job)
	id, err := m.loadStart(r)
	if err != nil || id == (shard.ID{}) {
		return err
	}
	n, available := int(r.Manifest.Partitions), newOutputs(snap, nodes, m)
	if r.IsDownstream() {
		available.upstream = snap.Upstream(r.Stage.Upstream, r.Links)
	}
	for first := 0; first < n; first += blockLen {
		b := newBlock(available, first, min(blockLen, n-first))
		if err := b.search(ctx, m, r, sources); err != nil {
			return err
		}
		if err := yield(b.matches()); err != nil {
			return err
		}
	}
	return nil
}

// search finds the block's partitions in the sources, each by the most exact method that it supports.
func (b *block) search(ctx context.Context, m manifests, r *state.Run, sources []*state.Run) error {
	var groups [byPrint + 1][]*state.Run
	for _, source := range sources {
		if b.addSource(source); m.method != byPrint {
			b.matchEqualChunks(r, source)
		}
		if b.remaining == 0 {
			return nil
		}
		pair, err := m.against(source)
		if err != nil {
			return err
		}
		groups[pair.method] = append(groups[pair.method], source)
		if pair.method != m.method || m.method == byPrint {
			continue
		}
		if b.wanted == nil {
			if err := b.index(ctx, m, r); err != nil {
				return err
			}
		}
		if err := m.all(ctx, source, b.offer); err != nil || b.remaining == 0 {
			return err
		}
	}
	for how := min(m.method+1, byPrint); how <= byPrint && b.remaining > 0; how++ {
		if len(groups[how]) == 0 {
			continue
		}
		if err := b.exclude(ctx, m.by(byPrint), r, slices.Concat(groups[:how]...)); err != nil {
			return err
		}
		if err := b.searchAll(ctx, m.by(how), r, groups[how]); err != nil {
			return err
		}
	}
	return nil
}

// exclude gives up the partitions whose fingerprints some sources have. A more exact method has found a change, or no output.
func (b *block) exclude(ctx context.Context, m manifests, r *state.Run, sources []*state.Run) error {
	if len(sources) == 0 {
		return nil
	}
	err := b.index(ctx, m, r)
	for i := 0; err == nil && i < len(sources); i++ {
		err = m.all(ctx, sources[i], func(_ int, id shard.ID) bool {
			for slot := b.wanted[id]; slot > 0; slot = b.next[slot-1] {
				b.excluded[slot-1] = true
			}
			delete(b.wanted, id)
			return true
		})
	}
	return err
}

// searchAll searches sources that have one method.
func (b *block) searchAll(ctx context.Context, m manifests, r *state.Run, sources []*state.Run) error {
	if m.method == byPrint {
		b.outputs.trusted = m.trusted
	}
	if err := b.index(ctx, m, r); err != nil {
		return err
	}
	for _, source := range sources {
		if m.method == byPrint && !m.trusted(source) {
			continue
		}
		b.addSource(source)
		if err := m.all(ctx, source, b.offer); err != nil || b.remaining == 0 {
			return err
		}
	}
	return nil
}

// block is a range of partitions of a run, with the runs that read the same data.
type block struct {
	outputs   outputs
	first     int
	remaining int                 // not found yet
	wanted    map[shard.ID]uint32 // by key, its first partition not found yet, plus 1; nil until read
	next      map[uint32]uint32   // the next partition with the same key, plus 1
	sources   []*state.Run
	locations []location // by index in the block
	excluded  []bool     // likewise
}

// location identifies a matching partition: the index in sources plus 1, and the partition there.
type location struct{ source, partition uint32 }

func newBlock(origins outputs, first, n int) *block {
	return &block{outputs: origins, first: first, remaining: n, locations: make([]location, n), excluded: make([]bool, n)}
}

func (b *block) len() int { return len(b.locations) }

// index reads the IDs of the partitions that were not found yet.
func (b *block) index(ctx context.Context, m manifests, r *state.Run) error {
	b.wanted, b.next = make(map[shard.ID]uint32, b.remaining), map[uint32]uint32{}
	return m.each(ctx, r, b.first, b.len(), b.want)
}

func (b *block) want(p int, id shard.ID) bool {
	i := uint32(p - b.first)
	if b.locations[i].source > 0 || b.excluded[i] {
		return true
	}
	if same, ok := b.wanted[id]; ok {
		b.next[i] = same
	}
	b.wanted[id] = i + 1
	return true
}

func (b *block) addSource(source *state.Run) { b.sources = append(b.sources, source) }

func (b *block) markFound(i, q uint32) {
	b.locations[i] = location{uint32(len(b.sources)), q}
	b.remaining--
}

// matchEqualChunks finds the partitions in chunks that the newest source also has, at the same position. A chunk holds the fingerprints of
// all partitions that begin in it, and the number of the first one.
func (b *block) matchEqualChunks(r, source *state.Run) {
	sourceChunks := source.Manifest.Chunks
	for seq := r.ChunkIndex(b.first); seq < min(len(r.Manifest.Chunks), len(sourceChunks)); seq++ {
		c := &r.Manifest.Chunks[seq]
		if int(c.First) >= b.first+b.len() {
			return
		}
		if c.Digest != sourceChunks[seq].Digest || c.First != sourceChunks[seq].First || c.Count != sourceChunks[seq].Count {
			continue
		}
		for p := max(int(c.First), b.first); p < min(int(c.First+c.Count), b.first+b.len()); p++ {
			if i := p - b.first; b.locations[i].source == 0 && b.outputs.available(source, p) && b.outputs.mayHaveInput(p, source, p) {
				b.markFound(uint32(i), uint32(p))
			}
		}
	}
}

// offer reports that partition q of the newest source has an ID. It returns whether partitions are left.
func (b *block) offer(q int, id shard.ID) bool {
	slot := b.wanted[id]
	for slot > 0 && b.locations[slot-1].source > 0 {
		slot = b.next[slot-1]
	}
	if slot == 0 || !b.outputs.available(b.sources[len(b.sources)-1], q) {
		return true
	}
	for ; slot > 0; slot = b.next[slot-1] {
		if b.locations[slot-1].source == 0 && b.outputs.mayHaveInput(b.first+int(slot)-1, b.sources[len(b.sources)-1], q) {
			b.markFound(slot-1, uint32(q))
		}
	}
	return b.remaining > 0
}

// matches joins the partitions that were found into ranges.
func (b *block) matches() []Match {
	var all []Match
	for i, f := range b.locations {
		if f.source == 0 {
			continue
		}
		p, source := uint32(b.first+i), b.sources[f.source-1]
		if n := len(all) - 1; n >= 0 && all[n].Source == source && all[n].First+all[n].Count == p &&
			all[n].SourceFirst+all[n].Count == f.partition {
			all[n].Count++
			continue
		}
		all = append(all, Match{source, p, 1, f.partition})
	}
	return all
}
