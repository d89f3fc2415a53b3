package intact

import (
	"context"
	"os"
	"sync"

	"github.com/zeebo/xxh3"

	"github.com/sheaf-run/agent/internal/fileversion"
	"github.com/sheaf-run/agent/internal/inode"
	"github.com/sheaf-run/agent/internal/netfs"
)

const (
	// MinKnownSize is the size of the smallest file that is remembered. Hashing a smaller one costs less than settling its key.
	MinKnownSize = 64 << 10
	// maxKnown bounds the memory for files, at about 5 MB. One that is forgotten is only read again.
	maxKnown = 1 << 18
)

// known has what this process has learned about files. No other process may use it: a file decays without a change of its key.
var known = struct {
	sync.Mutex
	hashed  map[uint64]struct{}      // by pair
	busy    map[uint64]chan struct{} // by inode; closed when its file is no longer being verified or fitted
	mounted map[uint64]int           // by inode
}{hashed: map[uint64]struct{}{}, busy: map[uint64]chan struct{}{}, mounted: map[uint64]int{}}

// pair hashes the key of a file with the digest of its content.
func pair(key uint64, sha256 string) uint64 { return xxh3.HashStringSeed(sha256, key) }

func isKnown(key uint64, sha256 string) bool {
	known.Lock()
	defer known.Unlock()
	_, found := known.hashed[pair(key, sha256)]
	return found
}

// Settle precedes the hashing of a file. It returns the key for [Remember], or 0 if that would not show each later write. Only a large
// file is worth waiting for, and only for a fraction of a second.
func Settle(f *os.File) (key uint64) {
	switch info, err := f.Stat(); {
	case err != nil || info.Size() < MinKnownSize:
		return 0
	case info.Size() >= LargeSize && netfs.TickOf(inode.Of(info).Changed) == netfs.FineTick:
		return fileversion.AwaitSettled(f)
	}
	return fileversion.Settle(f)
}

// Remember records the digest of a file that was read after [Settle], and reports whether the file still has that key.
func Remember(f *os.File, key uint64, sha256 string) bool {
	if key == 0 || currentKey(f) != key {
		return false
	}
	known.Lock()
	defer known.Unlock()
	if len(known.hashed) >= maxKnown {
		clear(known.hashed)
	}
	known.hashed[pair(key, sha256)] = struct{}{}
	return true
}

// currentKey returns 0 after an error.
func currentKey(f *os.File) uint64 {
	info, err := f.Stat()
	if err != nil {
		return 0
	}
	key, _ := fileversion.Key(f.Name(), info)
	return key
}

// lockInode makes the users of one file take turns, so that only the first reads it.
func lockInode(ctx context.Context, number uint64) (unlock func(), err error) {
	for {
		known.Lock()
		done, isBusy := known.busy[number]
		if !isBusy {
			done = make(chan struct{})
			known.busy[number] = done
		}
		known.Unlock()
		if !isBusy {
			return func() {
				known.Lock()
				defer known.Unlock()
				delete(known.busy, number)
				close(done)
			}, nil
		}
		select {
		case <-done:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// addMounts changes the number of mounts of a file, and returns it.
func addMounts(number uint64, delta int) int {
	known.Lock()
	defer known.Unlock()
	count := known.mounted[number] + delta
	if known.mounted[number] = count; count == 0 {
		delete(known.mounted, number)
	}
	return count
}
