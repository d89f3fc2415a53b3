// Package guestfs is the file tree of a WebAssembly guest. It contains the mounts of an execution at their
// paths, and above them directories that hold nothing else. It also has /dev/null and a private /tmp.
//
// Every access goes through an os.Root of its mount, so no path and no symbolic link, whoever created it,
// leads out of a mount. Read-only mounts reject every change. Links and renames between mounts are rejected.
//
// wazero's own directory mounts do none of this: a guest can create a symbolic link to the host and read
// through it. A tree serves one guest and is not safe for concurrent use, as guests have a single thread.
package guestfs

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	experimentalsys "github.com/tetratelabs/wazero/experimental/sys"
	"github.com/tetratelabs/wazero/sys"

	"github.com/sheaf-run/agent/drivers/mount"
)

// Mount shows a file or directory of the host at a path of the guest.
type Mount struct {
	Source   string // absolute, on the host
	Target   string // absolute, in the guest
	ReadOnly bool

	NoSymlinks bool // Source must be a directory, and its path must have no links
}

// The modes of new entries. WASI has none, and wazero's would keep a result from other users.
const (
	fileMode = 0o644
	dirMode  = 0o755
)

// FS is the tree. It implements wazero's file system interface.
type FS struct {
	experimentalsys.UnimplementedFS

	root  *node
	nodes uint64 // number of nodes so far, and the ID of the next one

	createdTmp bool // see prepareCreation
}

var _ experimentalsys.FS = (*FS)(nil)

// node is a mount, or a directory that only leads to mounts below it.
type node struct {
	name     string
	ino      uint64
	children []*node  // by name
	root     *os.Root // nil: not a mount
	base     string   // the visible part of root: "." or, for a file, its name
	isFile   bool
	readOnly bool
	tmp      *Tmp // set for the private /tmp, which lends it its root
}

// New opens the mounts. The caller must close the tree.
func New(mounts []Mount) (*FS, error) { return NewWithTmp(mounts, nil) }

// NewWithTmp is like New, with a private /tmp.
func NewWithTmp(mounts []Mount, tmp *Tmp) (*FS, error) {
	f := &FS{}
	f.root = f.newNode("/")
	parents := map[string]*os.Root{}
	for _, m := range mounts {
		if err := f.mount(m, parents); err != nil {
			f.Close()
			return nil, fmt.Errorf("mount %s at %s: %w", m.Source, m.Target, err)
		}
	}
	f.addTmp(tmp)
	return f, nil
}

// Close closes the mounts. wazero closes the files that the guest has opened.
func (f *FS) Close() {
	if f.createdTmp {
		_ = f.root.root.Remove(tmpName) // fails if the guest has left files there
	}
	f.root.close()
}

func (n *node) close() {
	if n.root != nil && n.tmp == nil {
		_ = n.root.Close()
	}
	for _, c := range n.children {
		c.close()
	}
}

func (f *FS) newNode(name string) *node {
	f.nodes++
	return &node{name: name, ino: f.nodes}
}

func (f *FS) ensureChild(parent *node, name string) *node {
	n := parent.child(name)
	if n == nil {
		n = f.newNode(name)
		parent.children = append(parent.children, n)
		slices.SortFunc(parent.children, func(a, b *node) int { return strings.Compare(a.name, b.name) })
	}
	return n
}

// open makes root valid if the node is the private /tmp.
func (n *node) open() (err error) {
	if n != nil && n.tmp != nil {
		n.root, err = n.tmp.ensure()
	}
	return err
}

// mount adds a mount. parents has the open directories of mounted files, so that many files need few descriptors.
func (f *FS) mount(m Mount, parents map[string]*os.Root) error {
	if !path.IsAbs(m.Target) || !filepath.IsAbs(m.Source) {
		return errors.New("the path is not absolute")
	}
	n := f.root
	for _, name := range segments(m.Target) {
		n = f.ensureChild(n, name)
	}
	if n.root != nil {
		return errors.New("something is mounted there already")
	}
	info, err := os.Stat(m.Source)
	if err != nil {
		return err
	}
	n.readOnly = m.ReadOnly
	switch {
	case m.NoSymlinks:
		n.base = "."
		n.root, err = openRootNoSymlinks(m.Source)
	case info.IsDir():
		n.base = "."
		n.root, err = os.OpenRoot(m.Source)
	case info.Mode().IsRegular():
		n.isFile, n.base = true, filepath.Base(m.Source)
		dir := filepath.Dir(m.Source)
		n.root = parents[dir]
		if n.root == nil {
			n.root, err = os.OpenRoot(dir)
			parents[dir] = n.root
		}
	default:
		err = fmt.Errorf("it is neither a file nor a directory (%s)", info.Mode().Type())
	}
	return err
}

// openRootNoSymlinks opens a directory whose path has no links. An os.Root can only be opened by name, so it is compared afterwards.
func openRootNoSymlinks(source string) (*os.Root, error) {
	dir, err := mount.OpenNoSymlinks(source)
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	want, err := dir.Stat()
	if err != nil {
		return nil, err
	}
	root, err := os.OpenRoot(source)
	if err != nil {
		return nil, err
	}
	got, err := root.Stat(".")
	if err == nil && !os.SameFile(got, want) {
		err = mount.ReplacedError(source)
	}
	if err != nil {
		return nil, errors.Join(err, root.Close())
	}
	return root, nil
}

func (n *node) child(name string) *node {
	for _, c := range n.children {
		if c.name == name {
			return c
		}
	}
	return nil
}

// segments splits a path and resolves "..", which cannot lead above the top.
func segments(p string) []string {
	p = strings.Trim(path.Clean("/"+p), "/")
	if p == "" {
		return nil
	}
	return strings.Split(p, "/")
}

// location is the target of a path.
type location struct {
	node  *node  // set if the path names a node of the tree itself
	mount *node  // the mount that contains it; nil above all mounts
	rel   string // within mount.root
}

// resolve resolves a path. Above the mounts it returns ENOENT for a path without a node.
func (f *FS) resolve(p string) (location, experimentalsys.Errno) {
	loc := location{node: f.root}
	if f.root.root != nil {
		loc.mount, loc.rel = f.root, f.root.base
	}
	for _, name := range segments(p) {
		if loc.mount != nil {
			loc.rel = path.Join(loc.rel, name)
		}
		if loc.node != nil {
			if loc.node.isFile {
				return loc, experimentalsys.ENOTDIR
			}
			loc.node = loc.node.child(name)
			if err := loc.node.open(); err != nil {
				return loc, toErrno(err)
			}
		}
		switch {
		case loc.node == nil && loc.mount == nil:
			return loc, experimentalsys.ENOENT
		case loc.node != nil && loc.node.root != nil:
			loc.mount, loc.rel = loc.node, loc.node.base
		}
	}
	return loc, 0
}

// resolveWritable resolves a path for a change of its file.
func (f *FS) resolveWritable(p string) (location, experimentalsys.Errno) {
	loc, errno := f.resolve(p)
	switch {
	case errno == experimentalsys.ENOENT, errno == 0 && (loc.mount == nil || loc.mount.readOnly):
		return loc, experimentalsys.EROFS
	case errno == 0 && loc.node != nil:
		return loc, experimentalsys.EPERM // the mounts themselves cannot be changed
	}
	return loc, errno
}

// inode returns the number that a stat of the node gives.
func (n *node) inode() sys.Inode {
	if n.open() == nil && n.root != nil {
		if info, err := n.root.Stat(n.base); err == nil {
			return sys.NewStat_t(info).Ino
		}
	}
	return n.ino
}

// stat describes a node that is not a mount.
func (n *node) stat() sys.Stat_t {
	return sys.Stat_t{Ino: n.ino, Mode: fs.ModeDir | 0o555, Nlink: 2}
}

// toErrno converts a host's error for the guest.
func toErrno(err error) experimentalsys.Errno {
	if err == nil {
		return 0
	}
	if e, ok := errors.AsType[syscall.Errno](err); ok {
		switch e {
		case syscall.EXDEV:
			return experimentalsys.ENOTSUP
		case syscall.ENXIO:
			return experimentalsys.EACCES
		}
		return experimentalsys.UnwrapOSError(e)
	}
	for _, known := range []error{fs.ErrNotExist, fs.ErrExist, fs.ErrInvalid, fs.ErrClosed} {
		if errors.Is(err, known) {
			return experimentalsys.UnwrapOSError(known)
		}
	}
	return experimentalsys.EPERM // the path leads out of its os.Root
}
