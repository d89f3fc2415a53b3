package stamp

import (
	"os"
	"sync"

	"github.com/sheaf-run/agent/internal/netfs"
	"github.com/sheaf-run/agent/userfiles/deps"
)

// version identifies a file whose digest was prefetched.
type version struct {
	path           string
	size, modified int64
}

var prefetchedDigests sync.Map // by version

// Prefetch reads a file for a stamp that follows before end is called. By then the file has the final path, which no other file may have
// meanwhile. It may be called concurrently.
func Prefetch(path, final string) (end func()) {
	info, err := netfs.Lstat(path)
	if err != nil || !info.Mode().IsRegular() || info.Size() > deps.MaxHashedBytes {
		return func() {}
	}
	v := version{final, info.Size(), info.ModTime().UnixNano()}
	if digest, err := deps.HashFile(path, info.Size()); err == nil {
		prefetchedDigests.Store(v, digest)
		_, _ = os.Lstat(path) // reading has outdated the cached access time
	}
	return func() { prefetchedDigests.Delete(v) }
}

func (f *File) hash() (uint64, error) {
	if digest, found := prefetchedDigests.Load(version{f.Path, f.size, f.modified}); found {
		return digest.(uint64), nil
	}
	return deps.HashFile(f.Path, f.size)
}
