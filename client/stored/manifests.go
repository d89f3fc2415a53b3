package stored

import (
	"slices"
	"sync"

	"github.com/sheaf-run/agent/data/output"
	"github.com/sheaf-run/agent/data/output/store"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// maxCachedBytes bounds the bytes of cached manifests: some 200,000 files. Files of a longer manifest are not
	// looked up; their readers check them against the manifest.
	maxCachedBytes = 32 << 20
	// maxCachedManifests bounds the number of cached manifests, and so the search for one.
	maxCachedManifests = 256
)

// manifestCache caches the manifests of the outputs whose files were requested last: the files of a result are
// fetched one by one.
type manifestCache struct {
	mu      sync.Mutex
	entries []cachedManifest // most recently used last
	bytes   int
}

type cachedManifest struct {
	run      sheaf.RunID
	key      store.Key
	manifest []byte // nil if it is longer than maxCachedBytes
}

// find returns the entry of a file in the manifest of an attempt, or nil.
func (m *manifestCache) find(run sheaf.RunID, st *store.Run, k store.Key, outputName, path string) *sheaf.File {
	manifest, ok := m.get(run, k)
	if !ok {
		rec, err := st.Record(k.Partition, k.Attempt)
		if err != nil {
			return nil
		}
		manifest = rec.Manifest
		m.put(cachedManifest{run, k, manifest})
	}
	return output.Search(manifest, outputName, path)
}

func (m *manifestCache) get(run sheaf.RunID, k store.Key) ([]byte, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for i, l := range slices.Backward(m.entries) {
		if l.run == run && l.key == k {
			m.entries = append(slices.Delete(m.entries, i, i+1), l)
			return l.manifest, true
		}
	}
	return nil, false
}

func (m *manifestCache) put(l cachedManifest) {
	if len(l.manifest) > maxCachedBytes {
		l.manifest = nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if slices.ContainsFunc(m.entries, func(h cachedManifest) bool { return h.run == l.run && h.key == l.key }) {
		return // another call cached it meanwhile
	}
	m.entries = append(m.entries, l)
	m.bytes += len(l.manifest)
	for m.bytes > maxCachedBytes || len(m.entries) > maxCachedManifests {
		m.bytes -= len(m.entries[0].manifest)
		m.entries = slices.Delete(m.entries, 0, 1)
	}
}
