package mirror

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"

	"github.com/zeebo/xxh3"

	"github.com/sheaf-run/agent/internal/deliver"
	"github.com/sheaf-run/agent/sheaf/workdir"
	"github.com/sheaf-run/agent/userfiles/ignore"
)

var (
	errInvalidName = errors.New("it is no valid name on this machine")
	errOccupied    = errors.New("it has just changed, or another name differs from it only in case")
	errNoDirectory = errors.New("a directory above it is a link or a file, or another name differs from that only in case")
)

// PathError is the failure of one path. Others can still travel.
type PathError struct {
	Path, Reason string
}

func (e *PathError) Error() string { return e.Path + ": " + e.Reason }

// failure returns a [PathError], unless the disk has failed: that ends a transfer.
func failure(p string, err error) error {
	switch {
	case err == nil:
		return nil
	case IsFull(err), errors.Is(err, syscall.EIO), errors.Is(err, syscall.EROFS):
		return writeError(p, err)
	}
	return &PathError{p, cause(err).Error()}
}

func writeError(p string, err error) error { return fmt.Errorf("cannot write %q: %w", p, cause(err)) }

// IsFull reports whether an error means that a disk or a quota is full.
func IsFull(err error) bool { return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) }

// Tree changes one side. It writes nothing outside its root or through a link, and replaces only the version that its caller expects.
type Tree struct {
	// Closed is that of the other side's [Scan]. New directories get these modes.
	Closed map[string]fs.FileMode

	root string
	// listed, if set, has the only directories that may exist already. A file system may have other names for them, such as GIT~1.
	listed Listing
	dirs   map[string]bool // those that are known to be directories
}

// NewTree returns the tree of a directory. Unless listed is nil, existing directories must be spelled as in it.
func NewTree(root string, listed Listing) *Tree {
	return &Tree{root: root, listed: listed, dirs: map[string]bool{"": true}}
}

func (t *Tree) name(p string) string { return filepath.Join(t.root, p) }

// isValid reports whether a path names a file below the root, and whether this system would store it under that name.
func isValid(p string) bool {
	for name := range strings.SplitSeq(p, "/") {
		if name == "" || name == "." || name == ".." || strings.ContainsRune(name, 0) {
			return false
		}
		if runtime.GOOS == "windows" {
			if _, err := filepath.Localize(name); err != nil || strings.TrimRight(name, ". ") != name {
				return false
			}
		}
	}
	return true
}

// makeDir creates a directory with its parents, unless it exists.
func (t *Tree) makeDir(dir string) error {
	if t.dirs[dir] {
		return nil
	}
	if err := t.makeDir(parent(dir)); err != nil {
		return err
	}
	mode := cmp.Or(t.Closed[dir], 0o777).Perm() | 0o700
	if workdir.IsAside(path.Base(parent(dir))) { // the other side does not know what the user has closed here
		mode = 0o700
	}
	err := os.Mkdir(t.name(dir), mode)
	if errors.Is(err, fs.ErrExist) {
		isExpected := t.listed == nil || t.listed[dir].Kind == Dir || path.Base(dir) == workdir.KeptDir // this command may have made that
		var stat Stat
		if stat, err = lstat(t.name(dir)); err == nil && (stat.Kind != Dir || !isExpected) {
			err = errNoDirectory
		}
	}
	t.dirs[dir] = err == nil
	return err
}

// prepare checks a path, and creates its directory.
func (t *Tree) prepare(p string) error {
	if !isValid(p) {
		return errInvalidName
	}
	return t.makeDir(parent(p))
}

// clear checks that a path is absent or the expected version, and removes it unless a rename of the new kind can replace it.
func (t *Tree) clear(p string, expected Stat, kind Kind) error {
	stat, err := lstat(t.name(p))
	switch {
	case err != nil, stat.Kind == Absent, stat.Kind == Dir && kind == Dir: // makeDir checks the last
		return err
	case stat != expected && !isAlike(stat, expected): // replacing one hard link changes the mark of the others
		return errOccupied
	case stat.Kind == Dir, kind == Dir, kind == Absent:
		delete(t.dirs, p)
		if stat.Kind == Dir {
			removeCaches(t.name(p))
		}
		return os.Remove(t.name(p))
	}
	return nil
}

// removeCaches empties a directory that has nothing but caches. They do not travel, so nobody else would remove them.
func removeCaches(dir string) {
	entries, _ := os.ReadDir(dir) // the removal of dir reports errors
	isOther := func(e fs.DirEntry) bool { return !e.IsDir() || !ignore.IsCacheDir(filepath.Join(dir, e.Name())) }
	if !slices.ContainsFunc(entries, isOther) {
		for _, e := range entries {
			_ = os.RemoveAll(filepath.Join(dir, e.Name()))
		}
	}
}

// Remove removes a path that a listing of this side has, unless it has changed or is a directory with entries. It returns what is left.
func (t *Tree) Remove(p string, expected Stat) (left Stat, err error) {
	err = t.clear(p, expected, Absent)
	switch {
	case err == nil:
		return Stat{}, nil
	case errors.Is(err, errOccupied), errors.Is(err, fs.ErrExist): // the latter includes ENOTEMPTY
		return expected, nil
	}
	return expected, failure(p, err)
}

// Create writes a directory or a link in the place of an expected version, and returns the new one.
func (t *Tree) Create(p string, source, expected Stat) (Stat, error) {
	err := t.prepare(p)
	if err == nil {
		err = t.clear(p, expected, source.Kind)
	}
	switch {
	case err != nil:
	case source.Kind == Dir:
		return Stat{Kind: Dir}, failure(p, t.makeDir(p))
	default:
		var staged string
		if staged, err = deliver.StageLink(filepath.FromSlash(source.Target), t.name(p)); err == nil {
			defer os.Remove(staged) // it is gone after the move
			err = os.Rename(staged, t.name(p))
		}
	}
	return Stat{Kind: Link, Target: source.Target}, failure(p, err)
}

// Digest is a hash of the content of a file. It is zero if that cannot be read.
type Digest = xxh3.Uint128

// Digests returns those of some files.
func (t *Tree) Digests(paths []string) map[string]Digest {
	list := make([]Digest, len(paths))
	inParallel(len(paths), func(i int) {
		if f, h, err := t.open(Part{Path: paths[i]}); err == nil {
			defer f.Close()
			if sum, err := hashPrefix(f, h.Source.Size); err == nil {
				list[i] = sum.Sum128()
			}
		}
	})
	digests := make(map[string]Digest, len(paths))
	for i, p := range paths {
		digests[p] = list[i]
	}
	return digests
}

// hashPrefix returns a hash to which the first bytes of a file were written.
func hashPrefix(f *os.File, size int64) (*xxh3.Hasher, error) {
	sum := xxh3.New()
	if size == 0 {
		return sum, nil
	}
	_, err := io.CopyN(sum, io.NewSectionReader(f, 0, size), size)
	return sum, err
}

// Discard removes a partial file. Otherwise a later transfer tries again.
func (t *Tree) Discard(p string) { _ = os.Remove(t.name(p)) }
