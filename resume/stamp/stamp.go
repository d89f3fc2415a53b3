// Package stamp describes the state of items, outputs and the files that a command names, so that a later run can compare it.
package stamp

import (
	"cmp"
	"io/fs"
	"math"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zeebo/xxh3"

	"github.com/sheaf-run/agent/internal/netfs"
	"github.com/sheaf-run/agent/userfiles/deps"
)

const (
	// earlierHashedBytes took the place of deps.MaxHashedBytes in the stamps of 0.5.0 and before.
	earlierHashedBytes = 1 << 20
	// sqlitePage divides the size of every SQLite database.
	sqlitePage = 512
)

// Stamp is the state of some files. It is zero if none exists.
type Stamp struct {
	Visible uint64 // of sizes and modification times
	Inode   uint64 // of the recorded inodes and change times; while both stay, so does the content. 0 if they do not prove that
	Content uint64
}

// Set is a list of regular files, as they were when it was built.
type Set struct {
	Files   []File
	Changed int64  // the latest change time
	Stamp   Stamp  // without Content
	Modes   uint64 // a hash of the permissions
	names   uint64 // a hash of the subdirectories, and of where links lead

	options   Options
	hasRecent bool // among the files that were only peeked at; see deps.IsRecent
}

// Options select the files of a set.
type Options struct {
	// Trees includes the files in directories.
	Trees bool
	// Skip reports whether a file below a directory does not count. It may be nil.
	Skip func(path string) bool
	// View is that of each file.
	View deps.View
	// Dir and FormerDir make the stamp that the files at and below Dir had at the other path.
	Dir, FormerDir string
}

// name returns the path of a file in stamps.
func (s *Set) name(path string) string {
	switch o := &s.options; o.Dir {
	case o.FormerDir:
		return path
	case ".":
		return filepath.Join(o.FormerDir, path)
	default:
		if rest, found := strings.CutPrefix(path, o.Dir); found {
			return filepath.Join(o.FormerDir, rest)
		}
		return path
	}
}

// File is a file of a set.
type File struct {
	Path     string
	size     int64
	modified int64
	version  uint64
	Inode    uint64
	Changed  int64
	Digest   uint64 // of its content, if Read has read it
}

// Versioned returns the set of something that is no file, and has a hash of its version. 0 means that it does not exist.
func Versioned(version uint64) Set { return Set{Stamp: Stamp{Visible: version}, names: version} }

// StatFile is Stat for one path that does not count if it is a directory.
func StatFile(path string) Set { return Stat([]string{path}, false) }

// Stat finds the regular files among paths and, with trees, in the directories among them.
func Stat(paths []string, trees bool) Set { return Options{Trees: trees}.Stat(paths...) }

// Stat finds the files among paths.
func (o Options) Stat(paths ...string) Set {
	s := Set{options: o}
	for _, path := range paths {
		switch info, target, err := StatTarget(path); {
		case err != nil:
		case info.Mode().IsRegular():
			s.AddFile(path, target, info)
		case info.IsDir() && o.Trees:
			s.addLink(path, target)
			s.Stamp.Visible = deps.Mix(s.Stamp.Visible) // an empty directory exists too
			s.Modes = deps.Mix(s.Modes, uint64(Contents().Observe(path, info, o.View).Mode()))
			s.addTree(path)
		}
	}
	if s.hasRecent {
		s.Stamp.Inode = 0
	}
	return s
}

func (s *Set) add(path string, info fs.FileInfo) {
	view := s.options.View
	if view.IsWritten {
		view.Digest = findPrefetched(path, info)
	}
	info = Contents().Observe(path, info, view)
	number, changed := deps.InodeState(info)
	inode := deps.Mix(number, uint64(changed))
	changed, s.hasRecent = deps.ChangeTime(info), s.hasRecent || view.Peek && deps.IsRecent(info)
	s.Files = append(s.Files, File{path, info.Size(), info.ModTime().UnixNano(), deps.Version(info), inode, changed, 0})
	s.Changed = max(s.Changed, changed)
	s.Stamp.Visible = deps.Mix(s.Stamp.Visible, xxh3.HashString(s.name(path)), uint64(info.Size()), uint64(info.ModTime().UnixNano()))
	s.Stamp.Inode, s.Modes = deps.Mix(s.Stamp.Inode, inode), deps.Mix(s.Modes, uint64(info.Mode()))
}

// AddFile adds a regular file, given the results of StatTarget. An open SQLite database has its latest changes in a second file beside
// its real path. Readers leave that empty.
func (s *Set) AddFile(path, target string, info fs.FileInfo) {
	s.add(path, info)
	s.addLink(path, target)
	if size := info.Size(); size == 0 || size%sqlitePage != 0 {
		return
	}
	path = cmp.Or(target, path)
	if info, err := netfs.Stat(path + "-wal"); err == nil && info.Mode().IsRegular() && info.Size() > 0 {
		changed := max(s.Changed, netfs.ModTime(info)) // a reader that is root sets the owner, and so the change time
		s.add(path+"-wal", info)
		s.Changed = changed
	}
}

// Read returns the complete stamp of items or inputs. It reads large files only with whole, and none that are provably as in known. By
// time it reads only with whole.
func (s *Set) Read(known Stamp, whole bool) Stamp {
	switch {
	case Contents().ByTime && (!whole || s.Stamp.Visible == known.Visible):
		return s.byTime(known)
	case whole:
		return s.readUpTo(known, math.MaxInt64)
	}
	return s.ReadOutputs(known)
}

// byTime returns a stamp whose Content changes with the sizes and times.
func (s *Set) byTime(known Stamp) Stamp {
	if s.Stamp.Visible == known.Visible {
		return known
	}
	return Stamp{Visible: s.Stamp.Visible, Inode: s.Stamp.Inode, Content: s.Stamp.Visible}
}

// ReadOutputs is like Read, but always has the digests of small files, which show whether the user has edited them.
func (s *Set) ReadOutputs(known Stamp) Stamp {
	isReadSince := func(f File) bool { return earlierHashedBytes < f.size && f.size <= deps.MaxHashedBytes }
	if known.Content != 0 && slices.ContainsFunc(s.Files, isReadSince) {
		if earlier := s.ReadAsEarlier(known); earlier.Content == known.Content {
			return earlier
		}
	}
	return s.readUpTo(known, deps.MaxHashedBytes)
}

// Complete has the digests of all files recorded, so that nothing but an edit changes their stamps.
func (s *Set) Complete() {
	for _, f := range s.Files {
		_, _ = Contents().Digest(f.Path, f.size, f.version) // one that cannot be read counts by its attributes
	}
}

// HasDigests reports whether a stamp that is not by time costs little: the set is a few small files, or they have been read.
func (s *Set) HasDigests() bool {
	const maxBytes = 1 << 20
	var unread int64
	for _, f := range s.Files {
		if !Contents().HasDigest(f.Path) {
			unread += f.size
		}
	}
	return len(s.Files) > 0 && unread <= maxBytes && !Contents().ByTime
}

// IsLarge reports whether a command does not wait for the digest of a file.
func (f *File) IsLarge() bool { return f.size > deps.MaxHashedBytes }

// ReadAsEarlier returns the stamp that Read of 0.5.0 and before would.
func (s *Set) ReadAsEarlier(known Stamp) Stamp { return s.readUpTo(known, earlierHashedBytes) }

// readUpTo identifies the files above a size by their inodes and change times.
func (s *Set) readUpTo(known Stamp, size int64) Stamp {
	return s.read(known, func(f *File) (_ uint64, err error) {
		if f.size <= size {
			f.Digest, err = Contents().Digest(f.Path, f.size, f.version)
			return f.Digest, err
		}
		return f.Inode, nil
	})
}

// ReadInput is Read for what the whole command names, by the rules for the inputs of a trace. Files that are only in a directory that it
// names count as probed.
func (s *Set) ReadInput(known Stamp, probed bool) Stamp {
	switch {
	case Contents().ByTime:
		return s.byTime(known)
	case probed:
		return s.readUpTo(known, deps.MaxProbedBytes)
	}
	return s.readUpTo(known, deps.MaxHashedBytes)
}

func (s *Set) read(known Stamp, hash func(*File) (uint64, error)) Stamp {
	result := s.Stamp
	if result.Inode != 0 && result.Inode == known.Inode && result.Visible == known.Visible {
		return known
	}
	result.Content = s.names
	for i, f := range s.Files {
		sum, err := hash(&s.Files[i])
		if err != nil {
			sum = f.Inode
		}
		result.Content = deps.Mix(result.Content, xxh3.HashString(s.name(f.Path)), sum)
	}
	return result
}

// HasEarlierStamp reports whether files that the whole command names are as in a stamp of 0.4.0 or before. That is one of Read, or since
// 0.4.0 one of all content up to deps.MaxHashedBytes.
func (s *Set) HasEarlierStamp(known Stamp) bool {
	var size int64
	for _, f := range s.Files {
		size += f.size
	}
	return s.ReadAsEarlier(known).Content == known.Content || size <= deps.MaxHashedBytes && s.Read(known, true).Content == known.Content
}
