package deps

import (
	"encoding/binary"

	"github.com/zeebo/xxh3"
)

// Mix hashes up to four numbers.
func Mix(values ...uint64) uint64 {
	var buf [32]byte
	for i, v := range values {
		binary.LittleEndian.PutUint64(buf[8*i:], v)
	}
	return xxh3.Hash(buf[:])
}
