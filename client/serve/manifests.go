package serve

import (
	"bytes"
	"cmp"
	"slices"
	"strings"
	"sync"

	"github.com/sheaf-run/agent/data/output/store"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// maxListed bounds the bytes of cached manifests: some 200,000 files. Files of a longer manifest are not
	// looked up; their readers check them against the manifest.
	maxListed = 32 << 20
	// maxHeld bounds the number of cached manifests, and so the search for one.
	maxHeld = 256
)

// manifests caches the manifests of the outputs whose files were requested last: the files of a result are
// fetched one by one.
type manifests struct {
	mu    sync.Mutex
	held  []listing // most recently used last
	bytes int
}

type listing struct {
	run      sheaf.RunID
	key      store.Key
	manifest []byte // nil if it is longer than maxListed
}

// find returns the entry of a file in the manifest of an attempt, or nil.
func (m *manifests) find(run sheaf.RunID, st *store.Run, k store.Key, output, path string) *sheaf.File {
	manifest, ok := m.get(run, k)
	if !ok {
		rec, err := st.Record(k.Partition, k.Attempt)
		if err != nil {
			return nil
		}
		manifest = rec.Manifest
		m.keep(listing{run, k, manifest})
	}
	return lookUp(manifest, output, path)
}

func (m *manifests) get(run sheaf.RunID, k store.Key) ([]byte, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for i := len(m.held) - 1; i >= 0; i-- {
		if l := m.held[i]; l.run == run && l.key == k {
			m.held = append(slices.Delete(m.held, i, i+1), l)
			return l.manifest, true
		}
	}
	return nil, false
}

func (m *manifests) keep(l listing) {
	if len(l.manifest) > maxListed {
		l.manifest = nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if slices.ContainsFunc(m.held, func(h listing) bool { return h.run == l.run && h.key == l.key }) {
		return // another call cached it meanwhile
	}
	m.held = append(m.held, l)
	m.bytes += len(l.manifest)
	for m.bytes > maxListed || len(m.held) > maxHeld {
		m.bytes -= len(m.held[0].manifest)
		m.held = slices.Delete(m.held, 0, 1)
	}
}

// lookUp finds a file in a manifest. The lines are sorted by output, then path.
func lookUp(manifest []byte, output, path string) *sheaf.File {
	for len(manifest) > 0 {
		middle := len(manifest) / 2
		from, end := bytes.LastIndexByte(manifest[:middle], '\n')+1, len(manifest)
		if i := bytes.IndexByte(manifest[middle:], '\n'); i >= 0 {
			end = middle + i + 1
		}
		var f sheaf.File
		if f.UnmarshalJSON(manifest[from:end]) != nil {
			return nil
		}
		switch order := cmp.Or(strings.Compare(f.Output, output), strings.Compare(f.Path, path)); {
		case order < 0:
			manifest = manifest[end:]
		case order > 0:
			manifest = manifest[:from]
		case f.Link != "":
			return nil
		default:
			return &f
		}
	}
	return nil
}
