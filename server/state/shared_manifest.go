package state

import (
	"crypto/sha256"

	"github.com/sheaf-run/agent/server/state/table"
)

// SharedChunk is a chunk of the manifest that another region gets.
type SharedChunk struct {
	First, Count uint32
	// Index is the chunk's position in the run's manifest. It is -1 for a placeholder, which stands for partitions that the region never
	// runs, so that the others keep their numbers. Its data are the root of the run's manifest.
	Index int
}

// SharedChunks returns the chunks of a sealed manifest for a region.
func (r *Run) SharedChunks(region string) (list []SharedChunk) {
	isWithheld := false
	for i, c := range r.Manifest.Chunks {
		if c.Count > 0 && r.Spread != nil && r.Spread.IsPrivate { // without a count, it continues the partition before
			part := r.Spread.PartAt(int(c.First))
			isWithheld = part.Bound && part.Region != region
		}
		switch last := len(list) - 1; {
		case !isWithheld:
			list = append(list, SharedChunk{c.First, c.Count, i})
		case last >= 0 && list[last].Index < 0:
			list[last].Count += c.Count
		default:
			list = append(list, SharedChunk{c.First, c.Count, -1})
		}
	}
	return list
}

// SharedRoot returns the root of [Run.SharedChunks].
func (r *Run) SharedRoot(region string) table.Digest {
	if !r.Manifest.Sealed || r.Spread == nil || !r.Spread.IsPrivate {
		return r.Manifest.Root
	}
	root, placeholder := sha256.New(), sha256.Sum256(r.Manifest.Root[:])
	for _, c := range r.SharedChunks(region) {
		digest := table.Digest(placeholder)
		if c.Index >= 0 {
			digest = r.Manifest.Chunks[c.Index].Digest
		}
		_, _ = root.Write(digest[:]) // never fails
	}
	return table.Digest(root.Sum(nil))
}
