//go:build linux

// Package netfstest simulates a network file system with FUSE. A local directory is the server, and each mount of it is a client with
// its own caches and locks. The quota is full for files named *.full: as on NFS, writes succeed and fsync fails.
//
// The calling process serves the mount, so exec.Cmd.Dir must not be in it: that can deadlock.
package netfstest

import (
	"context"
	"fmt"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/sheaf-run/agent/internal/testkit/needs"
)

// Options say how a mount differs from a local disk.
type Options struct {
	Caches      bool          // attributes, names and absences stay cached for an hour; permissions are not checked
	SkewSeconds int64         // how far the server's clock is ahead; not with Caches
	RoundTrip   time.Duration // of each request but lookups, reads, writes and closes
	WriteOnly   bool          // a file that is open for writing cannot be read, as with rclone mount
}

// Mount mounts the directory server at dir. It needs root.
func (o Options) Mount(server, dir string) (unmount func() error, err error) {
	root, err := fs.NewLoopbackRoot(server)
	if err != nil {
		return nil, err
	}
	top := &node{LoopbackNode: root.(*fs.LoopbackNode), Options: o}
	opts := &fs.Options{NullPermissions: true, MountOptions: fuse.MountOptions{AllowOther: true, DirectMountStrict: true,
		DisableXAttrs: true, DisableReadDirPlus: true, DisableSplice: true, DisabledCapabilities: fuse.CAP_PASSTHROUGH}}
	if o.Caches {
		opts.AttrTimeout, opts.EntryTimeout, opts.NegativeTimeout = new(time.Hour), new(time.Hour), new(time.Hour)
		opts.ExplicitDataCacheControl = true
	} else {
		opts.Options = []string{"default_permissions"} // calls Getattr with the lock that dropStaleNames needs
	}
	if _, err := fs.Mount(dir, top, opts); err != nil {
		return nil, fmt.Errorf("mount %s: %w", dir, err)
	}
	return func() error { return syscall.Unmount(dir, syscall.MNT_DETACH) }, nil
}

// MustMount is Mount until the end of a test. It returns dir.
func (o Options) MustMount(t testing.TB, server, dir string) string {
	t.Helper()
	needs.Require(t, needs.CheckRoot(), needs.CheckPrograms("/dev/fuse"))
	unmount, err := o.Mount(server, dir)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = unmount() }) // otherwise the removal of dir fails
	return dir
}

type node struct {
	*fs.LoopbackNode
	Options
	names sync.Map // that were looked up in this directory
}

func (n *node) WrapChild(_ context.Context, child fs.InodeEmbedder) fs.InodeEmbedder {
	return &node{LoopbackNode: child.(*fs.LoopbackNode), Options: n.Options}
}

// server returns the node after a round trip.
func (n *node) server() *fs.LoopbackNode {
	time.Sleep(n.RoundTrip)
	return n.LoopbackNode
}

func (n *node) Lookup(ctx context.Context, name string, out *fuse.EntryOut) (*fs.Inode, syscall.Errno) {
	n.names.Store(name, true)
	return n.LoopbackNode.Lookup(ctx, name, out)
}

// dropStaleNames does what NFS does when it sees new attributes of a directory.
func (n *node) dropStaleNames() {
	for key := range n.names.Range {
		name, stat := key.(string), syscall.Stat_t{}
		err := syscall.Lstat(filepath.Join(n.RootData.Path, n.Path(n.Root()), name), &stat)
		if child := n.GetChild(name); child == nil && err == nil || child != nil && child.StableAttr().Ino != stat.Ino {
			_ = n.NotifyEntry(name) // the kernel may have dropped it
		}
	}
}

func (n *node) Getattr(ctx context.Context, f fs.FileHandle, out *fuse.AttrOut) syscall.Errno {
	if n.Caches {
		n.dropStaleNames()
	}
	errno := n.server().Getattr(ctx, f, out)
	if errno == syscall.ENOENT {
		return syscall.ESTALE
	}
	out.Mtime += uint64(n.SkewSeconds)
	out.Ctime += uint64(n.SkewSeconds)
	return errno
}

// Statx has the kernel use Getattr. So there are no birth times, as on NFS 3.
func (n *node) Statx(context.Context, fs.FileHandle, uint32, uint32, *fuse.StatxOut) syscall.Errno {
	return syscall.ENOSYS
}

// Access is free: NFS caches its replies.
func (n *node) Access(context.Context, uint32) syscall.Errno { return syscall.ENOSYS }

func (n *node) Fsync(context.Context, fs.FileHandle, uint32) syscall.Errno {
	if name, _ := n.server().Parent(); filepath.Ext(name) == ".full" {
		return syscall.EDQUOT
	}
	return fs.OK
}

func (n *node) Create(ctx context.Context, name string, flags, mode uint32, out *fuse.EntryOut) (
	child *fs.Inode, f fs.FileHandle, fuseFlags uint32, errno syscall.Errno,
) {
	if n.WriteOnly {
		flags, fuseFlags = flags&^syscall.O_ACCMODE|syscall.O_WRONLY, fuse.FOPEN_DIRECT_IO
	}
	child, f, _, errno = n.server().Create(ctx, name, flags, mode, out)
	return child, f, fuseFlags, errno
}

func (n *node) Open(ctx context.Context, flags uint32) (fs.FileHandle, uint32, syscall.Errno) {
	return n.server().Open(ctx, flags)
}

func (n *node) OpendirHandle(ctx context.Context, flags uint32) (fs.FileHandle, uint32, syscall.Errno) {
	return n.server().OpendirHandle(ctx, flags)
}

func (n *node) Setattr(ctx context.Context, f fs.FileHandle, in *fuse.SetAttrIn, out *fuse.AttrOut) syscall.Errno {
	return n.server().Setattr(ctx, f, in, out)
}

func (n *node) Mkdir(ctx context.Context, name string, mode uint32, out *fuse.EntryOut) (*fs.Inode, syscall.Errno) {
	return n.server().Mkdir(ctx, name, mode, out)
}

func (n *node) Symlink(ctx context.Context, target, name string, out *fuse.EntryOut) (*fs.Inode, syscall.Errno) {
	return n.server().Symlink(ctx, target, name, out)
}

func (n *node) Rename(ctx context.Context, name string, parent fs.InodeEmbedder, newName string, flags uint32) syscall.Errno {
	return n.server().Rename(ctx, name, parent, newName, flags)
}

func (n *node) Unlink(ctx context.Context, name string) syscall.Errno {
	return n.server().Unlink(ctx, name)
}

func (n *node) Rmdir(ctx context.Context, name string) syscall.Errno {
	return n.server().Rmdir(ctx, name)
}
