package fileversion

import (
	"cmp"
	"context"
	"errors"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"syscall"
)

// Record is what is known about the file at a path. A hash that is 0 is unknown.
type Record struct {
	Size, Time  int64
	Key, Digest uint64
	// ID names the content: two records of one path have the same only if their bytes are equal.
	ID uint64
}

// IsLost reports whether the file has changed while it was examined. No other record has the ID of such a one.
func (r Record) IsLost() bool { return r.Key == 0 && r.Digest == 0 }

// Policy says which files are read.
type Policy struct {
	// Limit is the size of the largest new file that is read although its key is strong.
	Limit int64
	// IsLazy leaves new files to [Complete], unless they have not settled.
	IsLazy bool
	// ByTime reads nothing, and takes size and modification time for the content.
	ByTime bool
	// TrustWeak says that the last record is from the present command, so that even a weak key stands for it.
	TrustWeak bool
	// Meter, if it is set, measures the reading that weak keys cause.
	Meter *Meter
}

// File is a regular file.
type File struct {
	Path string
	Info fs.FileInfo
	// Opened is the file at its start, if the caller has opened it.
	Opened *os.File
	// IsSettled says that the key needs no [Settle]: that has happened, or the last writer has exited.
	IsSettled bool
	// Digest is that of the file with this key, if the caller has read it.
	Digest uint64
	// Inspect, if it is set, returns a writer that gets whatever is read.
	Inspect func(path string) io.Writer
}

func (f *File) open() (file *os.File, release func(), err error) {
	if f.Opened != nil {
		return f.Opened, func() {}, nil
	}
	file, err = Open(f.Path)
	return file, func() { _ = file.Close() }, err // only read
}

// Open opens a file for reading. It does not wait if a FIFO has taken its place, but does for a lease, which the kernel breaks in time.
func Open(path string) (*os.File, error) {
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if errors.Is(err, syscall.EWOULDBLOCK) {
		return os.Open(path)
	}
	return f, err
}

// Update returns the present record of a file, given the last one of its path, which may be zero.
func Update(ctx context.Context, f File, last Record, p Policy) (Record, error) {
	key, isWeak := Key(f.Path, f.Info)
	now := Record{Size: f.Info.Size(), Time: f.Info.ModTime().UnixNano(), Key: key, Digest: f.Digest}
	switch {
	case key == last.Key && (!isWeak || p.TrustWeak), p.ByTime && last.ID != 0 && now.Size == last.Size && now.Time == last.Time:
		return last, nil
	case p.ByTime:
		now.ID = mix(uint64(now.Size), uint64(now.Time), 0)
		return now, nil
	}

	isDue := isWeak || now.Size <= p.Limit
	mustRead := now.Digest == 0 && (isDue && !p.IsLazy || last.Digest != 0 && last.Size == now.Size)
	if mustRead || !f.IsSettled {
		file, release, err := f.open()
		if err != nil {
			return Record{}, err
		}
		defer release()
		if !f.IsSettled && settle(file, now.Size > p.Limit) != key {
			now.Key, mustRead = 0, mustRead || isDue
		}
		if mustRead {
			if now.Digest, err = f.read(ctx, file, key, p.Meter.ifWeak(isWeak)); err != nil {
				return Record{}, err
			}
		}
	}

	switch {
	case now.Digest == 0 && (mustRead || now.Key == 0):
		now.Key, now.ID = 0, rand.Uint64()
	case now.Digest != 0 && now.Digest == last.Digest:
		now.ID = last.ID
	default:
		now.ID = cmp.Or(now.Digest, now.Key)
	}
	return now, nil
}

// Complete adds the digest to a record, if the file still has its key. The ID stays, because results have been stored under it.
func Complete(ctx context.Context, f File, r Record, meter *Meter) (Record, error) {
	key, isWeak := Key(f.Path, f.Info)
	if r.Digest != 0 || key != r.Key {
		return r, nil
	}
	file, release, err := f.open()
	if err != nil {
		return r, err
	}
	defer release()
	r.Digest, err = f.read(ctx, file, key, meter.ifWeak(isWeak))
	return r, err
}
