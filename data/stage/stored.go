package stage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/data/intact"
)

// A file that this node stores reaches its task without the cache: as a reflink, a mount, or a copy if it is small. It is never
// hard-linked. Each link would move its key, and a task that is root could write to it.

// storer is a Fetcher that has some of its files in this node's store.
type storer interface {
	// OpenStored returns nil for a file that must be fetched.
	OpenStored(ctx context.Context, rel, identity string) *intact.File
}

func openStored(ctx context.Context, source Source, rel, identity string) *intact.File {
	if s, ok := source.(storer); ok {
		return s.OpenStored(ctx, rel, identity)
	}
	return nil
}

// storedFile is a stored file that the driver reads by its name.
type storedFile struct {
	*intact.File
	host string
	once sync.Once
}

// heldFiles counts them. Each needs a descriptor, and another while a driver in this process mounts it.
var heldFiles atomic.Int64

func maxHeld() int64 { return descriptorLimit() / 8 }

func (f *storedFile) release() {
	f.once.Do(func() {
		_ = f.Close() // only read
		heldFiles.Add(-1)
	})
}

// holdStored keeps the attributes of a verified file until it is closed, and finds its name. It returns nil if it cannot be mounted.
func holdStored(ctx context.Context, f *intact.File) *storedFile {
	host, err := os.Readlink("/proc/self/fd/" + strconv.Itoa(int(f.Fd())))
	isReadable := f.Mode&0o444 == 0o444 // the task may have another user
	if heldFiles.Add(1) > maxHeld() || err != nil || !isReadable || !f.Mount(ctx) {
		heldFiles.Add(-1)
		return nil
	}
	return &storedFile{File: f, host: host}
}

// errNeedsCache is returned for a stored file that has to be fetched like any other.
var errNeedsCache = errors.New("the file can be neither reflinked nor mounted")

// mountBudget is the number of files that a tree may still mount.
type mountBudget struct{ atomic.Int64 }

func newMountBudget(bindFrom int64) *mountBudget {
	b := new(mountBudget)
	if bindFrom > 0 {
		b.Store(maxBound())
	}
	return b
}

func (b *mountBudget) take() bool { return b.Add(-1) >= 0 }

// provide makes an empty file show a stored one. If that takes a mount, it returns the file to mount. Otherwise it closes f.
func provide(ctx context.Context, f *intact.File, dst *os.File, mounts *mountBudget) (mounted *storedFile, err error) {
	defer func() {
		if mounted == nil {
			_ = f.Close() // only read
		}
	}()
	if f.Size < intact.LargeSize {
		if err := f.CopyTo(ctx, dst); err != nil {
			return nil, err
		}
		return nil, cmp.Or(dst.Chmod(f.Mode), intact.SetTime(dst, f.Modified))
	}
	if mounts.Load() <= 0 && !canClone(f, dst) { // the cache would read it once more
		return nil, errNeedsCache
	}
	if err := f.Verify(ctx); err != nil {
		return nil, err
	}
	if isCloned, err := f.CloneTo(dst); isCloned || err != nil {
		return nil, cmp.Or(err, dst.Chmod(f.Mode), intact.SetTime(dst, f.Modified))
	}
	if mounts.take() {
		mounted = holdStored(ctx, f)
	}
	if mounted == nil {
		return nil, errNeedsCache
	}
	makePlaceholder(dst, f.Size, f.Mode)
	_ = intact.SetTime(dst, f.Modified) // the mount has the time that counts
	return mounted, nil
}

// canClone reports whether the file system shares blocks between two files. It leaves dst empty.
func canClone(f *intact.File, dst *os.File) bool {
	return unix.IoctlFileClone(int(dst.Fd()), int(f.Fd())) == nil && dst.Truncate(0) == nil
}

// maxStoredFetches is the number of stored files that one shard verifies or copies concurrently.
const maxStoredFetches = 8

// fetchStored provides a stored file under a temporary name in the tree. It may be called concurrently.
func (l *layout) fetchStored(ctx context.Context, req fetchRequest) (fetchedFile, error) {
	l.storedSlots <- struct{}{}
	defer func() { <-l.storedSlots }()
	f := openStored(ctx, req.input.in.Source, req.rel, req.identity)
	if f == nil {
		return fetchedFile{}, errNeedsCache
	}
	host := filepath.Join(l.tree.dir, "stored"+strconv.FormatInt(l.storedFiles.Add(1), 10))
	fd, err := unix.Open(host, unix.O_WRONLY|unix.O_CREAT|unix.O_EXCL|unix.O_CLOEXEC, 0o600)
	if err != nil {
		return fetchedFile{}, errors.Join(&os.PathError{Op: "create", Path: req.path, Err: err}, f.Close())
	}
	dst := os.NewFile(uintptr(fd), req.path)
	mounted, err := provide(ctx, f, dst, l.mounts)
	fetched := fetchedFile{host: host, isOwn: true, mounted: mounted, release: func() {
		_ = os.Remove(host) // the tree is removed in any case
		if mounted != nil {
			mounted.release()
		}
	}}
	if err = cmp.Or(err, dst.Close()); err == nil {
		return fetched, nil
	}
	if fetched.release(); errors.Is(err, errNeedsCache) || errors.Is(err, intact.ErrChanged) {
		return fetchedFile{}, errNeedsCache
	}
	return fetchedFile{}, fmt.Errorf("fetch %q: %w", req.rel, err)
}

// placeStored gives the result of fetchStored its name in the directory entered last.
func (l *layout) placeStored(input *inputDir, f fetchedFile, name, treePath string) (fileState, error) {
	if st, err := l.statStaged(input, name, treePath); err == nil { // an atom may be in several tuples of a shard
		f.release()
		return st, nil
	}
	if err := unix.Renameat(unix.AT_FDCWD, f.host, input.dstFD, name); err != nil {
		f.release()
		return fileState{}, &os.PathError{Op: "create", Path: treePath, Err: err}
	}
	if f.mounted != nil {
		l.tree.stored = append(l.tree.stored, f.mounted)
		input.bound = append(input.bound, BoundFile{Host: f.mounted.host, Name: path.Join(input.currentDir, name)})
	}
	return l.statStaged(input, name, treePath)
}

// LostStoredFile reports whether a task may have missed the content of a stored file that was mounted for it, so that its outcome says
// nothing. Equal content would not prove the opposite, because an edit may have been undone. hasFailed says that the task has: a file that
// has only lost its name may then not have been mounted. It may be called concurrently, and t may be nil.
func (t *Tree) LostStoredFile(hasFailed bool) bool {
	return t != nil && slices.ContainsFunc(t.stored, func(f *storedFile) bool {
		opened, err := f.Stat()
		if err != nil || !f.IsTrusted() {
			return true
		}
		named, err := os.Lstat(f.host)
		return err != nil && hasFailed || err == nil && !os.SameFile(opened, named)
	})
}
