package trace

import (
	"path/filepath"

	"github.com/sheaf-run/agent/userfiles/deps"
)

// readElsewhere notes that a task reads an existing file in a cache or a system directory.
func (r *recorder) readElsewhere(n name, follow bool) {
	if n.path == "" || r.kind == OnCopies || r.isFull() {
		return
	}
	clean := filepath.Clean(n.path)
	use := r.scope.ReadUse(clean, r.withSystem)
	if use == 0 || r.entries[clean] != nil {
		return
	}
	if kind := r.kindAt(clean); !kind.IsFile() && kind != deps.Link {
		return
	}
	n = r.resolve(n, follow, deps.Opened|use) // hubs of models keep links to their blobs
	if r.kindAt(n.path).IsFile() {
		r.find(n, deps.Opened|r.scope.ReadUse(n.path, r.withSystem))
	}
}

// rewriteUse returns what makes a write count that replaces a file in a cache. Tasks that have read that file must not repeat for it.
func (r *recorder) rewriteUse(path string) deps.Use {
	if r.kind == OnCopies || !r.scope.IsCached(path) || !r.kindAt(path).IsFile() {
		return 0
	}
	return r.scope.ReadUse(path, false)
}
