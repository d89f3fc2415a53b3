package fileversion

import (
	"context"
	"errors"
	"io"
	"os"
	"sync"
	"time"

	"github.com/zeebo/xxh3"
)

type hasher struct {
	xxh3.Hasher
	buf [128 << 10]byte // it stays in the CPU's cache
}

var hashers = sync.Pool{New: func() any { return new(hasher) }}

// Digest returns the digest of the first bytes of a file, whatever is known about it.
func Digest(path string, size int64) (uint64, error) {
	f, err := Open(path)
	if err != nil {
		return 0, err
	}
	defer func() { _ = f.Close() }() // only read
	return DigestOf(io.LimitReader(f, size))
}

// DigestOf returns the digest of some bytes.
func DigestOf(r io.Reader) (uint64, error) { return hash(r, func([]byte) error { return nil }) }

func hash(r io.Reader, visit func(block []byte) error) (uint64, error) {
	h, _ := hashers.Get().(*hasher)
	defer hashers.Put(h)
	h.Reset()
	for {
		n, err := r.Read(h.buf[:])
		if errors.Is(err, io.EOF) && n == 0 {
			return h.Sum64(), nil
		}
		if err != nil && !errors.Is(err, io.EOF) {
			return 0, err
		}
		_, _ = h.Write(h.buf[:n]) // never fails
		if err := visit(h.buf[:n]); err != nil {
			return 0, err
		}
	}
}

// read returns the digest of the open file, or 0 if it no longer has a key afterwards.
func (f *File) read(ctx context.Context, file *os.File, key uint64, meter *Meter) (uint64, error) {
	inspector, since := io.Discard, time.Now()
	if f.Inspect != nil {
		inspector = f.Inspect(f.Path)
	}
	digest, err := hash(io.LimitReader(file, f.Info.Size()), func(block []byte) error {
		since = meter.add(f, len(block), since)
		_, _ = inspector.Write(block) // it only searches
		return ctx.Err()
	})
	if err != nil || !hasKey(file, key) {
		return 0, err
	}
	return digest, nil
}
