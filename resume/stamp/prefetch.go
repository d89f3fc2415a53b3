package stamp

import (
	"io/fs"
	"os"
	"sync"

	"github.com/sheaf-run/agent/internal/fileversion"
	"github.com/sheaf-run/agent/internal/netfs"
	"github.com/sheaf-run/agent/userfiles/deps"
)

// version identifies a file whose digest was prefetched.
type version struct {
	path           string
	size, modified int64
}

var prefetchedDigests sync.Map // by version

// Prefetch reads a new output for a stamp that follows before end is called. By then the file has the final path, which no other file may
// have meanwhile. It may be called concurrently.
func Prefetch(path, final string) (end func()) {
	info, err := netfs.Lstat(path)
	if err != nil || !info.Mode().IsRegular() || info.Size() > deps.MaxHashedBytes {
		return func() {}
	}
	v := version{final, info.Size(), info.ModTime().UnixNano()}
	if digest, err := fileversion.Digest(path, info.Size()); err == nil {
		prefetchedDigests.Store(v, digest)
		_, _ = os.Lstat(path) // reading has outdated the cached access time
	}
	return func() { prefetchedDigests.Delete(v) }
}

// findPrefetched returns the digest of an output, or 0.
func findPrefetched(path string, info fs.FileInfo) uint64 {
	value, _ := prefetchedDigests.Load(version{path, info.Size(), info.ModTime().UnixNano()})
	digest, _ := value.(uint64)
	return digest
}
