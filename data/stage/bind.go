package stage

import (
	"context"
	"errors"
	"io/fs"
	"math"
	"os"
	"path"
	"path/filepath"
	"strconv"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/internal/inode"
	"github.com/sheaf-run/agent/sheaf"
)

// maxBound limits the mounts of one tree. Each needs a descriptor, and space among the arguments of a process.
func maxBound() int64 {
	const lowest, highest, treesPerProcess = 256, 2048, 64
	return min(max(descriptorLimit()/treesPerProcess, lowest), highest)
}

var descriptorLimit = sync.OnceValue(func() int64 {
	files := unix.Rlimit{Cur: 1024}
	_ = unix.Getrlimit(unix.RLIMIT_NOFILE, &files) // then the usual one holds
	return int64(min(files.Cur, math.MaxInt32))
})

// A tree with [Stager.SparesChangeTimes] copies at most so much instead of linking it.
const maxSparedBytes, maxSparedFiles = 32 << 20, 256

// BoundFile is a file that the driver mounts on an empty one.
type BoundFile struct {
	Host string
	Name string // relative to the mount
}

// boundFile is one that is verified after the run.
type boundFile struct {
	file       *os.File
	host, path string // host is "" for a fetched file
	stat       fileState
	// changed is its change time if nothing but an edit should move that, and otherwise 0.
	changed int64
}

func (l *layout) wouldBind(size int64) bool {
	return l.bindFrom > 0 && size >= l.bindFrom && l.mounts.Load() > 0
}

// avoidsLink reports whether a file of a local input is mounted or copied, although it could be linked.
func (l *layout) avoidsLink(input *inputDir, name string) bool {
	var st unix.Stat_t
	if !l.sparesChangeTimes || unix.Fstatat(input.srcFD, name, &st, unix.AT_SYMLINK_NOFOLLOW) != nil {
		return false
	}
	if l.wouldBind(st.Size) {
		return true
	}
	// A copy would belong to this process, and not to a user who may read the original.
	isPrivate := st.Mode&0o044 != 0o044 && (int(st.Uid) != os.Geteuid() || int(st.Gid) != os.Getegid())
	if isPrivate || l.sparedFiles == maxSparedFiles || l.sparedBytes+st.Size > maxSparedBytes {
		return false
	}
	l.sparedFiles, l.sparedBytes = l.sparedFiles+1, l.sparedBytes+st.Size
	return true
}

// linkGuard is a source whose listings may take a hard link for an edit.
type linkGuard interface {
	MindsLink(rel string) bool
	PrepareLink(ctx context.Context, rel string) bool
}

// mayLink reports whether the file at rel may be linked. It has the source read the file first, unless a mount or a copy is as good.
func (l *layout) mayLink(input *inputDir, dirFD int, name, rel string) bool {
	guard, ok := input.in.Source.(linkGuard)
	var file, dir unix.Stat_t
	if !ok || !guard.MindsLink(rel) || unix.Fstatat(dirFD, name, &file, unix.AT_SYMLINK_NOFOLLOW) != nil ||
		file.Size <= source.MaxAwaitedBytes {
		return true
	}
	return !l.wouldBind(file.Size) && unix.Fstat(input.dstFD, &dir) == nil && dir.Dev == file.Dev && guard.PrepareLink(l.ctx, rel)
}

// bind has an open file mounted on its empty copy, which is in the directory entered last. It reports whether that is possible.
func (l *layout) bind(input *inputDir, fd int, st *unix.Stat_t, empty *os.File, dstName string) bool {
	treePath, stat := empty.Name(), newFileState(st)
	self := "/proc/self/fd/" + strconv.Itoa(fd)
	host, err := os.Readlink(self)
	b := boundFile{host: host, path: treePath, stat: stat}
	if !l.links && input.fetcher() == nil { // a copy would have been safe from any edit
		b.changed = st.Ctim.Nano()
	}
	if input.fetcher() != nil && err == nil { // the cache may remove its own name
		dir, _ := filepath.EvalSymlinks(l.tree.dir)
		b.host, host = "", filepath.Join(dir, "bound"+strconv.Itoa(len(l.tree.bound)))
		err = unix.Linkat(unix.AT_FDCWD, self, unix.AT_FDCWD, host, unix.AT_SYMLINK_FOLLOW)
	}
	if err == nil {
		fd, err = unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, 0)
	}
	if err != nil {
		return false
	}
	l.mounts.take()
	makePlaceholder(empty, stat.size, fs.FileMode(st.Mode))
	b.file = os.NewFile(uintptr(fd), treePath)
	l.tree.bound = append(l.tree.bound, b)
	input.bound = append(input.bound, BoundFile{Host: host, Name: path.Join(input.currentDir, dstName)})
	return true
}

// makePlaceholder prepares the file under a mount. A process outside the task must not take it for the input, and has to open it to find
// out.
func makePlaceholder(empty *os.File, size int64, mode fs.FileMode) {
	_, _ = empty.Truncate(size), empty.Chmod(mode&0o111)
}

// VerifyBound is the part of [Tree.Verify] for the files that the driver mounts. It may be called concurrently.
func (t *Tree) VerifyBound() error {
	for _, b := range t.bound {
		info, err := b.file.Stat()
		if err != nil {
			return stageError(b.path, err)
		}
		// The driver finds the file by its name, so it may have mounted one that has replaced it.
		if named, err := os.Lstat(b.host); err == nil {
			if info = named; b.changed != 0 && inode.Of(named).Changed != b.changed {
				return sheaf.Conflict.Errorf("file %q %s: it was modified while the task read it", b.path, sheaf.MsgChangedSinceSplit)
			}
		} else if !errors.Is(err, fs.ErrNotExist) {
			return stageError(b.path, err)
		}
		if now := (fileState{info.Size(), info.ModTime().UnixNano()}); now != b.stat {
			return changedError(b.path, b.stat, now)
		}
	}
	return nil
}

// Close releases the files that the driver mounts. t may be nil.
func (t *Tree) Close() {
	if t == nil {
		return
	}
	for _, b := range t.bound {
		_ = b.file.Close() // only read
	}
	for _, f := range t.stored {
		f.release()
	}
}
