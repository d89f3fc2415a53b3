package agent

import (
	"os"
	"path/filepath"

	"github.com/sheaf-run/agent/internal/filelock"
	"github.com/sheaf-run/agent/sheaf"
)

// hostCacheName is the name of the cache in the directory of its host. The cache deletes unknown files, so it must not be a name that
// the user may have there already.
const hostCacheName = "sheaf-cache"

// lockHostCache returns this host's cache below root, which no other client uses until unlock. It returns "" if another one has it.
// Hosts may share root, and each has its own directory because locks may not hold between them.
func lockHostCache(root string) (dir string, unlock func(), err error) {
	host, err := os.Hostname()
	if err != nil {
		return "", nil, err
	}
	if dir, err = filepath.Abs(filepath.Join(root, host, hostCacheName)); err != nil {
		return "", nil, err
	}
	var lock *os.File
	if err = os.MkdirAll(dir, 0o700); err == nil {
		lock, err = os.OpenFile(dir+".lock", os.O_RDWR|os.O_CREATE, 0o600)
	}
	if err != nil {
		return "", nil, sheaf.Invalid.Errorf("cannot use -host-cache %q", root).WithCause(err)
	}
	unlock = func() { _ = lock.Close() } // nothing was written
	if !filelock.Try(lock, filelock.Exclusive) {
		return "", unlock, nil
	}
	return dir, unlock, nil
}
