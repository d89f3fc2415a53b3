package split

import (
	"context"
	"strings"

	"github.com/sheaf-run/agent/data/cache"
	"github.com/sheaf-run/agent/data/shard"
	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/data/source/merged"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// minLocalBytes is the size below which moving a partition's input costs less than placing it alone.
	minLocalBytes = 128 << 10
	// maxLocalPartitions keeps the column within one message. Later partitions have no preference.
	maxLocalPartitions = 2 << 20
	// maxSamples is how many atoms of a shard are looked up.
	maxSamples = 16
)

// locator finds the node on which each partition would best run. That is only a hint, so after an error it names none.
type locator struct {
	inputs   map[string]*locatedInput // by name; without broadcasts
	isUseful bool                     // an input is stored on nodes
	column   wire.Locality
	indexes  map[sheaf.NodeID]uint32 // values of the column
}

type locatedInput struct {
	sheaf.Input
	stored *merged.Source // nil unless nodes store it

	// The latest lookup. Consecutive pieces and tuples have the same file.
	lastPath    string
	lastHolders map[sheaf.NodeID]int64
}

func newLocator(job *sheaf.Job, sources source.Config) *locator {
	l := &locator{inputs: map[string]*locatedInput{}, indexes: map[sheaf.NodeID]uint32{}}
	readsAll := job.Split == nil || job.Split.Columns() != nil && job.Split.Listed == nil && !job.HasSamples()
	if readsAll || job.IsDownstream() { // the leader finds the upstream outputs
		return l
	}
	for _, in := range job.WithoutBroadcasts().Inputs {
		located := &locatedInput{Input: in}
		if scheme, _, _ := strings.Cut(in.Source, "://"); !in.Latest && (scheme == "job" || scheme == "upload") {
			s, _ := source.Open(in.Source, sources) // the listing reports the error
			if cached, ok := s.(*cache.Source); ok {
				located.stored, _ = cached.Source.(*merged.Source)
			}
		}
		l.inputs[in.Name] = located
		l.isUseful = l.isUseful || located.stored != nil
	}
	return l
}

func (l *locator) close() {
	for _, in := range l.inputs {
		if in.stored != nil {
			_ = in.stored.Close() // only read
		}
	}
}

// add records the preference of the next shard.
func (l *locator) add(ctx context.Context, v *shard.View) {
	if !l.isUseful || v.Index >= maxLocalPartitions {
		return
	}
	node := l.prefer(ctx, v.Atoms)
	if node == "" {
		return
	}
	if l.indexes[node] == 0 {
		l.column.Nodes = append(l.column.Nodes, string(node))
		l.indexes[node] = uint32(len(l.column.Nodes))
	}
	for len(l.column.Partitions) < v.Index {
		l.column.Partitions = append(l.column.Partitions, 0)
	}
	l.column.Partitions = append(l.column.Partitions, l.indexes[node])
}

// prefer returns the node with at least half of a shard's bytes, or "". It looks at evenly spaced bytes, and so misses no large file.
func (l *locator) prefer(ctx context.Context, atoms []shard.Atom) (best sheaf.NodeID) {
	var total int64
	for i := range atoms {
		if l.inputs[atoms[i].Input] != nil {
			total += atoms[i].Size
		}
	}
	if total < minLocalBytes {
		return ""
	}
	votes := map[sheaf.NodeID]float64{}
	var offset, sampled int64
	for i := range atoms {
		a, in := &atoms[i], l.inputs[atoms[i].Input]
		if in == nil {
			continue
		}
		offset += a.Size
		samples := (offset*maxSamples+total/2)/total - sampled
		sampled += samples
		if samples == 0 || in.stored == nil {
			continue
		}
		if err := in.vote(ctx, a, float64(samples), votes); err != nil {
			l.isUseful = false
			return ""
		}
	}
	for node, n := range votes {
		if n >= maxSamples/2 {
			best = max(best, node)
		}
	}
	return best
}

func (in *locatedInput) rel(a *shard.Atom) string {
	return strings.TrimPrefix(strings.TrimPrefix(a.Path, in.Mount), "/")
}

// vote divides the samples of an atom among the nodes that store it.
func (in *locatedInput) vote(ctx context.Context, a *shard.Atom, samples float64, votes map[sheaf.NodeID]float64) (err error) {
	if a.Path != in.lastPath {
		if in.lastHolders, err = in.stored.Holders(ctx, in.rel(a), a.Dir); err != nil {
			return err
		}
		in.lastPath = a.Path
	}
	var total int64
	for _, bytes := range in.lastHolders {
		total += bytes
	}
	for node, bytes := range in.lastHolders {
		if node != "" && bytes > 0 {
			votes[node] += samples * float64(bytes) / float64(total)
		}
	}
	return nil
}

// result returns the column, or nil if no partition has a preference.
func (l *locator) result() *wire.Locality {
	if len(l.column.Partitions) == 0 {
		return nil
	}
	return &l.column
}
