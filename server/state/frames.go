package state

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/zeebo/xxh3"

	"github.com/sheaf-run/agent/internal/level"
)

// The format of a snapshot: a header, followed by sections. A section consists of its kind, its length, its bytes, and an xxh3 checksum of
// all three. The last section, kindEnd, holds the number of sections before it. Versions only add to the format: a reader rejects versions
// and kinds newer than its own.
const magic = "SHEAFSTA"

// snapshotVersion returns the version in the header of a snapshot. It follows the level of the state, so that programs which do not support
// the level reject the snapshot by its version.
func snapshotVersion(level uint32) uint32 { return 1 + level }

// The kinds of sections. Pages, chunks and rows belong to the run before them.
const (
	kindMeta         = 1
	kindNode         = 2
	kindRun          = 3
	kindPage         = 4
	kindChunk        = 5
	kindBackup       = 6
	kindTombstone    = 7
	kindRows         = 8 // a chunk of a table
	kindCarryover    = 12
	kindSecret       = 20
	kindPolicy       = 30
	kindToken        = 31
	kindNamespace    = 32
	kindStanding     = 40
	kindNotification = 41
	kindUpload       = 42
	kindSlice        = 43 // of the next standing job
	kindJoinToken    = 50
	kindPool         = 55
	kindUsage        = 60
	kindMember       = 70
	kindClusterToken = 71
	kindEnd          = 255
)

// maxSection limits the memory that a reader allocates for one section. The largest section is the row of a run with
// a job of 1 MiB in base64 and the index of its manifest.
const maxSection = 16 << 20

// ErrCorrupt is wrapped by Restore if the bytes have changed since the snapshot was written.
var ErrCorrupt = errors.New("the snapshot is corrupt")

// ErrNewer is wrapped by Restore if a newer version wrote the snapshot. The state did not change.
var ErrNewer = errors.New("the snapshot is of a newer version")

type frameWriter struct {
	w     io.Writer
	head  []byte
	count uint64
}

func (f *frameWriter) header(version uint32) error {
	b := binary.LittleEndian.AppendUint32([]byte(magic), version)
	_, err := f.w.Write(b)
	return err
}

// section writes one section that consists of the given parts.
func (f *frameWriter) section(kind byte, parts ...[]byte) error {
	n := 0
	for _, p := range parts {
		n += len(p)
	}
	if n > maxSection {
		return fmt.Errorf("a section of kind %d has %d bytes, more than %d", kind, n, maxSection)
	}
	f.head = binary.LittleEndian.AppendUint32(append(f.head[:0], kind), uint32(n))
	h := xxh3.New()
	for _, p := range append([][]byte{f.head}, parts...) {
		_, _ = h.Write(p)
		if _, err := f.w.Write(p); err != nil {
			return err
		}
	}
	f.count++
	_, err := f.w.Write(binary.LittleEndian.AppendUint64(nil, h.Sum64()))
	return err
}

type frameReader struct {
	r       io.Reader
	buf     []byte
	count   uint64
	version uint32 // in the header
}

func (f *frameReader) header() error {
	b := make([]byte, len(magic)+4)
	if _, err := io.ReadFull(f.r, b); err != nil {
		return fmt.Errorf("%w: its header: %w", ErrCorrupt, err)
	}
	if string(b[:len(magic)]) != magic {
		return fmt.Errorf("%w: invalid magic number", ErrCorrupt)
	}
	f.version = binary.LittleEndian.Uint32(b[len(magic):])
	switch supported := snapshotVersion(level.Newest); {
	case f.version == 0:
		return fmt.Errorf("%w: there is no version 0", ErrCorrupt)
	case f.version > supported:
		return fmt.Errorf("%w: %d; this agent supports up to %d", ErrNewer, f.version, supported)
	}
	return nil
}

// section reads the next section. Its bytes are valid until the next call.
func (f *frameReader) section() (kind byte, data []byte, err error) {
	corrupt := func(problem string) (byte, []byte, error) {
		return 0, nil, fmt.Errorf("%w: section %d %s", ErrCorrupt, f.count, problem)
	}
	var head [5]byte
	if _, err := io.ReadFull(f.r, head[:]); err != nil {
		return corrupt("is truncated")
	}
	n := int(binary.LittleEndian.Uint32(head[1:]))
	if n > maxSection {
		return corrupt("is too long")
	}
	if cap(f.buf) < n+8 {
		f.buf = make([]byte, n+8)
	}
	b := f.buf[:n+8]
	if _, err := io.ReadFull(f.r, b); err != nil {
		return corrupt("is truncated")
	}
	h := xxh3.New()
	_, _ = h.Write(head[:])
	_, _ = h.Write(b[:n])
	if h.Sum64() != binary.LittleEndian.Uint64(b[n:]) {
		return corrupt("does not match its checksum")
	}
	f.count++
	return head[0], b[:n], nil
}
