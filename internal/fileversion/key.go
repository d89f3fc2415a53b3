// Package fileversion decides whether a file has changed, and when it must be read to find that out. DESIGN.md has the reasons.
package fileversion

import (
	"encoding/binary"
	"io/fs"
	"os"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/sheaf-run/agent/internal/netfs"
)

// State has the attributes that a write to a file changes. Times are nanoseconds since 1970.
type State struct {
	Size, Modified, Changed int64
	Inode                   uint64
}

// Key hashes a state. Journals and traces store the result.
func (s State) Key() uint64 {
	return mix(mix(uint64(s.Size), uint64(s.Modified), 0), s.Inode, uint64(s.Changed))
}

func mix(a, b, c uint64) uint64 {
	var buf [32]byte
	binary.LittleEndian.PutUint64(buf[:], a)
	binary.LittleEndian.PutUint64(buf[8:], b)
	binary.LittleEndian.PutUint64(buf[16:], c)
	return xxh3.Hash(buf[:])
}

// Key returns the key of a regular file. Once the file has settled, its content stays as long as its key does, unless that is weak.
func Key(path string, info fs.FileInfo) (key uint64, isWeak bool) {
	s := findState(path, info)
	return s.Key(), hasWeakKey(path, info, s)
}

// Settle makes sure that any later write changes the key of an open file, and returns that key. It returns 0 if the file has changed so
// recently that a write could get the same time.
func Settle(f *os.File) (key uint64) { return settle(f, false) }

// AwaitSettled is like [Settle], but first waits for a recent change to age.
func AwaitSettled(f *os.File) (key uint64) { return settle(f, true) }

func settle(f *os.File, waits bool) (key uint64) {
	info, err := f.Stat()
	if err != nil {
		return 0
	}
	s := findState(f.Name(), info)
	if wait := untilAged(info, s.Changed); wait > 0 {
		if !waits {
			return 0
		}
		time.Sleep(wait) // nothing signals a tick of the file system's clock
	}
	if ProtectMappings(f, info); !hasKey(f, s.Key()) {
		return 0
	}
	return s.Key()
}

// untilAged returns how long a change time stays recent. That of a server whose clock is ahead cannot be awaited.
func untilAged(info fs.FileInfo, changed int64) time.Duration {
	tick := netfs.TickOf(changed)
	if wait := tick - time.Duration(netfs.Now()-netfs.FromFile(info, changed)); wait <= 2*tick {
		return wait
	}
	return 0
}

func hasKey(f *os.File, key uint64) bool {
	info, err := f.Stat()
	return err == nil && findState(f.Name(), info).Key() == key
}
