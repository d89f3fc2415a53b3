package swarm

import (
	"context"
	"crypto/sha256"
	"io"
	"iter"
	"sort"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// File is a file to fetch.
type File struct {
	// Key is the same for all readers. It must cover the runs of the parts, so that files of two namespaces differ.
	Key   [sha256.Size]byte
	Parts []Part
	// Activity is common to the files of one input.
	Activity *Activity
	// Connect opens the stream to the holder of the first part.
	Connect func(ctx context.Context) (wire.Nodes_SwarmClient, error)
	// Open reads a range of a part from a peer or, without one, from its holder.
	Open func(ctx context.Context, peer sheaf.NodeID, part int, offset, length int64) (io.ReadCloser, error)
	// Verify reads the whole content, and fails if it is corrupt.
	Verify func(content io.Reader) error
}

// Part is a range of a file that one node stores.
type Part struct {
	Start, Size int64
	Run         sheaf.RunID // whoever may read its outputs may read the part
	IsLocal     bool
}

// piece is a range within one part.
type piece struct {
	part           int
	offset, length int64
}

func (f *File) size() int64 {
	last := f.Parts[len(f.Parts)-1]
	return last.Start + last.Size
}

func (f *File) blockSize() int64 { return max(minBlockBytes, (f.size()+maxBlocks-1)/maxBlocks) }

// blocksAt returns the blocks that a range of the file touches. It must not be empty.
func (f *File) blocksAt(offset, length int64) blockSet {
	first, last := offset/f.blockSize(), (offset+length-1)/f.blockSize()
	return blockRange(int(first), int(last-first)+1)
}

// localBlocks returns the blocks whose parts are all on this node.
func (f *File) localBlocks() blockSet {
	local := f.blocksAt(0, f.size())
	for _, p := range f.Parts {
		if !p.IsLocal && p.Size > 0 {
			local = local.without(f.blocksAt(p.Start, p.Size))
		}
	}
	return local
}

// pieces divides a range of blocks at the ends of parts.
func (f *File) pieces(first, count int) iter.Seq[piece] {
	from, to := int64(first)*f.blockSize(), int64(first+count)*f.blockSize()
	return func(yield func(piece) bool) {
		i := sort.Search(len(f.Parts), func(i int) bool { return f.Parts[i].Start+f.Parts[i].Size > from })
		for ; i < len(f.Parts) && f.Parts[i].Start < to; i++ {
			p := f.Parts[i]
			start, end := max(from, p.Start), min(to, p.Start+p.Size)
			if end > start && !yield(piece{i, start - p.Start, end - start}) {
				return
			}
		}
	}
}
