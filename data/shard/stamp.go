package shard

import (
	"crypto/sha256"
	"encoding/binary"
	"strings"

	"github.com/sheaf-run/agent/sheaf"
)

// ID identifies the input of a partition for reuse.
type ID struct {
	Print Fingerprint
	// Stamp distinguishes shards with equal fingerprints: see [Fingerprinter.Stamp]. It is 0 if a client below level 4 wrote the
	// manifest.
	Stamp uint64
}

// Stamp returns a digest of what affects a shard's outputs and is missing from its fingerprint: the stamps of its files, the
// source of files with an ETag, and the task's programs. It is never 0. It is separate from the fingerprint, so that manifests
// with and without stamps can be compared.
func (f *Fingerprinter) Stamp(v *View) uint64 {
	f.buf = append(f.buf[:0], f.Programs[:]...)
	if f.ProgramsReadIndex {
		f.putUint(uint64(v.Index))
	}
	f.sum.Reset()
	for i := range v.Atoms {
		a := &v.Atoms[i]
		if f.mixesVersions && a.Version != 0 {
			f.buf = binary.BigEndian.AppendUint64(f.buf, a.Version)
		} else {
			f.buf = binary.BigEndian.AppendUint64(f.buf, a.Stamp)
		}
		if a.Tag != "" && !a.Dir && !isDigest(a.Tag) {
			f.putString(f.sources[a.Input]) // common servers derive an ETag from time and size
		}
		if len(f.buf) >= hashBufferSize {
			f.sum.Write(f.buf)
			f.buf = f.buf[:0]
		}
	}
	f.sum.Write(f.buf)
	return max(1, binary.BigEndian.Uint64(f.sum.Sum(f.buf[:0])))
}

// isDigest reports whether an identity is derived from the content.
func isDigest(tag string) bool {
	if sheaf.IsPiece(tag) {
		_, digest := sheaf.PieceContent(tag)
		return digest
	}
	return strings.HasPrefix(tag, "sha256:") || strings.HasPrefix(tag, "cid:")
}

// entryStamp returns the stamp of an entry, with the attributes that tasks see of fetched files.
func entryStamp(e *sheaf.Entry) uint64 {
	stamp := e.Stamp
	if e.Exec {
		stamp = ^stamp
	}
	if e.Link != "" {
		stamp = combineStamps(stamp, 0, e.Link)
	}
	return stamp
}

// combineStamps adds a stamp and a name to the stamp of a directory.
func combineStamps(dir, stamp uint64, name string) uint64 {
	var buf [55]byte // one block of SHA-256
	sum := sha256.Sum256(append(binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(buf[:0], dir), stamp), name...))
	return binary.BigEndian.Uint64(sum[:])
}

// The stamps of a chunk are in a skippable zstd frame before its content. Versions that know no stamps skip it.
const (
	stampFrame      = 0x184D2A50    // magic number, followed by the length, ProgramsModifiedMs and the stamps
	stampHeaderSize = 1 + 4 + 4 + 8 // with the chunk's first byte
	stampBytes      = 8
)

// packStamped compresses a chunk, and adds the stamps and the second IDs of its partitions.
func (f *Fingerprinter) packStamped(raw, stamps, versioned []byte) []byte {
	packed := append(make([]byte, 0, stampHeaderSize+len(stamps)+frameHeaderBytes+len(versioned)+len(raw)/2), packedZstd)
	packed = binary.LittleEndian.AppendUint32(binary.LittleEndian.AppendUint32(packed, stampFrame), uint32(8+len(stamps)))
	packed = append(binary.LittleEndian.AppendUint64(packed, uint64(f.ProgramsModifiedMs)), stamps...)
	if f.hasFrame {
		packed = binary.LittleEndian.AppendUint32(binary.LittleEndian.AppendUint32(packed, versionFrame), uint32(len(versioned)))
		packed = append(packed, versioned...)
	}
	return encoder().EncodeAll(raw, packed)
}

// HasStamps reports whether the partitions that begin in a chunk have stamps.
func HasStamps(chunk []byte) bool {
	return len(chunk) >= stampHeaderSize && chunk[0] == packedZstd && binary.LittleEndian.Uint32(chunk[1:]) == stampFrame
}

// ProgramsModifiedMs returns [Fingerprinter.ProgramsModifiedMs] from the first chunk of a manifest, or 0 if it has no stamps.
func ProgramsModifiedMs(chunk []byte) int64 {
	if !HasStamps(chunk) {
		return 0
	}
	return int64(binary.LittleEndian.Uint64(chunk[stampHeaderSize-8:]))
}

// IDs is [Fingerprints] with the stamps.
func IDs(chunk []byte) (first int, ids []ID, err error) {
	first, prints, err := Fingerprints(chunk)
	if err != nil {
		return 0, nil, err
	}
	var stamps []byte
	if HasStamps(chunk) {
		n := stampBytes * len(prints)
		stamps = chunk[stampHeaderSize:]
		if binary.LittleEndian.Uint32(chunk[5:]) != uint32(8+n) || len(stamps) < n {
			return 0, nil, errCorrupt
		}
	}
	ids = make([]ID, len(prints))
	for i := range ids {
		ids[i].Print = prints[i]
		if stamps != nil {
			ids[i].Stamp = binary.BigEndian.Uint64(stamps[i*stampBytes:])
		}
	}
	return first, ids, nil
}
