package source

import (
	"context"
	"encoding/binary"
	"os"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/singleflight"

	"github.com/sheaf-run/agent/internal/durable"
	"github.com/sheaf-run/agent/internal/fileversion"
)

const (
	// versionBytes is the size of a stored version, with the hash of its path.
	versionBytes = 6 * 8
	// maxVersions bounds each of the table's two generations to about 120 MB.
	maxVersions = 1 << 21
	// minObsolete is how many records the file may have beyond twice those that count.
	minObsolete = 1 << 12
)

// VersionTable has a record for each local file that a listing has seen, and keeps them in a file. It ignores errors of that, after which
// files are read again. Its methods may be called concurrently.
type VersionTable struct {
	Path string // "" keeps nothing

	loaded   sync.Once
	listings atomic.Uint32
	reads    singleflight.Group // of large files
	large    fileversion.Reader

	mu            sync.Mutex
	recent, older map[uint64]version // by the hashes of paths
	queued        map[string]uint64  // those hashes, by the paths in large
	added         []byte             // records that the file lacks
	stored        int                // records in the file
}

// version is a [fileversion.Record] without its time.
type version struct {
	size            int64
	key, digest, id uint64
	isWeak          bool
	listing         uint32 // the last one that has read it; not stored
}

func (v version) record() fileversion.Record {
	return fileversion.Record{Size: v.size, Key: v.key, Digest: v.digest, ID: v.id}
}

func (t *VersionTable) load() {
	t.loaded.Do(func() {
		t.recent, t.queued, t.large.Read = map[uint64]version{}, map[string]uint64{}, t.readLarge
		data, _ := os.ReadFile(t.Path)
		for t.stored = len(data) / versionBytes; len(data) >= versionBytes; data = data[versionBytes:] {
			field := func(i int) uint64 { return binary.LittleEndian.Uint64(data[8*i:]) }
			if v := (version{size: int64(field(1)), key: field(2), digest: field(3), isWeak: field(4) != 0, id: field(5)}); v.id != 0 {
				t.remember(field(0), v)
			}
		}
	})
}

func appendVersion(b []byte, hash uint64, v version) []byte {
	var weak uint64
	if v.isWeak {
		weak = 1
	}
	for _, field := range [...]uint64{hash, uint64(v.size), v.key, v.digest, weak, v.id} {
		b = binary.LittleEndian.AppendUint64(b, field)
	}
	return b
}

// find returns the version of a path, or zero. t.mu is held.
func (t *VersionTable) find(hash uint64) version {
	v, ok := t.recent[hash]
	if !ok {
		if v, ok = t.older[hash]; ok {
			t.remember(hash, v)
		}
	}
	return v
}

func (t *VersionTable) remember(hash uint64, v version) {
	if len(t.recent) == maxVersions {
		t.recent, t.older = map[uint64]version{}, t.recent
	}
	t.recent[hash] = v
}

func (t *VersionTable) get(hash uint64) version {
	t.load()
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.find(hash)
}

func (t *VersionTable) put(hash uint64, v version) {
	t.mu.Lock()
	defer t.mu.Unlock()
	old := t.find(hash)
	if old.key == v.key && old.id == v.id && v.digest == 0 { // it has been read meanwhile
		v.digest = old.digest
	}
	if old.listing = v.listing; old != v && t.Path != "" {
		t.added = appendVersion(t.added, hash, v)
	}
	t.remember(hash, v)
}

// flush appends the new records, or rewrites the file if most of it is obsolete.
func (t *VersionTable) flush() {
	t.mu.Lock()
	defer t.mu.Unlock()
	added := t.added
	if len(added) == 0 {
		return
	}
	t.added = nil
	if t.stored+len(added)/versionBytes > 2*(len(t.recent)+len(t.older))+minObsolete {
		var all []byte
		for _, generation := range []map[uint64]version{t.older, t.recent} {
			for hash, v := range generation {
				all = appendVersion(all, hash, v)
			}
		}
		if durable.Replace(t.Path, all) == nil {
			t.stored = len(all) / versionBytes
			return
		}
	}
	f, err := os.OpenFile(t.Path, os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return
	}
	defer f.Close()
	if _, err := f.WriteAt(added, int64(t.stored)*versionBytes); err == nil { // a full disk may have cut the last record
		t.stored += len(added) / versionBytes
	}
}

// queue has a large file read while tasks run.
func (t *VersionTable) queue(host string, hash uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if _, isQueued := t.queued[host]; !isQueued && len(t.queued) < maxVersions {
		t.queued[host] = hash
		t.large.Add(host)
	}
}

func (t *VersionTable) readLarge(ctx context.Context, host string) {
	t.mu.Lock()
	hash := t.queued[host]
	t.mu.Unlock()
	if t.complete(ctx, host, hash); ctx.Err() == nil {
		t.mu.Lock()
		defer t.mu.Unlock()
		delete(t.queued, host)
	}
}

// complete adds the digest to the record of a file, unless the file has changed.
func (t *VersionTable) complete(ctx context.Context, host string, hash uint64) {
	_, _, _ = t.reads.Do("complete "+host, func() (any, error) {
		before := t.get(hash)
		info, err := os.Lstat(host)
		if err != nil || !info.Mode().IsRegular() {
			return nil, err
		}
		r, err := fileversion.Complete(ctx, fileversion.File{Path: host, Info: info}, before.record(), nil)
		if v := t.get(hash); v.key == r.Key && v.id == r.ID && r.Digest != 0 {
			v.digest = r.Digest
			t.put(hash, v)
			t.flush()
		}
		return nil, err
	})
}

// NoteTasks says whether this node runs tasks. Large files are read only meanwhile. t may be nil.
func (t *VersionTable) NoteTasks(areRunning bool) {
	switch {
	case t == nil:
	case areRunning:
		t.large.Start()
	default:
		t.large.Abort()
	}
}
