package netfs

import (
	"os"
	"slices"
	"strings"
)

var globalLocks = memo[uint64, bool]{lifetime: mountLifetime}

// HasGlobalLocks reports whether the lock of a regular file excludes all that use it: it is on a local disk, or the server has the lock.
func HasGlobalLocks(f *os.File) bool {
	info, err := f.Stat()
	return err == nil && (!HasFile(f.Name(), info) || globalLocks.get(device(info), func() bool {
		return hasServerLocks(describeMount(device(info)))
	}))
}

// hasServerLocks knows that of a few types of file systems. The lock of a FUSE mount, for one, may go either way.
func hasServerLocks(kind, options string) bool {
	has := func(option string) bool { return slices.Contains(strings.Split(options, ","), option) }
	switch kind {
	case "nfs", "nfs4":
		return has("local_lock=none") || has("local_lock=posix")
	case "lustre":
		return has("flock")
	}
	return kind == "ceph" || kind == "fuseblk"
}
