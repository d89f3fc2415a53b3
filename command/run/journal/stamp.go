package journal

import (
	"cmp"
	"io/fs"
	"os"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/sheaf-run/agent/internal/deps"
)

const (
	// maxHashedBytes is the size of the largest file that is always read. A larger one is identified by its inode and change time.
	maxHashedBytes = 1 << 20
	// sqlitePage divides the size of every SQLite database.
	sqlitePage = 512
)

// stamp is the state of some files. It is zero if none exists. See "Stamps" in RATIONALE.md.
type stamp struct {
	Visible uint64 // of sizes and modification times
	Inode   uint64 // of inodes and change times; while both stay, so does the content. 0 if they are too recent to prove that
	Content uint64
}

// fileSet is a list of regular files, as they were when it was built.
type fileSet struct {
	files   []setFile
	changed int64  // the latest change time
	stamp   stamp  // without Content
	modes   uint64 // a hash of the permissions
	names   uint64 // a hash of the subdirectories, and of where links lead

	skip func(path string) bool // the files below a directory that do not count; may be nil
}

type setFile struct {
	path    string
	size    int64
	inode   uint64
	changed int64
}

// statFile is statFiles for one path that does not count if it is a directory.
func statFile(path string) fileSet { return statFiles([]string{path}, false) }

// changeTime returns when the inode of a file last changed.
func changeTime(info fs.FileInfo) int64 {
	_, changed := deps.InodeState(info)
	return changed
}

// statFiles finds the regular files among paths and, with trees, in the directories among them.
func statFiles(paths []string, trees bool) fileSet { return statFilesExcept(paths, trees, nil) }

func statFilesExcept(paths []string, trees bool, skip func(path string) bool) fileSet {
	s := fileSet{skip: skip}
	for _, path := range paths {
		switch info, target, err := statTarget(path); {
		case err != nil:
		case info.Mode().IsRegular():
			s.addFile(path, target, info)
		case info.IsDir() && trees:
			s.addLink(path, target)
			s.stamp.Visible, s.modes = mix(s.stamp.Visible), mix(s.modes, uint64(info.Mode())) // an empty directory exists too
			s.addTree(path)
		}
	}
	if deps.IsRecent(s.changed) {
		s.stamp.Inode = 0
	}
	return s
}

func (s *fileSet) add(path string, info fs.FileInfo) {
	number, changed := deps.InodeState(info)
	inode := mix(number, uint64(changed))
	s.files, s.changed = append(s.files, setFile{path, info.Size(), inode, changed}), max(s.changed, changed)
	s.stamp.Visible = mix(s.stamp.Visible, xxh3.HashString(path), uint64(info.Size()), uint64(info.ModTime().UnixNano()))
	s.stamp.Inode, s.modes = mix(s.stamp.Inode, inode), mix(s.modes, uint64(info.Mode()))
}

// addFile adds a regular file, given the results of statTarget. An open SQLite database has its latest changes in a second file beside
// its real path. Readers leave that empty.
func (s *fileSet) addFile(path, target string, info fs.FileInfo) {
	s.add(path, info)
	s.addLink(path, target)
	if size := info.Size(); size == 0 || size%sqlitePage != 0 {
		return
	}
	path = cmp.Or(target, path)
	if info, err := os.Stat(path + "-wal"); err == nil && info.Mode().IsRegular() && info.Size() > 0 {
		changed := max(s.changed, info.ModTime().UnixNano()) // a reader that is root sets the owner, and so the change time
		s.add(path+"-wal", info)
		s.changed = changed
	}
}

// read returns the complete stamp. It reads large files only if whole is set, and none if they are provably as in known.
func (s *fileSet) read(known stamp, whole bool) stamp {
	result := s.stamp
	if result.Inode != 0 && result.Inode == known.Inode && result.Visible == known.Visible {
		return known
	}
	result.Content = s.names
	for _, f := range s.files {
		sum := f.inode
		if whole || f.size <= maxHashedBytes {
			if content, err := deps.HashFile(f.path, f.size); err == nil {
				sum = content
			}
		}
		result.Content = mix(result.Content, xxh3.HashString(f.path), sum)
	}
	return result
}

// readNamed is read for what the whole command names, which is compared by content up to the same size as the files of a trace.
// Earlier releases have recorded the result of read, so that still proves that nothing has changed.
func (s *fileSet) readNamed(known stamp, whole bool) stamp {
	result := s.read(known, whole)
	var size int64
	for _, f := range s.files {
		size += f.size
	}
	if whole || result.Content == known.Content || size <= maxHashedBytes || size > deps.MaxHashedBytes {
		return result
	}
	return s.read(stamp{}, true)
}

// awaitFileClock returns when files get later times than t. Their clock lags by up to a tick. It sets the times of the file probe.
func awaitFileClock(t time.Time, probe string) {
	for now := time.Now(); now.Sub(t) < deps.FineTick; now = time.Now() {
		if os.Chtimes(probe, now, now) != nil || statFile(probe).changed > t.UnixNano() {
			return
		}
		time.Sleep(time.Millisecond) // nothing signals a tick of that clock
	}
}

func mix(values ...uint64) uint64 { return deps.Mix(values...) }
