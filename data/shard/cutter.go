package shard

import (
	"fmt"
	"math"

	"github.com/sheaf-run/agent/sheaf"
)

// cutter divides atoms, or tuples of atoms, into shards. They must arrive in their final order.
type cutter struct {
	rule          *Rule
	sink          func(*View) error
	stats         *Stats
	maxPartitions int // partitions

	view       View
	dataCount  int                 // number of data in view
	batchEnded bool                // a stable batch is complete
	paths      map[string]struct{} // in view, if a path can be in several tuples
	balancer   balancer
}

// put adds the next atom to the current shard, or to a new one.
func (c *cutter) put(a *Atom) error {
	if c.dataCount > 0 && c.isFull(a.Size, a.Size) {
		if err := c.flush(); err != nil {
			return err
		}
	}
	c.view.Atoms = append(c.view.Atoms, *a)
	c.view.Bytes += a.Size
	c.recordDatum(a.Size)
	if c.rule.stable {
		c.batchEnded = endsBatch(pathHash(0, a.Path), c.rule.batch)
	}
	return nil
}

// tuple adds the next datum.
func (c *cutter) tuple(key string, atoms []Atom) error {
	size, newBytes := int64(0), c.newBytes(atoms)
	for i := range atoms {
		size += atoms[i].Size
	}
	if c.dataCount > 0 && c.isFull(size, newBytes) {
		if err := c.flush(); err != nil {
			return err
		}
		newBytes = c.newBytes(atoms)
	}
	hash := uint64(0)
	for i := range atoms {
		c.paths[atoms[i].Path] = struct{}{}
		hash = pathHash(hash, atoms[i].Path)
	}
	v := &c.view
	v.Atoms = append(v.Atoms, atoms...)
	v.Ends = append(v.Ends, int32(len(v.Atoms)))
	v.Keys = append(v.Keys, key)
	v.Bytes += newBytes
	c.recordDatum(size)
	c.batchEnded = c.rule.stable && endsBatch(hash, c.rule.batch)
	return nil
}

// newBytes returns the total size of the atoms that are not in the shard yet.
func (c *cutter) newBytes(atoms []Atom) (bytes int64) {
	if c.paths == nil {
		c.paths = map[string]struct{}{}
	}
	for i := range atoms {
		_, ok := c.paths[atoms[i].Path]
		for j := 0; j < i && !ok; j++ {
			ok = atoms[j].Path == atoms[i].Path
		}
		if !ok {
			bytes += atoms[i].Size
		}
	}
	return bytes
}

func (c *cutter) recordDatum(size int64) {
	c.dataCount++
	c.balancer.add(size)
}

// isFull reports whether a partition with data must be closed before the next datum. The datum has size bytes, of which
// newBytes are not in the shard yet.
func (c *cutter) isFull(size, newBytes int64) bool {
	switch r := c.rule; {
	case r.partitions > 0:
		return c.balancer.isFull(size)
	case r.stable && (c.batchEnded || c.dataCount >= maxStableFactor*r.batch):
		return true
	case !r.stable && r.batch > 0 && c.dataCount >= r.batch:
		return true
	case r.maxBytes > 0:
		// Written to avoid overflow: a hostile source may claim any size.
		return newBytes > r.maxBytes-c.view.Bytes
	}
	return false
}

// startGroup closes the current group and begins the next.
func (c *cutter) startGroup(key string) error {
	if err := c.flush(); err != nil {
		return err
	}
	c.view.Key = key
	return nil
}

// flush emits the current shard, if it has atoms.
func (c *cutter) flush() error {
	if c.dataCount == 0 {
		return nil
	}
	s := c.stats
	if s.Partitions == c.maxPartitions {
		return tooManyPartitions("split", fmt.Sprintf("the split makes more than %d partitions", c.maxPartitions))
	}
	c.view.Index = s.Partitions
	if s.Bytes > math.MaxInt64-c.view.Bytes {
		return sheaf.Invalid.New("the sizes of all files together are too large").WithField("split").WithLimit("8 EiB").
			WithHint("narrow the glob")
	}
	s.Add(&c.view)
	if c.view.Ends != nil {
		c.view.hoistCommonKey()
	}
	err := c.sink(&c.view)
	c.view.reset()
	clear(c.paths)
	c.dataCount, c.batchEnded = 0, false
	c.balancer.nextPartition()
	return err
}

// balancer divides a known number of atoms of known total size into a known number of partitions of nearly equal size.
// It cuts where the partition is closest to its share of the remaining bytes.
type balancer struct {
	parts        int   // partitions left, including the current one
	atoms        int64 // atoms left
	bytes        int64 // bytes left, including those of the current partition
	currentAtoms int64 // atoms in the current partition
	currentBytes int64 // bytes in the current partition
}

// isFull reports whether the partition, which has an atom, ends before an atom of size bytes.
func (e *balancer) isFull(size int64) bool {
	switch {
	case e.parts <= 1:
		return false
	case e.atoms <= int64(e.parts-1):
		return true // keep one for each of the other partitions
	case e.bytes == e.currentBytes:
		return e.currentAtoms >= (e.currentAtoms+e.atoms)/int64(e.parts) // all remaining atoms are empty
	}
	missing := e.bytes/int64(e.parts) - e.currentBytes
	return missing <= 0 || size-missing > missing
}

func (e *balancer) add(size int64) {
	e.atoms--
	e.currentAtoms++
	e.currentBytes += size
}

func (e *balancer) nextPartition() {
	e.parts--
	e.bytes -= e.currentBytes
	e.currentAtoms, e.currentBytes = 0, 0
}
