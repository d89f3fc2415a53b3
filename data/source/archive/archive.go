// Package archive converts archives to packs. A pack is one file: the contents of all members, followed by an index
// that gives random access to each member.
//
// The package never uses a member's name as a path on disk, so no name can escape. It still rejects a whole archive
// if a name contains "..". As in tar and unzip, leading slashes are dropped, and of two members with one name the last wins.
// A link to a file is listed as that file; other links are listed as links. [Limits] bound the unpacked size, also in
// proportion to the archive's size.
//
// The first bytes identify the format: tar, zip, and data compressed by gzip, zstd, bzip2 or xz. Compressed data
// that is not a tar is a single file, named like the archive without its suffix. Archives inside archives are
// ordinary files.
package archive

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/sheaf-run/agent/sheaf"
)

// Limits bound the unpacked size of an archive. Zero fields take the defaults.
type Limits struct {
	Bytes   int64  // total size of all members; default 64 GiB
	Members int    // default 1,000,000
	Ratio   int64  // unpacked bytes per packed byte, beyond Free; default 100
	Free    int64  // unpacked bytes allowed at any ratio, since logs full of zeros are not an attack; default 1 GiB
	Dir     string // for temporary files; default is the system's directory
	Name    string // the archive's name, from which a single compressed file gets its own
}

const (
	defaultBytes   = 64 << 30
	defaultMembers = 1_000_000
	// defaultRatio is far above the ratio of real data and far below that of a bomb: a thousand or, if members
	// overlap, a hundred million.
	defaultRatio = 100
	defaultFree  = 1 << 30
	// maxName is the longest path of a member, the same as the kernel's limit.
	maxName = 4096
)

func (l Limits) withDefaults() Limits {
	l.Bytes, l.Members = cmp.Or(l.Bytes, defaultBytes), cmp.Or(l.Members, defaultMembers)
	l.Ratio, l.Free = cmp.Or(l.Ratio, defaultRatio), cmp.Or(l.Free, defaultFree)
	return l
}

// allowance returns how many bytes may be unpacked from in bytes of input.
func (l Limits) allowance(in int64) int64 { return min(l.Bytes, max(l.Free, in*l.Ratio)) }

// exceededError returns the error for an archive over a limit.
func (l Limits) exceededError(format string, args ...any) error {
	return tooLarge(fmt.Sprintf("%d bytes, and %d per packed byte", l.Bytes, l.Ratio), format, args...)
}

func invalid(hint, format string, args ...any) *sheaf.Error {
	return sheaf.Invalid.Errorf(format, args...).WithField("source").WithHint(hint)
}

func tooLarge(limit, format string, args ...any) error {
	return sheaf.TooLarge.Errorf(format, args...).WithField("source").WithLimit(limit).
		WithHint("unpack it by hand, or create smaller archives")
}

// Version is part of the cache key of packs. Increase it when Pack's output for the same archive changes.
const Version = "4"

// Pack reads an archive to its end and writes its pack. A bad archive gives an error of class Invalid or TooLarge;
// errors of r and w are returned unchanged.
func Pack(ctx context.Context, r io.Reader, w io.Writer, limits Limits) error {
	p := newPacker(ctx, r, w, limits)
	return p.pack(p.read)
}

// PackFile writes a pack that holds one file, without unpacking the file.
func PackFile(ctx context.Context, name string, r io.Reader, w io.Writer, limits Limits) error {
	p := newPacker(ctx, r, w, limits)
	return p.pack(func() error { return p.addFile(name, p.in, false) })
}

func newPacker(ctx context.Context, r io.Reader, w io.Writer, limits Limits) *packer {
	return &packer{ctx: ctx, w: bufio.NewWriterSize(w, 1<<20), in: &countingReader{ctx: ctx, r: r}, limits: limits.withDefaults(),
		names: map[string]int{}}
}

// pack runs read, then writes the index.
func (p *packer) pack(read func() error) error {
	if err := read(); err != nil {
		if p.in.err != nil {
			return p.in.err // the cause; the decoder's error is less specific
		}
		return err
	}
	return p.finish()
}

// countingReader counts the bytes read, keeps the first read error, and stops when its context ends.
type countingReader struct {
	ctx context.Context
	r   io.Reader
	n   int64
	err error
}

func (i *countingReader) Read(b []byte) (int, error) {
	if err := i.ctx.Err(); err != nil {
		i.err = err
		return 0, err
	}
	n, err := i.r.Read(b)
	i.n += int64(n)
	if err != nil && !errors.Is(err, io.EOF) {
		i.err = err
	}
	return n, err
}
