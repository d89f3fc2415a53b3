package deps

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/sheaf-run/agent/internal/netfs"
)

// Disk has the files of this machine.
type Disk struct {
	Dir  string // the working directory, without links; "" keeps all paths absolute
	Path string // the value of PATH
	// Settled says that the last writer of the files has just exited, so that no second write follows within a fine tick.
	Settled bool
	// Contents may be nil.
	Contents *Contents
}

// Method says how much of a file a stamp covers.
type Method uint8

// The methods.
const (
	AsOutput Method = iota
	AsInput
	AsProbed
	AttributesOnly // such a stamp always has a Version, so that it shows whether a task changes the file
	AsContent      // its Content shows whether the bytes have stayed, whatever the times
)

// InputMethod returns the method for a path that a task has used, but not changed.
func InputMethod(use Use) Method {
	if use&Opened != 0 {
		return AsInput
	}
	return AsProbed
}

// kind returns the kind that the method gives a file.
func (m Method) kind(size int64) Kind {
	switch {
	case m == AttributesOnly, m == AsProbed && size > MaxProbedBytes:
		return UnreadFile
	case size <= MaxHashedBytes:
		return File
	case m == AsInput:
		return SampledFile
	case m == AsContent:
		return sampledContent
	}
	return LargeFile
}

// Stamp implements [Files].
func (d Disk) Stamp(path string, known Stamp) Stamp {
	method := AsOutput
	switch known.Kind {
	case SampledFile:
		method = AsInput
	case UnreadFile:
		method = AttributesOnly
	case sampledContent:
		method = AsContent
	}
	return d.stamp(path, method, known)
}

// Take returns the state of a path for a trace. It need not read a file that still has the Version of known.
func (d Disk) Take(path string, method Method, known Stamp) Stamp {
	s := d.stamp(path, method, known)
	if method == AsOutput {
		s.Mode = 0
	}
	return s
}

func (d Disk) stamp(path string, method Method, known Stamp) Stamp {
	info, err := netfs.Lstat(path)
	if err != nil {
		return Stamp{}
	}
	switch kind := KindOf(info.Mode()); kind {
	case File:
		info = d.Contents.Observe(path, info)
		s := d.stampFile(path, info, method.kind(info.Size()), known)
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

func (d Disk) stampFile(path string, info fs.FileInfo, kind Kind, known Stamp) Stamp {
	inode, changed := InodeState(info)
	visible := SizeAndTime(info)
	s := Stamp{Kind: kind, Content: visible, Version: Mix(visible, inode, uint64(changed))}
	var err error
	switch {
	case s.Version == known.Version && kind == known.Kind:
		return known
	case kind == File:
		s.Content, err = HashFile(path, info.Size())
	case kind == SampledFile:
		s.Content, err = SampleFile(path, info.Size())
		s.Content = Mix(visible, s.Content)
	case kind == sampledContent:
		s.Content, err = SampleFile(path, info.Size())
		s.Content = Mix(uint64(info.Size()), s.Content)
	default:
		return s
	}
	if err != nil { // it cannot be read, so only its attributes matter
		s.Content = s.Version
	}
	isCoarse := changed%int64(time.Second) == 0
	if IsRecent(info) && (isCoarse || !d.Settled) {
		s.Version = 0
	}
	return s
}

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
