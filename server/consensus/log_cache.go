package consensus

import (
	"sync"

	"github.com/hashicorp/raft"
)

const (
	// maxCacheEntries is the maximum number of log entries in memory. It is the size of raft's own cache.
	maxCacheEntries = 512
	// maxCacheBytes is the maximum size of these entries, which may have 64 KiB each. It covers some seconds of a busy
	// log. Raft's own cache has no such limit.
	maxCacheBytes = 4 << 20
)

// logCache keeps the latest entries in memory, for followers that lag slightly and for the state machine. Older entries
// are read from the store.
type logCache struct {
	store raft.LogStore

	mu    sync.RWMutex
	logs  []*raft.Log // without gaps, oldest first
	bytes int64
}

// GetLog returns an entry. Callers share the entries in memory.
func (r *logCache) GetLog(index uint64, l *raft.Log) error {
	r.mu.RLock()
	var found *raft.Log
	if n := uint64(len(r.logs)); n > 0 && index >= r.logs[0].Index && index-r.logs[0].Index < n {
		found = r.logs[index-r.logs[0].Index]
	}
	r.mu.RUnlock()
	if found != nil {
		*l = *found
		return nil
	}
	return r.store.GetLog(index, l)
}

// StoreLog appends one entry.
func (r *logCache) StoreLog(l *raft.Log) error { return r.StoreLogs([]*raft.Log{l}) }

// StoreLogs stores entries, and then keeps them in memory.
func (r *logCache) StoreLogs(logs []*raft.Log) error {
	if err := r.store.StoreLogs(logs); err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, l := range logs {
		if n := len(r.logs); n > 0 && l.Index != r.logs[n-1].Index+1 {
			r.evict(n) // after a gap, such as after a snapshot
		}
		r.logs = append(r.logs, l)
		r.bytes += entryBytes(l)
	}
	excess := 0
	for bytes := r.bytes; len(r.logs)-excess > maxCacheEntries || bytes > maxCacheBytes; excess++ {
		bytes -= entryBytes(r.logs[excess])
	}
	r.evict(excess)
	return nil
}

// evict removes the oldest n entries.
func (r *logCache) evict(n int) {
	for i, l := range r.logs[:n] {
		r.bytes -= entryBytes(l)
		r.logs[i] = nil
	}
	r.logs = r.logs[n:]
}

// DeleteRange removes the entries first to last from the store, and all entries from memory, because others may
// replace them.
func (r *logCache) DeleteRange(first, last uint64) error {
	r.mu.Lock()
	r.evict(len(r.logs))
	r.mu.Unlock()
	return r.store.DeleteRange(first, last)
}

// FirstIndex returns the index of the oldest entry, or 0 if there is none.
func (r *logCache) FirstIndex() (uint64, error) { return r.store.FirstIndex() }

// LastIndex returns the index of the latest entry, or 0 if there is none.
func (r *logCache) LastIndex() (uint64, error) { return r.store.LastIndex() }
