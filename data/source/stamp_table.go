package source

import (
	"encoding/binary"
	"os"
	"sync"

	"github.com/sheaf-run/agent/internal/durable"
)

// recordSize is that of a key and its stamp.
const recordSize = 16

// StampTable keeps the cache of stamps in a file, so that a later process reads only the files that have changed. It ignores errors, after
// which files are read again. A nil table keeps nothing.
type StampTable struct {
	Path string

	loaded sync.Once
	mu     sync.Mutex
	added  []byte // records that the file lacks
}

func (t *StampTable) load() {
	if t == nil {
		return
	}
	t.loaded.Do(func() {
		records, _ := os.ReadFile(t.Path)
		stamps.mu.Lock()
		defer stamps.mu.Unlock()
		for ; len(records) >= recordSize; records = records[recordSize:] {
			stamps.put(binary.LittleEndian.Uint64(records), binary.LittleEndian.Uint64(records[8:]))
		}
	})
}

func (t *StampTable) add(key, stamp uint64) {
	if t == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.added = binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(t.added, key), stamp)
}

// flush appends the new records. A table that is larger than the cache loses its older half.
func (t *StampTable) flush() {
	if t == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.added) == 0 {
		return
	}
	records := t.added
	t.added = nil
	f, err := os.OpenFile(t.Path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return
	}
	end := info.Size() - info.Size()%recordSize // a full disk may have cut the last record
	if end < 2*maxCachedStamps*recordSize {
		_, _ = f.WriteAt(records, end)
		return
	}
	newer := make([]byte, maxCachedStamps*recordSize)
	if _, err := f.ReadAt(newer, end-int64(len(newer))); err == nil {
		_ = durable.Replace(t.Path, append(newer, records...))
	}
}
