// Package intact decides whether a stored file still has its committed content, so that it can be mounted, linked or copied by the kernel.
// A file is trusted without reading only if this process has hashed it, and its key has not moved since before that read.
package intact

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"io"
	"io/fs"
	"os"
	"sync"
	"time"

	"github.com/sheaf-run/agent/data/sparse"
	"github.com/sheaf-run/agent/internal/inode"
)

// LargeSize is the size from which mounting or linking a file costs much less than copying it.
const LargeSize = 8 << 20

// copyBlockSize is the number of bytes that the kernel copies between two checks of the context.
const copyBlockSize = 64 << 20

var (
	// ErrCorrupt means that a file does not have its digest.
	ErrCorrupt = errors.New("it differs from the committed file")
	// ErrChanged means that the key of a file has moved while it was used, so that its content is uncertain.
	ErrChanged = errors.New("it has changed while it was copied")
)

// File is an open stored file. It is for one goroutine.
type File struct {
	*os.File
	Size   int64 // as it was committed
	SHA256 string
	// Mode and Modified are the attributes that its user must see. Any time suits a zero one.
	Mode     fs.FileMode
	Modified time.Time
	// OnCorrupt, if set, reports the file, and returns the error that replaces ErrCorrupt.
	OnCorrupt func() error

	key       uint64 // under which it is trusted, or 0
	inode     uint64
	isMounted bool
}

// Verify reads the file, unless it is trusted.
func (f *File) Verify(ctx context.Context) error {
	unlock, err := f.lock(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	if f.findKey() {
		return nil
	}
	return f.hash(ctx, io.Discard)
}

func (f *File) lock(ctx context.Context) (unlock func(), err error) {
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	f.inode = inode.Of(info).Number
	return lockInode(ctx, f.inode)
}

// findKey reports whether the file is trusted.
func (f *File) findKey() bool {
	if f.key = 0; f.Size >= MinKnownSize {
		if key := currentKey(f.File); isKnown(key, f.SHA256) {
			f.key = key
		}
	}
	return f.key != 0
}

// Key returns the key under which Verify has found the file right, or 0 if it has not settled.
func (f *File) Key() uint64 { return f.key }

// IsTrusted reports whether the file is known to have been right ever since Verify.
func (f *File) IsTrusted() bool { return f.key != 0 && currentKey(f.File) == f.key }

var buffers = sync.Pool{New: func() any { return new([128 << 10]byte) }}

// hash verifies the file, and passes its content on.
func (f *File) hash(ctx context.Context, to io.Writer) error {
	key, sum := uint64(0), sha256.New()
	if f.Size >= MinKnownSize {
		key = Settle(f.File)
	}
	buf, _ := buffers.Get().(*[128 << 10]byte)
	defer buffers.Put(buf)
	for offset := int64(0); offset <= f.Size; {
		n, err := f.ReadAt(buf[:], offset)
		isEnd := errors.Is(err, io.EOF)
		if err != nil && !isEnd {
			return err
		}
		sum.Write(buf[:n])
		if _, err := to.Write(buf[:n]); err != nil || ctx.Err() != nil {
			return cmp.Or(err, ctx.Err())
		}
		if offset += int64(n); isEnd {
			break
		}
	}
	if hex.EncodeToString(sum.Sum(nil)) == f.SHA256 {
		if Remember(f.File, key, f.SHA256) {
			f.key = key
		}
		return nil
	}
	if f.OnCorrupt != nil {
		return f.OnCorrupt()
	}
	return ErrCorrupt
}

// CopyTo fills an empty file. The kernel copies a trusted file, unless that would fill its holes. Any other is hashed on its way.
func (f *File) CopyTo(ctx context.Context, dst *os.File) error {
	info, err := f.Stat()
	if err != nil {
		return err
	}
	if hasHoles(info) {
		to := &sparse.Writer{File: dst}
		return cmp.Or(f.hash(ctx, to), to.Flush())
	}
	if !f.findKey() {
		return f.hash(ctx, dst)
	}
	if _, err := f.Seek(0, io.SeekStart); err != nil {
		return err
	}
	for left := f.Size; left > 0 && err == nil; left -= copyBlockSize {
		_, err = io.CopyN(dst, f.File, min(left, copyBlockSize))
		err = cmp.Or(err, ctx.Err())
	}
	if !f.IsTrusted() {
		return ErrChanged
	}
	return err
}

// CloneTo has an empty file share the blocks of a verified one, and reports whether that has worked. If not, dst is still empty.
func (f *File) CloneTo(dst *os.File) (bool, error) {
	if f.key == 0 || !clone(dst, f.File) {
		return false, nil
	}
	if !f.IsTrusted() {
		return false, dst.Truncate(0)
	}
	return true, nil
}

// Fit reports whether a verified file has its Mode and Modified. It sets them if nobody else can see the file, by a link or a mount.
func (f *File) Fit(ctx context.Context) bool { return f.fit(ctx, false) }

// Mount is like Fit for a file that must also be trusted. After a success, its attributes stay until Close.
func (f *File) Mount(ctx context.Context) bool { return f.fit(ctx, true) }

func (f *File) fit(ctx context.Context, mounts bool) bool {
	unlock, err := f.lock(ctx)
	if err != nil {
		return false
	}
	defer unlock()
	isTrusted := f.findKey() // another user may have fitted it since Verify
	info, err := f.Stat()
	if err != nil || mounts && !isTrusted {
		return false
	}
	hasTime := f.Modified.IsZero() || f.Modified.Equal(info.ModTime())
	if info.Mode() != f.Mode || !hasTime {
		if inode.Of(info).Links != 1 || addMounts(f.inode, 0) > 0 || f.Chmod(f.Mode) != nil || !hasTime && !setTime(f.File, f.Modified) {
			return false
		}
		if f.key = 0; isTrusted { // this process has moved the key itself
			if key := Settle(f.File); Remember(f.File, key, f.SHA256) {
				f.key = key
			}
		}
	}
	if f.isMounted = mounts && f.key != 0; f.isMounted {
		addMounts(f.inode, 1)
	}
	return f.isMounted == mounts
}

// Close closes the file.
func (f *File) Close() error {
	if f.isMounted {
		f.isMounted = false
		addMounts(f.inode, -1)
	}
	return f.File.Close()
}
