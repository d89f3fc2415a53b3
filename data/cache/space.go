package cache

const (
	// measureBytes is how much is fetched between two measurements of the disk.
	measureBytes = 256 << 10
	// minFileBytes is what the smallest file takes on a disk.
	minFileBytes = 4 << 10
	// diskShare is the inverse of the part of the available space that unused files may take. What a task will write is unknown.
	diskShare = 8
	// copiesPerFile is how much space a fetched file needs, in multiples of its size: itself, the task's copy, and an output with its copy.
	copiesPerFile = 4
)

// makeSpace evicts unused files before a fetch of size bytes, until the disk has space for the task that reads it, and the cache has
// only its share of it.
func (c *Cache) makeSpace(size int64) {
	if c.FreeSpace == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.unmeasured+size < measureBytes {
		return
	}
	c.unmeasured = 0
	free, err := c.FreeSpace()
	if err != nil {
		return // the fetch reports a disk that fails
	}
	available := free + c.bytes
	_ = c.evictTo(min(available/diskShare, available-copiesPerFile*size)) // likewise
}
