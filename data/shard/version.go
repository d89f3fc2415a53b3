package shard

import (
	"encoding/binary"
	"slices"
	"strings"

	"github.com/zeebo/xxh3"

	"github.com/sheaf-run/agent/sheaf"
)

// Local files have versions, which name their content. A second ID of each partition has those in the place of times and old stamps. It
// is stored beside the first, so that runs with and without it can be compared.

// dirVersion computes the version of a directory from all entries below it.
type dirVersion struct {
	sum      uint64
	hasFiles bool // with a version
}

func (d *dirVersion) add(e *sheaf.Entry, name string) {
	var buf [256]byte
	b := binary.LittleEndian.AppendUint64(append(buf[:0], byte(e.Kind)), d.sum)
	if e.Version != 0 {
		d.hasFiles, b = true, binary.LittleEndian.AppendUint64(b, e.Version)
	} else {
		b = binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(b, entryStamp(e)), uint64(e.MTime))
		b = appendBytes(b, e.Tag)
	}
	d.sum = xxh3.Hash(append(binary.LittleEndian.AppendUint64(b, uint64(e.Size)), name...))
}

// result is 0 unless a file has a version.
func (d *dirVersion) result() uint64 {
	if !d.hasFiles {
		return 0
	}
	return max(d.sum, 1)
}

// withoutTime returns the identity of an atom that has a version.
func withoutTime(a *Atom) string {
	piece, err := sheaf.ParsePiece(a.Tag)
	if a.Dir || err != nil {
		return "version"
	}
	piece.Identity = ""
	return piece.String()
}

// UseVersions has manifests get the second IDs. hasOldStamps says that listings have the stamps of 0.10.0 too.
func (f *Fingerprinter) UseVersions(job *sheaf.Job, hasOldStamps bool) {
	f.hasFrame, f.mixesVersions = true, !hasOldStamps
	if slices.ContainsFunc(job.Inputs, IsLocal) {
		f.versions = new(*f)
		f.versions.byVersion, f.versions.mixesVersions, f.versions.buf = true, true, nil
	}
}

// IsLocal reports whether the files of an input may have versions.
func IsLocal(in sheaf.Input) bool {
	return !in.Latest && (strings.HasPrefix(in.Source, "file:") || strings.HasPrefix(in.Source, "/"))
}

// appendVersioned appends the second ID of a shard, if it may differ from the first. Call it once for each shard, in their order.
func (f *Fingerprinter) appendVersioned(b []byte, v *View) []byte {
	if f.versions == nil {
		return b
	}
	print := f.versions.Fingerprint(v)
	return binary.BigEndian.AppendUint64(append(b, print[:]...), f.versions.Stamp(v))
}

// The second IDs of a chunk are in another skippable frame, after that of the stamps. An empty one says that they equal the first.
const (
	versionFrame     = 0x184D2A51
	frameHeaderBytes = 4 + 4
	versionedBytes   = len(Fingerprint{}) + stampBytes
)

// cutVersionFrame returns the content of that frame.
func cutVersionFrame(chunk []byte) (content []byte, found bool) {
	if !HasStamps(chunk) {
		return nil, false
	}
	rest := chunk[min(uint64(len(chunk)), 1+frameHeaderBytes+uint64(binary.LittleEndian.Uint32(chunk[5:]))):]
	if len(rest) < frameHeaderBytes || binary.LittleEndian.Uint32(rest) != versionFrame {
		return nil, false
	}
	return rest[frameHeaderBytes:min(uint64(len(rest)), frameHeaderBytes+uint64(binary.LittleEndian.Uint32(rest[4:])))], true
}

// HasVersions reports whether the partitions that begin in a chunk have second IDs.
func HasVersions(chunk []byte) bool {
	_, found := cutVersionFrame(chunk)
	return found
}

// VersionedIDs is like [IDs], but returns the second IDs if the chunk has them.
func VersionedIDs(chunk []byte) (first int, ids []ID, err error) {
	first, ids, err = IDs(chunk)
	frame, _ := cutVersionFrame(chunk)
	if err != nil || len(frame) == 0 {
		return first, ids, err
	}
	if len(frame) != len(ids)*versionedBytes {
		return 0, nil, errCorrupt
	}
	for i := range ids {
		b := frame[i*versionedBytes:]
		ids[i] = ID{Fingerprint(b), binary.BigEndian.Uint64(b[len(Fingerprint{}):])}
	}
	return first, ids, nil
}
