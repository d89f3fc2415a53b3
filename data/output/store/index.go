package store

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"

	"golang.org/x/sys/unix"
)

// The index has a header of 16 bytes, and 16 bytes for each partition:
//
//	0  segment and offset of the latest appended record
//	8  its attempt
//	12 flags in the low byte, and a 24-bit checksum of the other fields and the partition
//
// An entry of zeros means that there is no record. The index can be rebuilt from the segments, except for the ack flags.
const (
	entryLen    = 16
	pageEntries = 256 // entries per read or write: one page of the kernel
	pageLen     = pageEntries * entryLen
	reserveLen  = 4 << 10 // bytes of the index per allocation: one block, since most runs are small
	indexMagic  = "SHEAFIX1"
)

// Flags of an entry.
const (
	flagAcked        = 1 << iota // the record of the entry was acked
	flagOlderUnacked             // an earlier record may be unacked
	flagNotHighest               // an earlier record has a higher attempt
	flagComplete                 // no log of the partition has missing bytes; without the flag, check the records
)

type entry struct {
	pos     loc
	attempt uint32
	flags   byte
}

func (e entry) empty() bool { return e.attempt == 0 }

func (e entry) put(b []byte, partition int) {
	le := binary.LittleEndian
	le.PutUint32(b, e.pos.seg)
	le.PutUint32(b[4:], e.pos.off)
	le.PutUint32(b[8:], e.attempt)
	b[12] = e.flags
	c := entryCheck(b, partition)
	b[13], b[14], b[15] = byte(c), byte(c>>8), byte(c>>16)
}

func getEntry(b []byte, partition int) (entry, bool) {
	le := binary.LittleEndian
	e := entry{pos: loc{le.Uint32(b), le.Uint32(b[4:])}, attempt: le.Uint32(b[8:]), flags: b[12]}
	sum := uint32(b[13]) | uint32(b[14])<<8 | uint32(b[15])<<16
	if e == (entry{}) && sum == 0 {
		return e, true
	}
	return e, sum == entryCheck(b, partition) && e.attempt != 0
}

func entryCheck(b []byte, partition int) uint32 {
	var p [4]byte
	binary.LittleEndian.PutUint32(p[:], uint32(partition))
	return crc32.Update(crc32.Checksum(b[:13], castagnoli), castagnoli, p[:]) & 0xffffff
}

// index is the open index of a run, guarded by the run's mutex.
type index struct {
	f        *os.File
	reserved []uint64 // a bit for each range of reserveLen bytes that is known to be allocated
	buf      [pageLen]byte
}

// openIndex opens or creates the index. fresh reports that it is empty. Until the index was synced, a power failure may
// leave its allocated space without the header, so that is no corruption.
func openIndex(name string, synced bool) (x *index, fresh bool, err error) {
	f, err := os.OpenFile(name, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, false, err
	}
	x = &index{f: f}
	var b [entryLen]byte
	n, err := f.ReadAt(b[:], 0)
	switch {
	case n == 0 && errors.Is(err, io.EOF):
		fresh = true
	case err != nil && !errors.Is(err, io.EOF):
		f.Close()
		return nil, false, err
	case !synced && b == [entryLen]byte{}:
		if err := f.Truncate(0); err != nil {
			f.Close()
			return nil, false, err
		}
		fresh = true
	case n < entryLen || string(b[:]) != indexMagic+"\x00\x00\x00\x00\x00\x00\x00\x00":
		f.Close()
		return nil, false, &Corruption{File: name, Reason: "the index has no valid header"}
	}
	if fresh {
		copy(b[:], indexMagic)
		if _, err := f.WriteAt(b[:], 0); err != nil {
			f.Close()
			_ = os.Remove(name)
			return nil, false, err
		}
	}
	return x, fresh, nil
}

func entryOffset(partition int) int64 { return int64(partition+1) * entryLen }

// reserve allocates disk space for a partition's entry, so that a later write cannot fail on a full disk.
func (x *index) reserve(partition int) error {
	block := entryOffset(partition) / reserveLen
	word, bit := int(block/64), uint64(1)<<(block%64)
	if word < len(x.reserved) && x.reserved[word]&bit != 0 {
		return nil
	}
	err := unix.Fallocate(int(x.f.Fd()), 0, block*reserveLen, reserveLen)
	if err != nil && !errors.Is(err, unix.EOPNOTSUPP) && !errors.Is(err, unix.ENOSYS) {
		return &os.PathError{Op: "allocate", Path: x.f.Name(), Err: err}
	}
	// If the file system does not support allocation, the write allocates, and is retried after a failure.
	for word >= len(x.reserved) {
		x.reserved = append(x.reserved, 0)
	}
	x.reserved[word] |= bit
	return nil
}

// page calls fn with the entries from partition first on, at most pageEntries of them, and writes them back if fn
// returns dirty. Entries past the end of the file are zeros.
func (x *index) page(first int, fn func(slots []byte, first int) (dirty bool, err error)) error {
	off := entryOffset(first)
	n, err := x.f.ReadAt(x.buf[:], off)
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	clear(x.buf[n:])
	dirty, err := fn(x.buf[:], first)
	if err != nil || !dirty {
		return err
	}
	end := pageLen
	for end > n && [entryLen]byte(x.buf[end-entryLen:]) == [entryLen]byte{} {
		end -= entryLen
	}
	_, err = x.f.WriteAt(x.buf[:end], off)
	return err
}

// get reads one entry.
func (x *index) get(partition int) (e entry, err error) {
	var b [entryLen]byte
	n, err := x.f.ReadAt(b[:], entryOffset(partition))
	if err != nil && !errors.Is(err, io.EOF) {
		return entry{}, err
	}
	clear(b[n:])
	e, ok := getEntry(b[:], partition)
	if !ok {
		return entry{}, x.corruption(partition)
	}
	return e, nil
}

// end returns the number of partitions for which the file has space.
func (x *index) end() (int, error) {
	st, err := x.f.Stat()
	if err != nil {
		return 0, err
	}
	return max(0, int(st.Size()/entryLen)-1), nil
}

// refersTo reports whether a valid entry points into a segment.
func (x *index) refersTo(seg uint32) (found bool, err error) {
	end, err := x.end()
	for p := 0; p < end && err == nil && !found; p += pageEntries {
		err = x.page(p, func(slots []byte, first int) (bool, error) {
			for i := 0; i < pageEntries && !found; i++ {
				e, ok := getEntry(slots[i*entryLen:], first+i)
				found = ok && e.pos.seg == seg
			}
			return false, nil
		})
	}
	return found, err
}

func (x *index) corruption(partition int) *Corruption {
	return &Corruption{File: x.f.Name(), Offset: entryOffset(partition),
		Reason: fmt.Sprintf("the index entry of partition %d fails its check",
			partition)}
}
