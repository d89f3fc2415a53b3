package stage

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/data/shard"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/workdir"
)

const (
	nameBatch = 1024 // names read from a directory per call
	// maxDepth is the deepest nesting of directories below an atom: each level needs a descriptor.
	maxDepth = 512
)

// stageDir stages a directory of a source with its whole content.
func (l *layout) stageDir(input *inputDir, rel string, h *hasher) error {
	fd, err := input.open(rel)
	if err != nil {
		return stageError(input.treePath(rel), err)
	}
	return input.walk(fd, rel, 0, func(_ int, dir string, e os.DirEntry) error {
		return l.stageEntry(input, joinPath(dir, e.Name()), e, h)
	}, func(dir string, closed bool) error {
		if err := input.createDir(dir); err != nil || !closed {
			return err
		}
		return os.Chmod(filepath.Join(input.host, dir), 0) // it must not look empty
	})
}

func joinPath(dir, name string) string {
	if dir == "" {
		return name
	}
	return dir + "/" + name
}

// stageEntry stages an entry of a directory, unless it is a directory itself.
func (l *layout) stageEntry(input *inputDir, rel string, e os.DirEntry, h *hasher) error {
	path := input.treePath(rel)
	switch e.Type() {
	case os.ModeDir:
		h.addDir(path)
		return nil
	case os.ModeSymlink:
		kind, _, err := linkTarget(input, rel)
		if err != nil {
			return err
		}
		if kind == sheaf.EntryDir {
			to := input.in.listedTarget(rel)
			staysLink := to != "" && sheaf.PathWithin(input.treePath(to), h.atom.Path)
			if _, ok := input.in.linkedDir(rel); ok && !staysLink {
				h.addDir(path)
				return l.stageDir(input, rel, h)
			}
			host, _ := input.in.Source.Local(rel)
			if to, inside := strings.CutPrefix(host+"/", strings.TrimSuffix(input.root, "/")+"/"); inside && input.root != "" {
				return input.linkDir(rel, filepath.Clean(to), h)
			}
			return nil
		}
	case 0:
	default:
		return unstageableError(path, typeName(e.Type()))
	}
	st, err := l.stageFile(input, rel, path, "")
	if err != nil {
		return err
	}
	h.addFile(path, st)
	return nil
}

func typeName(m os.FileMode) string {
	switch {
	case m&os.ModeNamedPipe != 0:
		return sheaf.EntryFIFO.String()
	case m&os.ModeSocket != 0:
		return sheaf.EntrySocket.String()
	}
	return sheaf.EntryDevice.String()
}

// linkTarget returns the kind and state of a link's target.
func linkTarget(input *inputDir, rel string) (sheaf.EntryKind, fileState, error) {
	path := input.treePath(rel)
	host, ok := input.in.Source.Local(rel)
	if !ok {
		return 0, fileState{}, unstageableError(path, "link that leads out of the source or to a missing file")
	}
	var st unix.Stat_t
	if err := unix.Lstat(host, &st); err != nil {
		if errors.Is(err, unix.ENOENT) {
			return 0, fileState{}, unstageableError(path, sheaf.EntryDangling.String())
		}
		return 0, fileState{}, stageError(path, err)
	}
	kind := modeKind(st.Mode)
	if kind != sheaf.EntryFile && kind != sheaf.EntryDir {
		return 0, fileState{}, unstageableError(path, "link to a "+kind.String())
	}
	return kind, newFileState(&st), nil
}

// walk calls fn for all entries below the directory fd, and enter for each directory before its content. It closes
// fd.
func (input *inputDir) walk(fd int, dir string, depth int, fn func(dirFD int, dir string, e os.DirEntry) error,
	enter func(dir string, closed bool) error) error {
	if depth > maxDepth {
		closeDir(fd)
		return sheaf.TooLarge.Errorf("directories are nested too deep at %q", dir).WithLimit(fmt.Sprint(maxDepth) + " levels").
			WithHint("split by files instead of directories")
	}
	// fd was opened with O_PATH, so reading needs another descriptor.
	rd, err := unix.Openat(fd, ".", unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	closeDir(fd)
	if errors.Is(err, unix.EACCES) && input.in.isClosed(dir) {
		return enter(dir, true)
	} else if err != nil {
		return &os.PathError{Op: "open", Path: dir, Err: err}
	}
	f := os.NewFile(uintptr(rd), dir)
	defer f.Close()
	if err := enter(dir, false); err != nil {
		return err
	}
	for {
		entries, err := f.ReadDir(nameBatch)
		entries = slices.DeleteFunc(entries, func(e os.DirEntry) bool { // as splits do
			return e.IsDir() && (workdir.IsSkipped(e.Name()) || input.in.leavesOut(joinPath(dir, e.Name())))
		})
		for _, e := range entries {
			if err := fn(rd, dir, e); err != nil {
				return err
			}
		}
		for _, e := range entries {
			if e.Type() != os.ModeDir {
				continue
			}
			next, err := unix.Openat(rd, e.Name(), unix.O_PATH|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
			if err != nil {
				return stageError(joinPath(dir, e.Name()), err)
			}
			if err := input.walk(next, joinPath(dir, e.Name()), depth+1, fn, enter); err != nil {
				return err
			}
		}
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return &os.PathError{Op: "read directory", Path: dir, Err: err}
		}
	}
}

// hasher computes a directory atom's identity again, from the files found.
type hasher struct {
	atom    *sheaf.Atom
	entries []sheaf.Entry
}

func newHasher(a *sheaf.Atom) *hasher { return &hasher{atom: a} }

// enabled reports whether the atom's identity can be computed again.
func (h *hasher) enabled() bool { return strings.HasPrefix(h.atom.Identity, "tree:") }

func (h *hasher) addDir(path string) {
	if h.enabled() {
		h.entries = append(h.entries, sheaf.Entry{Path: path, Kind: sheaf.EntryDir})
	}
}

func (h *hasher) addFile(path string, st fileState) {
	if h.enabled() {
		h.entries = append(h.entries, sheaf.Entry{Path: path, Kind: sheaf.EntryFile, Size: st.size, MTime: st.mtime})
	}
}

// addTagged adds a file whose identity comes from its source.
func (h *hasher) addTagged(path string, e *sheaf.Entry) {
	if h.enabled() {
		h.entries = append(h.entries, sheaf.Entry{Path: path, Kind: sheaf.EntryFile, Size: e.Size, Tag: e.Tag})
	}
}

// addParents adds the directories between the atom and a mount in it.
func (h *hasher) addParents(mount string) {
	for len(mount) > len(h.atom.Path) {
		h.addDir(mount)
		i := strings.LastIndexByte(mount, '/')
		mount = mount[:i]
		if i == 0 {
			return
		}
	}
}

// addTree adds the content of a source's directory without staging it.
func (h *hasher) addTree(ctx context.Context, input *inputDir, rel string) error {
	if !h.enabled() {
		return nil
	}
	fd, err := input.open(rel)
	if err != nil {
		return stageError(input.treePath(rel), err)
	}
	n := 0
	return input.walk(fd, rel, 0, func(dirFD int, dir string, e os.DirEntry) error {
		n++
		if n%contextCheckInterval == 0 && ctx.Err() != nil {
			return ctx.Err()
		}
		path := input.treePath(joinPath(dir, e.Name()))
		switch e.Type() {
		case os.ModeDir:
			h.addDir(path)
		case os.ModeSymlink:
			kind, st, err := linkTarget(input, joinPath(dir, e.Name()))
			if err != nil {
				return err
			}
			if kind == sheaf.EntryFile {
				h.addFile(path, st)
			}
		case 0:
			var st unix.Stat_t
			if err := unix.Fstatat(dirFD, e.Name(), &st, unix.AT_SYMLINK_NOFOLLOW); err != nil {
				return stageError(path, err)
			}
			h.addFile(path, newFileState(&st))
		default:
			return unstageableError(path, typeName(e.Type()))
		}
		return nil
	}, func(string, bool) error { return nil })
}

// check compares the computed identity with that from the split.
func (h *hasher) check() error {
	if !h.enabled() {
		return nil
	}
	slices.SortFunc(h.entries, func(a, b sheaf.Entry) int { return strings.Compare(a.Path, b.Path) })
	h.entries = slices.CompactFunc(h.entries, func(a, b sheaf.Entry) bool { return a.Path == b.Path })
	sum := shard.NewTreeHash(h.atom.Path)
	for i := range h.entries {
		sum.Add(&h.entries[i])
	}
	identity, size := sum.Identity()
	if identity == h.atom.Identity {
		return nil
	}
	description := "a file in it was added, removed or written to"
	if size != h.atom.Size {
		description = fmt.Sprintf("its files had %d bytes, now %d", h.atom.Size, size)
	}
	return sheaf.Conflict.Errorf("directory %q %s: %s", h.atom.Path, sheaf.MsgChangedSinceSplit, description).
		WithHint("run the job again on files that do not change")
}
