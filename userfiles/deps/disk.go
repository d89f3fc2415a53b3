package deps

import (
	"cmp"
	"context"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/sheaf-run/agent/internal/fileversion"
	"github.com/sheaf-run/agent/internal/inode"
	"github.com/sheaf-run/agent/internal/netfs"
)

// Disk has the files of this machine.
type Disk struct {
	Dir  string // the working directory, without links; "" keeps all paths absolute
	Path string // the value of PATH
	// IsWritten is that of a [View].
	IsWritten bool
	// Contents are those of a command. Without them, a stamp is compared with the file itself, and the next two fields apply.
	Contents *Contents
	// These are those of a [fileversion.Policy].
	ByTime, TrustWeak bool
}

// Method says how much of a file a stamp covers.
type Method uint8

// The methods.
const (
	AsOutput Method = iota
	AsInput
	AsProbed
	AttributesOnly // such a stamp always has a Version, so that it shows whether a task changes the file
)

// InputMethod returns the method for a path that a task has used, but not changed.
func InputMethod(use Use) Method {
	if use&Opened != 0 {
		return AsInput
	}
	return AsProbed
}

// kind returns the kind that a method gives a file.
func (d Disk) kind(m Method, size int64) Kind {
	byTime := d.ByTime || d.Contents != nil && d.Contents.ByTime
	switch {
	case m == AttributesOnly, m == AsProbed && (size > MaxProbedBytes || byTime):
		return UnreadFile
	case m == AsInput && (size > MaxHashedBytes || byTime):
		return KeyedFile
	case size > MaxHashedBytes:
		return LargeFile
	}
	return File
}

// Stamp implements [Files].
func (d Disk) Stamp(path string, known Stamp) Stamp {
	return d.stamp(path, known, func(info fs.FileInfo) Kind {
		switch {
		case known.Kind == KeyedFile, known.Kind == UnreadFile:
			return known.Kind
		case known.Kind == File && info.Size() > MaxHashedBytes && d.comparesWhole(path, info):
			return File
		}
		return d.kind(AsOutput, info.Size())
	})
}

// comparesWhole reports whether a large file may be one that the tracer has read. Otherwise it has grown, and reading it is a waste.
func (d Disk) comparesWhole(path string, info fs.FileInfo) bool {
	_, isWeak := fileversion.Key(path, info)
	return isWeak || d.Contents != nil && d.Contents.find(path).digest != 0
}

// Take returns the state of a path for a trace. It need not read a file that still has the Version of known.
func (d Disk) Take(path string, method Method, known Stamp) Stamp {
	s := d.stamp(path, known, func(info fs.FileInfo) Kind {
		kind := d.kind(method, info.Size())
		if kind != KeyedFile || d.Contents != nil || d.ByTime {
			return kind
		}
		// Only its content shows a later change. One that tasks keep changing is not read each time.
		if key, isWeak := fileversion.Key(path, info); isWeak && (known.Kind != File && known.Kind != KeyedFile ||
			known.Kind == File && known.Version == key) {
			return File
		}
		return kind
	})
	if method == AsOutput {
		s.Mode = 0
	}
	return s
}

func (d Disk) stamp(path string, known Stamp, fileKind func(fs.FileInfo) Kind) Stamp {
	info, err := netfs.Lstat(path)
	if err != nil {
		return Stamp{}
	}
	switch kind := KindOf(info.Mode()); kind {
	case File:
		var s Stamp
		if kind = fileKind(info); d.Contents == nil {
			s = d.stampFile(path, info, kind, known)
		} else {
			info = d.Contents.Observe(path, info, View{Peek: kind == UnreadFile && !d.Contents.IsPortable, IsWritten: d.IsWritten})
			s = d.Contents.stampFile(path, info, kind, known)
		}
		s.Mode = findMode(path, info.Mode())
		return s
	case Link:
		target, _ := os.Readlink(path) // if it has just been removed, the next comparison finds that
		inode, changed := InodeState(info)
		return Stamp{Kind: Link, Content: xxh3.HashString(target), Version: Mix(inode, uint64(changed))}
	case Dir:
		return Stamp{Kind: Dir, Mode: findMode(path, info.Mode())}
	default:
		return Stamp{Kind: kind}
	}
}

func newStamp(kind Kind, info fs.FileInfo) Stamp {
	a := newAttributes(info)
	return Stamp{Kind: kind, Content: a.sizeAndTime(), Version: a.version()}
}

// stampFile stamps a file without contents.
func (d Disk) stampFile(path string, info fs.FileInfo, kind Kind, known Stamp) Stamp {
	s := newStamp(kind, info)
	if kind != File && kind != KeyedFile {
		return s
	}
	policy := fileversion.Policy{Limit: MaxHashedBytes, IsLazy: kind == KeyedFile, TrustWeak: d.TrustWeak}
	var last fileversion.Record
	switch {
	case kind == KeyedFile && d.ByTime && s.Content == known.Content && known.Kind == kind:
		return known
	case kind == KeyedFile && d.ByTime:
		return s
	case kind == known.Kind:
		last = fileversion.Record{Key: known.Version, ID: recordedID}
		policy.TrustWeak = d.TrustWeak || d.ByTime || kind == KeyedFile && known.Content != s.Content // 0.10.0 has sampled it
	}
	isSettled := d.IsWritten && netfs.TickOf(inode.ChangeTime(info)) == netfs.FineTick
	now, err := fileversion.Update(context.Background(), fileversion.File{Path: path, Info: info, IsSettled: isSettled}, last, policy)
	switch {
	case err != nil: // it cannot be read, so only its attributes matter
		s.Content = s.Version
	case now.ID == recordedID:
		return known
	case kind == File:
		s.Content, s.Version = cmp.Or(now.Digest, now.ID), now.Key
	case now.Key == 0:
		s.Version = 0
	case now.Key == last.Key: // its weak key is all that is known
		return Stamp{Kind: Unknown}
	}
	return s
}

// stampFile stamps a file with its recorded attributes.
func (c *Contents) stampFile(path string, info fs.FileInfo, kind Kind, known Stamp) Stamp {
	s := newStamp(kind, info)
	if kind != File {
		return s
	}
	e := c.find(path)
	switch {
	case e.digest != 0 && e.recorded.version() == s.Version:
		s.Content = e.digest
	case known.Kind == File && known.Version == s.Version:
		return known
	case c.ByTime && known.Kind == File && !e.isFirst: // its time has changed
		s.Content = s.Version
	default:
		digest, err := c.Digest(path, info.Size(), s.Version)
		if s.Content = digest; err != nil || e.recorded.version() != s.Version { // only its attributes are known
			s.Content = s.Version
		}
	}
	return s
}

// Version returns that of the Stamp of a file.
func Version(info fs.FileInfo) uint64 { return newAttributes(info).version() }

// SizeAndTime hashes the size and the modification time of a file. That is the Content of an UnreadFile.
func SizeAndTime(info fs.FileInfo) uint64 {
	return Mix(uint64(info.Size()), uint64(info.ModTime().UnixNano()))
}

// findMode returns the Mode of a file or directory. It saves the system calls for what everybody may do.
func findMode(path string, mode fs.FileMode) Mode {
	const read, execute, everybody = 4, 1, 0o111
	allows := func(access fs.FileMode) bool {
		return mode&(access*everybody) == access*everybody || mayAccess(path, uint32(access))
	}
	m := hasMode
	if allows(read) {
		m |= readable
	}
	if mode.IsDir() && allows(execute) || !mode.IsDir() && mode&everybody != 0 {
		m |= executable
	}
	return m
}

// ChangeTime returns when the inode of a file last changed, by the reference clock of package netfs.
func ChangeTime(info fs.FileInfo) int64 {
	_, changed := InodeState(info)
	return netfs.FromFile(info, changed)
}

// IsRecent reports whether a file could be written again and keep its change time.
func IsRecent(info fs.FileInfo) bool {
	_, changed := InodeState(info)
	return time.Duration(netfs.Now()-ChangeTime(info)) < netfs.TickOf(changed)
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

// Names returns the sorted names in a directory.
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

// Listing returns the names in a directory as a set, without sockets and FIFOs.
func (d Disk) Listing(dir string) (names []Access) {
	entries, _ := os.ReadDir(dir) // a task gets no more either
	for _, e := range entries {
		if kind := KindOf(e.Type()); kind != Special {
			names = append(names, Name(e.Name(), kind))
		}
	}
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
	info, err := netfs.Stat(path)
	return err == nil && info.Mode().IsRegular() && info.Mode()&0o111 != 0
}
