package store

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"math"
	"os"
	"path/filepath"

	"github.com/sheaf-run/agent/internal/durable"
)

// The watermark is the position up to which the segments were valid and indexed when the index was last synced. Opening a run
// replays the records after it.
const (
	markMagic = "SHEAFMK1"
	markLen   = 32
	// markThreshold is the minimum of new records for which closing an idle run writes the watermark. Writing it takes three syncs,
	// about 300 µs, as long as replaying that many records.
	markThreshold = 512
	markAny       = 1
	markNever     = math.MaxInt
)

type watermark struct {
	pos      loc // end of the last segment
	batch    uint32
	indexLen int64
}

// readWatermark returns the zero watermark if there is no file.
func readWatermark(dir string) (watermark, error) {
	name := filepath.Join(dir, "mark")
	b, err := os.ReadFile(name)
	if errors.Is(err, os.ErrNotExist) {
		return watermark{}, nil
	}
	if err != nil {
		return watermark{}, err
	}
	le := binary.LittleEndian
	if len(b) != markLen || string(b[:8]) != markMagic || le.Uint32(b[28:]) != crc32.Checksum(b[:28], castagnoli) {
		return watermark{}, &Corruption{File: name, Reason: "the mark fails its checksum"}
	}
	return watermark{pos: loc{le.Uint32(b[8:]), le.Uint32(b[12:])}, batch: le.Uint32(b[16:]), indexLen: int64(le.Uint64(b[20:]))}, nil
}

// write replaces the watermark atomically. The index must have been synced before.
func (m watermark) write(s *Store, dir string) error {
	var b [markLen]byte
	le := binary.LittleEndian
	copy(b[:], markMagic)
	le.PutUint32(b[8:], m.pos.seg)
	le.PutUint32(b[12:], m.pos.off)
	le.PutUint32(b[16:], m.batch)
	le.PutUint64(b[20:], uint64(m.indexLen))
	le.PutUint32(b[28:], crc32.Checksum(b[:28], castagnoli))
	return s.replaceFile(filepath.Join(dir, "mark"), b[:])
}

func (s *Store) replaceFile(name string, data []byte) error {
	return s.disk.Replace(name, bytes.NewReader(data), durable.Options{Temp: name + ".new"})
}
