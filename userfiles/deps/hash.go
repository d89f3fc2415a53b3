package deps

import (
	"encoding/binary"
	"io"
	"os"
	"sync"

	"github.com/zeebo/xxh3"
)

type hasher struct {
	xxh3.Hasher
	buf [64 << 10]byte
}

var hashers = sync.Pool{New: func() any { return new(hasher) }}

// samples is the number of buffers that stand for a large file: 1 MiB in all.
const samples = 16

// HashFile returns a hash of the content of a file, up to its size.
func HashFile(path string, size int64) (uint64, error) {
	return hashParts(path, func(h *hasher, f *os.File) error {
		_, err := io.CopyBuffer(h, io.LimitReader(f, size), h.buf[:])
		return err
	})
}

// SampleFile returns a hash of evenly spaced parts of a file of more than MaxHashedBytes, which include both ends.
func SampleFile(path string, size int64) (uint64, error) {
	return hashParts(path, func(h *hasher, f *os.File) error {
		for i := range int64(samples) {
			if _, err := f.ReadAt(h.buf[:], (size-int64(len(h.buf)))*i/(samples-1)); err != nil {
				return err
			}
			_, _ = h.Write(h.buf[:]) // never fails
		}
		return nil
	})
}

func hashParts(path string, read func(*hasher, *os.File) error) (uint64, error) {
	f, err := os.OpenFile(path, os.O_RDONLY|noPoll, 0)
	if err != nil {
		return 0, err
	}
	defer func() { _ = f.Close() }() // only read
	h, _ := hashers.Get().(*hasher)
	defer hashers.Put(h)
	h.Reset()
	err = read(h, f)
	return h.Sum64(), err
}

// Mix hashes up to four numbers.
func Mix(values ...uint64) uint64 {
	var buf [32]byte
	for i, v := range values {
		binary.LittleEndian.PutUint64(buf[8*i:], v)
	}
	return xxh3.Hash(buf[:])
}
