package shard

import (
	"fmt"
	"sort"
	"sync"

	"github.com/klauspost/compress/zstd"

	"github.com/sheaf-run/agent/sheaf"
)

var decoder = sync.OnceValue(func() *zstd.Decoder {
	d, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(0), zstd.WithDecoderMaxMemory(MaxChunk), zstd.WithDecoderMaxWindow(128<<10),
		zstd.WithDecoderLowmem(true))
	if err != nil {
		panic("shard: zstd options: " + err.Error())
	}
	return d
})

// Extent is the index entry of a chunk.
type Extent struct{ First, Count int }

// Select returns the chunks that contain the partitions first to first+count-1: index positions from up to, but not
// including, to.
func Select(index []Extent, first, count int) (from, to int) {
	return SelectFunc(len(index), func(i int) Extent { return index[i] }, first, count)
}

// SelectFunc is [Select] for an index of n chunks that is not a slice.
func SelectFunc(n int, extentAt func(i int) Extent, first, count int) (from, to int) {
	if count <= 0 {
		return 0, 0
	}
	// If no partition begins in a chunk, its First is the next partition to begin.
	from = sort.Search(n, func(i int) bool { e := extentAt(i); return e.First+e.Count > first })
	to = from + sort.Search(n-from, func(i int) bool { return extentAt(from+i).First >= first+count })
	for to < n && extentAt(to).Count == 0 {
		to++ // the last wanted partition continues in it
	}
	return from, to
}

// Decode reads the partitions first to first+count-1 from the chunks returned by [Select], in order. It fails if a
// chunk is corrupt or a partition is incomplete.
func Decode(chunks [][]byte, first, count int) ([]sheaf.Shard, error) {
	shards := make([]sheaf.Shard, 0, min(count, 1024))
	err := Scan(chunks, first, count, func(v *View) error {
		shards = append(shards, v.Shard())
		return nil
	})
	return shards, err
}

// Scan is [Decode] with one shard at a time. It reuses the view's slices after yield returns; the strings stay valid.
func Scan(chunks [][]byte, first, count int, yield func(*View) error) error {
	var v partialShard
	next, open := first, false // the next wanted partition; whether v has its beginning
	for i, data := range chunks {
		wrap := func(err error) error { return fmt.Errorf("chunk %d of %d: %w", i, len(chunks), err) }
		c, err := openChunk(data)
		if err != nil {
			return wrap(err)
		}
		if open != (c.started == 0) || open && (c.first != next+1 || c.priorAtoms != uint64(len(v.Atoms))) || !open && c.priorAtoms != 0 {
			return fmt.Errorf("chunk %d of %d: %w: it does not follow the one before", i, len(chunks), errCorrupt)
		}
		for n := range max(c.started, 1) {
			index := c.first + n
			if c.started == 0 {
				index = next
			}
			wanted := index == next && index < first+count
			if err := c.readShard(&v, wanted, open); err != nil {
				return wrap(err)
			}
			if !wanted {
				continue
			}
			v.Index = index
			if c.open && n == max(c.started, 1)-1 {
				open = true
				continue
			}
			open = false
			if err := v.complete(); err != nil {
				return wrap(err)
			}
			if err := yield(&v.View); err != nil {
				return err
			}
			next++
		}
		if err := c.checkEnd(); err != nil {
			return wrap(err)
		}
	}
	if next < first+count || open {
		return fmt.Errorf("%w: partition %d is incomplete", errCorrupt, next)
	}
	return nil
}

// partialShard is a partially read shard.
type partialShard struct {
	View
	ends     []int32
	names    []string // key of each complete datum
	hasNames bool     // at least one name is not empty
}

// complete checks the data of a completely read shard.
func (p *partialShard) complete() error {
	switch {
	case len(p.ends) == 0 || int(p.ends[len(p.ends)-1]) != len(p.Atoms):
		return errCorrupt
	case len(p.ends) == len(p.Atoms):
		p.Ends = nil
	default:
		p.Ends = p.ends
	}
	p.Keys = p.Keys[:0]
	if p.hasNames {
		p.Keys = p.names
	}
	p.Bytes = distinctBytes(p.Atoms)
	return nil
}

// chunk is a decompressed chunk, read shard by shard.
type chunk struct {
	first, started int
	open           bool
	priorAtoms     uint64 // atoms in earlier chunks, of a partition that continues here
	inputs         []string
	col            [numColumns]cursor

	path     []byte // of the last atom
	spare    []byte // buffer for the next path
	mtime    int64
	key      []byte
	name     []byte // the last key of a datum
	expanded int
}

func openChunk(data []byte) (*chunk, error) {
	if len(data) == 0 || len(data) > MaxChunk {
		return nil, fmt.Errorf("%w: a chunk of %d bytes", errCorrupt, len(data))
	}
	raw := data[1:]
	switch data[0] {
	case packedRaw:
	case packedZstd:
		var err error
		if raw, err = decoder().DecodeAll(raw, nil); err != nil {
			return nil, fmt.Errorf("%w: %w", errCorrupt, err)
		}
	default:
		return nil, fmt.Errorf("%w, or written by a later version: a chunk of kind %d", errCorrupt, data[0])
	}
	head := cursor{rest: raw}
	c := &chunk{}
	first, started, open, before, inputs := head.uint(), head.uint(), head.uint(), head.uint(), head.uint()
	if first > sheaf.MaxPartitions || started > sheaf.MaxPartitions || open > 1 || inputs > uint64(len(raw)) {
		return nil, errCorrupt
	}
	c.first, c.started, c.open, c.priorAtoms = int(first), int(started), open == 1, before
	for range inputs {
		c.inputs = append(c.inputs, string(head.bytes(head.uint())))
	}
	for i := range c.col {
		if i != colPrints || len(head.rest) > 0 {
			c.col[i].rest = head.bytes(head.uint())
		}
	}
	if head.failed || len(head.rest) > 0 || started > uint64(len(c.col[colShards].rest)) {
		return nil, errCorrupt
	}
	return c, nil
}

// readShard reads the next shard, or adds the next piece to v if more is set. It skips a shard that is not wanted.
func (c *chunk) readShard(v *partialShard, wanted, more bool) error {
	if !more {
		clear(v.Atoms)
		clear(v.names)
		v.Atoms, v.ends, v.names, v.hasNames, v.Key, v.Print = v.Atoms[:0], v.ends[:0], v.names[:0], false, "", Fingerprint{}
	}
	atoms := c.col[colShards].uint()
	if c.started > 0 {
		keys := &c.col[colKeys]
		shared := keys.uint()
		if shared > uint64(len(c.key)) {
			return errCorrupt
		}
		c.key = append(c.key[:shared], keys.bytes(keys.uint())...)
		c.expanded += len(c.key)
		if c.expanded > maxExpanded {
			return errCorrupt
		}
		if wanted {
			v.Key = string(c.key)
		}
		if prints := &c.col[colPrints]; len(prints.rest) > 0 {
			if print := prints.bytes(uint64(len(v.Print))); wanted && print != nil {
				v.Print = Fingerprint(print)
			}
		}
	}
	if atoms == 0 || atoms > uint64(len(c.col[colKinds].rest)) {
		return errCorrupt // each atom takes a byte there
	}
	for range atoms {
		a, kind, err := c.readAtom(wanted)
		if err != nil {
			return err
		}
		name := ""
		if kind&kindName != 0 {
			if name, err = c.readDatumKey(wanted); err != nil {
				return err
			}
		}
		if !wanted {
			continue
		}
		v.Atoms = append(v.Atoms, a)
		if kind&kindEnds != 0 {
			v.ends, v.names = append(v.ends, int32(len(v.Atoms))), append(v.names, name)
			v.hasNames = v.hasNames || name != ""
		} else if name != "" {
			return errCorrupt
		}
	}
	return nil
}

// readDatumKey reads the key of a datum.
func (c *chunk) readDatumKey(wanted bool) (string, error) {
	names := &c.col[colNames]
	shared := names.uint()
	if shared > uint64(len(c.name)) {
		return "", errCorrupt
	}
	c.name = append(c.name[:shared], names.bytes(names.uint())...)
	c.expanded += len(c.name)
	if len(c.name) > maxPath || c.expanded > maxExpanded {
		return "", errCorrupt
	}
	if !wanted {
		return "", nil
	}
	return string(c.name), nil
}

func (c *chunk) readAtom(wanted bool) (a Atom, kind byte, err error) {
	kind = c.col[colKinds].bytes(1)[0]
	a.Dir = kind&kindDir != 0
	if in := c.col[colInputs].uint(); in < uint64(len(c.inputs)) {
		a.Input = c.inputs[in]
	} else {
		return a, 0, errCorrupt
	}
	a.Size = int64(c.col[colSizes].uint())
	tags := &c.col[colTags]
	switch {
	case kind&kindTree != 0:
		if sum := tags.bytes(32); wanted && sum != nil {
			a.Tag = unpackTree(sum)
		}
	case kind&kindTag != 0:
		if tag := tags.bytes(tags.uint()); wanted {
			a.Tag = string(tag)
		}
	default:
		c.mtime += c.col[colTimes].int()
		a.MTime = c.mtime
	}
	prefix, suffix, middleLen := c.col[colPrefix].uint(), c.col[colSuffix].uint(), c.col[colMiddleLen].uint()
	if last := uint64(len(c.path)); prefix > last || suffix > last-prefix {
		return a, 0, errCorrupt
	}
	middle := c.col[colMiddle].bytes(middleLen)
	tail := c.path[len(c.path)-int(suffix):]
	size := int(prefix) + len(middle) + len(tail)
	c.expanded += size
	if size > maxPath || c.expanded > maxExpanded || a.Size < 0 {
		return a, 0, errCorrupt
	}
	c.path, c.spare = append(append(append(c.spare[:0], c.path[:prefix]...), middle...), tail...), c.path
	if wanted {
		a.Path = string(c.path)
	}
	return a, kind, nil
}

// checkEnd checks that a chunk was read to its end without errors.
func (c *chunk) checkEnd() error {
	for i := range c.col {
		if c.col[i].failed || len(c.col[i].rest) > 0 {
			return errCorrupt
		}
	}
	return nil
}

// Count returns the number of partitions in a manifest.
func Count(chunks [][]byte) (int, error) {
	if len(chunks) == 0 {
		return 0, nil
	}
	last, err := openChunk(chunks[len(chunks)-1])
	if err != nil {
		return 0, err
	}
	return last.first + last.started, nil
}
