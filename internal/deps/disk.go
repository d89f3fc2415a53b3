package deps

import (
	"encoding/binary"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/zeebo/xxh3"
)

// FineTick and CoarseTick are the resolutions of change times with and without fractions of a second. Within one tick, another write
// may leave the change time as it is.
const (
	FineTick   = 20 * time.Millisecond
	CoarseTick = 2 * time.Second
)

// Disk has the files of this machine.
type Disk struct {
	Dir  string // the working directory, without links; "" keeps all paths absolute
	Path string // the value of PATH
	// Uncached bypasses the attribute cache of a network file system, for files that other machines have just written.
	Uncached bool
	// Settled says that the last writer of the files has just exited, so that no second write follows within a fine tick.
	Settled bool
}

// Stamp implements [Files].
func (d Disk) Stamp(path string, known Stamp) Stamp {
	if d.Uncached {
		Refresh(path)
	}
	info, err := os.Lstat(path)
	if err != nil {
		return Stamp{}
	}
	switch kind := KindOf(info.Mode()); kind {
	case File:
		return d.stampFile(path, info, known)
	case Link:
		target, _ := os.Readlink(path) // if it has just been removed, the next comparison finds that
		return Stamp{Kind: Link, Content: xxh3.HashString(target)}
	default:
		return Stamp{Kind: kind}
	}
}

func (d Disk) stampFile(path string, info fs.FileInfo, known Stamp) Stamp {
	inode, changed := InodeState(info)
	visible := Mix(uint64(info.Size()), uint64(info.ModTime().UnixNano()))
	s := Stamp{Kind: File, Version: Mix(visible, inode, uint64(changed))}
	if s.Version == known.Version {
		return known
	}
	if info.Size() > MaxHashedBytes {
		s.Kind, s.Content = LargeFile, visible
		return s
	}
	var err error
	if s.Content, err = HashFile(path, info.Size()); err != nil { // it cannot be read, so only its attributes matter
		s.Content = s.Version
	}
	isCoarse := changed%int64(time.Second) == 0
	if IsRecent(changed) && (isCoarse || !d.Settled) {
		s.Version = 0
	}
	return s
}

// IsRecent reports whether a file with this change time, in nanoseconds since 1970, could be written again and keep that time.
func IsRecent(changed int64) bool {
	tick := FineTick
	if changed%int64(time.Second) == 0 {
		tick = CoarseTick
	}
	return time.Since(time.Unix(0, changed)) < tick
}

// KindOf returns the kind of a file mode. It does not tell large files from others.
func KindOf(mode fs.FileMode) Kind {
	switch mode.Type() {
	case 0:
		return File
	case fs.ModeDir:
		return Dir
	case fs.ModeSymlink:
		return Link
	}
	return Special
}

// Names implements [Files].
func (d Disk) Names(dir string) []string {
	f, err := os.Open(dir)
	if err != nil {
		return nil
	}
	defer func() { _ = f.Close() }() // only read
	names, _ := f.Readdirnames(0)    // a task gets no more either
	slices.Sort(names)
	return names
}

// LookPath implements [Files].
func (d Disk) LookPath(name string) string {
	for _, dir := range filepath.SplitList(d.Path) {
		if path := filepath.Join(dir, name); IsProgram(path) {
			return NewResolver(d.Dir).Resolve(path)
		}
	}
	return ""
}

// IsProgram reports whether a search of PATH would end at a path.
func IsProgram(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode().IsRegular() && info.Mode()&0o111 != 0
}

type hasher struct {
	xxh3.Hasher
	buf [64 << 10]byte
}

var hashers = sync.Pool{New: func() any { return new(hasher) }}

// HashFile returns a hash of the content of a file, up to its size.
func HashFile(path string, size int64) (uint64, error) {
	f, err := os.OpenFile(path, os.O_RDONLY|noPoll, 0)
	if err != nil {
		return 0, err
	}
	defer func() { _ = f.Close() }() // only read
	h, _ := hashers.Get().(*hasher)
	defer hashers.Put(h)
	h.Reset()
	_, err = io.CopyBuffer(h, io.LimitReader(f, size), h.buf[:])
	return h.Sum64(), err
}

// Mix hashes up to four numbers.
func Mix(values ...uint64) uint64 {
	var buf [32]byte
	for i, v := range values {
		binary.LittleEndian.PutUint64(buf[8*i:], v)
	}
	return xxh3.Hash(buf[:])
}
