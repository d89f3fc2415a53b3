package store

import (
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// A segment begins with a header: magic, its number, its salt, and a checksum of these.
const (
	segmentMagic     = "SHEAFRC1"
	segmentHeaderLen = 24
	segmentSize      = 64 << 20 // bytes after which a new segment begins; limits the recovery after a crash
	blockLen         = 16 << 10 // bytes per read: about a hundred records without logs
)

func segmentName(dir string, n uint32) string {
	return filepath.Join(dir, fmt.Sprintf("seg-%08d", n))
}

// segments returns the numbers of a run's segments, ascending.
func segments(dir string) ([]uint32, error) {
	names, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	var list []uint32
	for _, e := range names {
		if s, ok := strings.CutPrefix(e.Name(), "seg-"); ok {
			if n, err := strconv.ParseUint(s, 10, 32); err == nil && n > 0 {
				list = append(list, uint32(n))
			}
		}
	}
	return list, nil // ReadDir sorts by name, and all names have the same length
}

// segment is an open segment.
type segment struct {
	f    *os.File
	n    uint32
	salt uint64
	size int64 // of the valid data
}

func createSegment(dir string, n uint32) (*segment, error) {
	f, err := os.OpenFile(segmentName(dir, n), os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return nil, err
	}
	var b [segmentHeaderLen]byte
	copy(b[:], segmentMagic)
	binary.LittleEndian.PutUint32(b[8:], n)
	rand.Read(b[12:20])
	binary.LittleEndian.PutUint32(b[20:], crc32.Checksum(b[:20], castagnoli))
	if _, err := f.WriteAt(b[:], 0); err != nil {
		f.Close()
		_ = os.Remove(f.Name())
		return nil, err
	}
	return &segment{f: f, n: n, salt: binary.LittleEndian.Uint64(b[12:]), size: segmentHeaderLen}, nil
}

// openSegment opens an existing segment. Its size is that of the file.
func openSegment(dir string, n uint32, write bool) (*segment, error) {
	mode := os.O_RDONLY
	if write {
		mode = os.O_RDWR
	}
	f, err := os.OpenFile(segmentName(dir, n), mode, 0)
	if err != nil {
		return nil, err
	}
	var b [segmentHeaderLen]byte
	read, err := f.ReadAt(b[:], 0)
	if err != nil && !errors.Is(err, io.EOF) {
		f.Close()
		return nil, err
	}
	sum := binary.LittleEndian.Uint32(b[20:])
	if read < len(b) || string(b[:8]) != segmentMagic || binary.LittleEndian.Uint32(b[8:]) != n ||
		sum != crc32.Checksum(b[:20], castagnoli) {
		f.Close()
		return nil, &Corruption{File: f.Name(), Reason: "the segment has no valid header"}
	}
	st, err := f.Stat()
	if err != nil {
		f.Close()
		return nil, err
	}
	return &segment{f: f, n: n, salt: binary.LittleEndian.Uint64(b[12:]), size: st.Size()}, nil
}

// hasBlankHeader reports whether a segment has only zeros, or nothing, in the place of its header.
func hasBlankHeader(name string) (bool, error) {
	f, err := os.Open(name)
	if err != nil {
		return false, err
	}
	defer f.Close()
	var b [segmentHeaderLen]byte
	if _, err := f.ReadAt(b[:], 0); err != nil && !errors.Is(err, io.EOF) {
		return false, err
	}
	return b == [segmentHeaderLen]byte{}, nil
}

// reader reads records, usually sequentially, with a read-ahead block. It has its own descriptors and is not safe for
// concurrent use.
type reader struct {
	dir          string
	seg          *segment
	block        []byte // data of seg, from start on
	start        int64
	buf          []byte
	onCorruption func(*Corruption) // called for corruption that does not prevent reading a record
}

func (r *reader) close() {
	if r.seg != nil {
		r.seg.f.Close()
		r.seg = nil
	}
}

// readAt reads the record at l. The bytes are valid until the next call.
func (r *reader) readAt(l loc) (recordHeader, []byte, error) {
	if r.seg == nil || r.seg.n != l.seg {
		r.close()
		seg, err := openSegment(r.dir, l.seg, false)
		if errors.Is(err, os.ErrNotExist) {
			return recordHeader{}, nil, &Corruption{File: segmentName(r.dir, l.seg), Reason: "the segment is gone"}
		}
		if err != nil {
			return recordHeader{}, nil, err
		}
		r.seg, r.block = seg, nil
	}
	h, payload, err := r.read(int64(l.off))
	var corruption *Corruption
	if errors.As(err, &corruption) {
		// The block may be outdated: a flush that failed on a full disk was truncated, and other records were written
		// there.
		r.block = nil
		h, payload, err = r.read(int64(l.off))
	}
	return h, payload, err
}

func (r *reader) read(off int64) (recordHeader, []byte, error) {
	b, err := r.bytes(off, headerLen)
	if err != nil {
		return recordHeader{}, nil, err
	}
	if len(b) < headerLen {
		return recordHeader{}, nil, r.corruption(off, "the file ends within a record")
	}
	h := readHeader(b)
	if h.length > maxPayload {
		return recordHeader{}, nil, r.corruption(off, "a record has an impossible length")
	}
	if b, err = r.bytes(off, headerLen+int(h.length)); err != nil {
		return recordHeader{}, nil, err
	}
	if len(b) < headerLen+int(h.length) {
		return recordHeader{}, nil, r.corruption(off, "the file ends within a record")
	}
	if checksum(b, r.seg.salt) != h.crc {
		return recordHeader{}, nil, r.corruption(off, "a record fails its checksum")
	}
	if h.mark != markAcked && h.mark != markUnacked {
		r.onCorruption(r.corruption(off+ackByte, "a record's mark is neither answered nor unanswered"))
		h.mark = markUnacked
	}
	return h, b[headerLen:], nil
}

// bytes returns n bytes from off on, or fewer at the end of the file.
func (r *reader) bytes(off int64, n int) ([]byte, error) {
	if d := off - r.start; d >= 0 && d+int64(n) <= int64(len(r.block)) {
		return r.block[d : d+int64(n)], nil
	}
	if n > blockLen {
		// The length may be corrupt, so do not allocate more than the size of the file.
		st, err := r.seg.f.Stat()
		if err != nil {
			return nil, err
		}
		n = int(min(int64(n), max(0, st.Size()-off)))
	}
	if want := max(n, blockLen); cap(r.buf) < want {
		r.buf = make([]byte, want)
	}
	k, err := r.seg.f.ReadAt(r.buf[:max(n, blockLen)], off)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	r.block, r.start = r.buf[:k], off
	return r.block[:min(n, k)], nil
}

func (r *reader) corruption(off int64, detail string) *Corruption {
	return &Corruption{File: r.seg.f.Name(), Offset: off, Reason: detail}
}
