// Package netfs makes up for what network file systems do differently: they cache attributes, have clocks of their own, and report a
// failed write late. On a local disk its functions cost no more than those of package os. Only Linux recognizes such file systems.
package netfs

import (
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"time"
)

// RootSquashHint explains a permission that root lacks.
const RootSquashHint = "on NFS with root_squash, root has only the rights of the user nobody"

// memo keeps values for a while.
type memo[K comparable, V any] struct {
	lifetime time.Duration

	mu     sync.Mutex
	since  time.Time
	values map[K]func() V
}

// maxMemoized bounds the memory of a memo.
const maxMemoized = 1 << 16

// get returns the value of a key. Concurrent callers share one call of compute, which may wait for a server, and delays no other key.
func (m *memo[K, V]) get(key K, compute func() V) V {
	m.mu.Lock()
	if time.Since(m.since) > m.lifetime || len(m.values) >= maxMemoized {
		m.since, m.values = time.Now(), map[K]func() V{}
	}
	value, found := m.values[key]
	if !found {
		value = sync.OnceValue(compute)
		m.values[key] = value
	}
	m.mu.Unlock()
	return value()
}

// mountLifetime is how long the kind of a device or a directory is taken for the same. An agent outlives mounts.
const mountLifetime = 30 * time.Second

var (
	deviceTypes = memo[uint64, uint32]{lifetime: mountLifetime}
	networkDirs = memo[string, bool]{lifetime: mountLifetime}
)

// ForgetMounts has the types of file systems looked up again. A new mount may have the device number of one that has just gone.
func ForgetMounts() {
	deviceTypes.mu.Lock()
	defer deviceTypes.mu.Unlock()
	deviceTypes.since = time.Time{}
}

// Has reports whether a directory, or the nearest one above it that exists, is on a network file system.
func Has(dir string) bool {
	return networkDirs.get(dir, func() bool {
		if info, err := os.Stat(dir); err == nil {
			return HasFile(dir, info)
		}
		return dir != filepath.Dir(dir) && Has(filepath.Dir(dir))
	})
}

// HasFile is Has for a path with its attributes.
func HasFile(path string, info fs.FileInfo) bool { return isNetworkType(Type(path, info)) }

// Type returns the magic number of the file system that has a path. It is 0 on other systems than Linux.
func Type(path string, info fs.FileInfo) uint32 {
	return deviceTypes.get(device(info), func() uint32 {
		if info.Mode().Type() == fs.ModeSymlink {
			path = filepath.Dir(path)
		}
		return findType(path)
	})
}
