package stage

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/sheaf"
)

// noDir is the descriptor of a directory that is not open.
const noDir = -1

// inputDir is an input's source and the directory for its files. It keeps the current directories open: atoms are
// ordered, so the next one is usually in the same directory.
type inputDir struct {
	in        Input
	root      string // of the source; "" if unknown or a single file
	host      string
	mountRoot bool // mounted directly from root
	canLink   bool // links may work
	bound     []BoundFile

	rootFD, hostFD int
	currentDir     string // the directory of srcFD and dstFD
	srcFD, dstFD   int
	created        map[string]bool // directories created below host
}

func newInputDir(in Input, host string) (*inputDir, error) {
	input := &inputDir{in: in, host: host, canLink: true, rootFD: noDir, hostFD: noDir, srcFD: noDir, dstFD: noDir,
		created: map[string]bool{"": true}}
	var err error
	if root, ok := in.Source.Local(""); ok {
		input.root = root
		if input.rootFD, err = in.openRoot(root); err != nil {
			return nil, err
		}
	}
	const flags = unix.O_PATH | unix.O_DIRECTORY | unix.O_NOFOLLOW | unix.O_CLOEXEC
	input.hostFD, err = unix.Open(host, flags, 0)
	if errors.Is(err, unix.ENOENT) {
		if err = os.Mkdir(host, 0o755); err == nil {
			input.hostFD, err = unix.Open(host, flags, 0)
		}
	}
	if err != nil {
		input.close()
		return nil, fmt.Errorf("create directory of input %q: %w", in.Name, err)
	}
	return input, nil
}

func (input *inputDir) close() {
	for _, fd := range []int{input.rootFD, input.hostFD, input.srcFD, input.dstFD} {
		closeDir(fd)
	}
}

// enterDir opens a directory, relative to the source's root, in the source and in the tree, where it creates it if
// needed. srcFD stays closed if the source's root is unknown.
func (input *inputDir) enterDir(dir string) error {
	if input.dstFD != noDir && input.currentDir == dir {
		return nil
	}
	src, err := input.open(dir)
	if err != nil && !errors.Is(err, errNoRoot) {
		return err
	}
	if err := input.createDir(dir); err != nil {
		closeDir(src)
		return err
	}
	dst, err := unix.Openat(input.hostFD, path.Clean(dir), unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		closeDir(src)
		return &os.PathError{Op: "open", Path: filepath.Join(input.host, dir), Err: err}
	}
	closeDir(input.srcFD)
	closeDir(input.dstFD)
	input.srcFD, input.dstFD, input.currentDir = src, dst, dir
	return nil
}

func closeDir(fd int) {
	if fd != noDir {
		_ = unix.Close(fd)
	}
}

var errNoRoot = errors.New("the source has no known root")

// open opens a directory of the source.
func (input *inputDir) open(dir string) (int, error) {
	if input.rootFD != noDir {
		fd, err := openBelow(input.rootFD, dir)
		if errors.Is(err, unix.ENOTDIR) {
			if host, ok := input.in.linkedDir(dir); ok {
				return openNoFollow(host)
			}
		}
		return fd, err
	}
	if dir == "" || input.fetcher() != nil {
		return noDir, errNoRoot
	}
	host, ok := input.in.Source.Local(dir)
	if !ok {
		return noDir, unix.ENOENT
	}
	return openNoFollow(host)
}

// openNoFollow opens the directory at an absolute path without links.
func openNoFollow(host string) (int, error) {
	root, err := unix.Open("/", unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return noDir, err
	}
	defer func() { _ = unix.Close(root) }()
	return openBelow(root, strings.Trim(host, "/"))
}

// openBelow opens a directory name by name and rejects links.
func openBelow(root int, dir string) (int, error) {
	const flags = unix.O_PATH | unix.O_DIRECTORY | unix.O_NOFOLLOW | unix.O_CLOEXEC
	fd, err := unix.Openat(root, ".", flags, 0)
	if err != nil || dir == "" {
		return fd, err
	}
	for name := range strings.SplitSeq(dir, "/") {
		if name == "" || name == "." || name == ".." {
			_ = unix.Close(fd)
			return noDir, unix.EINVAL
		}
		next, err := unix.Openat(fd, name, flags, 0)
		_ = unix.Close(fd)
		if err != nil {
			return noDir, err
		}
		fd = next
	}
	return fd, nil
}

// createDir creates a directory below host, and its parents. It creates each in its open parent: whole paths would take time
// by the square of the depth.
func (input *inputDir) createDir(dir string) error {
	var missing []string
	for current := dir; !input.created[current]; current, _ = splitPath(current) {
		missing = append(missing, current)
	}
	parent, parentPath := input.hostFD, ""
	for i, current := range slices.Backward(missing) {
		name, next := strings.TrimPrefix(current[len(parentPath):], "/"), noDir
		err := unix.Mkdirat(parent, name, 0o755)
		if errors.Is(err, unix.EEXIST) {
			err = nil
		}
		if err == nil && i > 0 {
			next, err = unix.Openat(parent, name, unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
		}
		if parent != input.hostFD {
			closeDir(parent)
		}
		if err != nil {
			return &os.PathError{Op: "create directory", Path: filepath.Join(input.host, current), Err: err}
		}
		parent, parentPath, input.created[current] = next, current, true
	}
	return nil
}

// linkDir creates a link to a directory of the input, if that is within the same atom. The split warns about other links.
func (input *inputDir) linkDir(rel, to string, h *hasher) error {
	if to == "" || !sheaf.PathWithin(input.treePath(to), h.atom.Path) {
		return nil
	}
	relTarget, err := filepath.Rel(path.Dir("/"+rel), path.Join("/", to))
	if err == nil {
		err = unix.Symlinkat(relTarget, input.hostFD, rel)
	}
	if err != nil && !errors.Is(err, unix.EEXIST) { // an atom may be in several tuples of a shard
		return &os.PathError{Op: "create link", Path: filepath.Join(input.host, rel), Err: err}
	}
	return nil
}

// splitPath returns the directory and the name of a relative path.
func splitPath(rel string) (dir, name string) {
	if i := strings.LastIndexByte(rel, '/'); i >= 0 {
		return rel[:i], rel[i+1:]
	}
	return "", rel
}

// treePath converts a path in the source to the path in the tree.
func (input *inputDir) treePath(rel string) string { return path.Join(input.in.Mount, rel) }

// lister is a source that lists its own files.
type lister interface {
	List(ctx context.Context, scope source.Scope, yield func([]sheaf.Entry) error) error
}

// stageListing stages a directory of an input according to the source's listing.
func (l *layout) stageListing(input *inputDir, rel string, h *hasher) error {
	src, ok := input.in.Source.(lister)
	if !ok {
		return sheaf.Unavailable.Errorf("the files of input %q are not on this host", input.in.Name).WithField("input." + input.in.Name)
	}
	if rel != "" {
		if err := input.createDir(rel); err != nil {
			return err
		}
	}
	return src.List(l.ctx, source.Scope{Below: rel}, func(entries []sheaf.Entry) error {
		if err := l.fetchEntries(input, entries); err != nil {
			return err
		}
		for i := range entries {
			e := &entries[i]
			treePath := input.treePath(e.Path)
			switch e.Kind {
			case sheaf.EntryDirLink:
				if err := input.linkDir(e.Path, e.Link, h); err != nil {
					return err
				}
			case sheaf.EntryDir:
				h.addDir(treePath)
				if err := input.createDir(e.Path); err != nil {
					return err
				}
			case sheaf.EntryFile:
				st, err := l.stageFile(input, e.Path, treePath, "")
				if err != nil {
					return err
				}
				if e.Tag == "" {
					h.addFile(treePath, st)
				} else {
					h.addTagged(treePath, e)
				}
			default:
				return unstageableError(treePath, e.Kind.String())
			}
		}
		return nil
	})
}
