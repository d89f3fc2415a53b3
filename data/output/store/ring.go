package store

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"os"

	"golang.org/x/sys/unix"
)

// ring stores the head and the tail of a log. The first headCap bytes stay. The rest goes to a ring buffer of
// tailCap+slack bytes, of which the last tailCap are valid. Thanks to the slack, a crash between writing data and
// updating the header does not corrupt valid data. The ring is in memory until it exceeds InlineLog, then in a file
// with a header of ringHeaderLen bytes.
type ring struct {
	mem                     []byte
	f                       *os.File
	end                     int64 // bytes that the task wrote
	headCap, tailCap, slack int64

	// Checksums of the first summed bytes of the log, and of the part of them in the head. They avoid reading a long
	// log again at its end. They are not updated after a restart or a change of headCap.
	summed       int64
	sum, headSum uint32

	lossy     bool  // on a full disk, reuse the existing space and drop data
	unflushed int64 // bytes written since the last flush
}

const (
	ringMagic     = "SHEAFLG1"
	ringHeaderLen = 48
	ringSlack     = 64 << 10 // bytes: the largest write of a driver
	minRingSize   = 64       // the smallest useful ring in bytes
)

func newRing(limit int64) ring {
	return ring{headCap: limit / 2, tailCap: limit - limit/2, slack: ringSlack}
}

func (g *ring) capacity() int64 { return g.tailCap + g.slack }

// tailStart returns the start of the valid tail, or headCap if nothing was dropped.
func (g *ring) tailStart() int64 { return max(g.headCap, g.end-g.tailCap) }

func (g *ring) dropped() int64 { return max(0, g.end-g.tailCap-g.headCap) }

func (g *ring) bounds() (cut, tail, end int64) {
	return min(g.end, g.headCap), min(g.end, g.tailStart()), g.end
}

func (g *ring) wrapped() bool { return g.end > g.headCap+g.capacity() }

// locate returns the position of a byte of the log in the ring, and the number of contiguous bytes there.
func (g *ring) locate(off int64) (pos, n int64) {
	if off < g.headCap {
		return off, g.headCap - off
	}
	pos = (off - g.headCap) % g.capacity()
	return g.headCap + pos, g.capacity() - pos
}

// write appends data. name is the file to create when the log gets too long for memory. After an error, g.end shows
// how many bytes were accepted.
func (g *ring) write(data []byte, name string) error {
	if g.f == nil && g.slack == ringSlack && g.end+int64(len(data)) > InlineLog {
		if err := g.spill(name); err != nil {
			if !isNoSpace(err) || !g.lossy {
				return err
			}
			g.mem = append(make([]byte, 0, InlineLog), g.mem...)[:InlineLog]
			g.shrink(InlineLog)
		}
	}
	for len(data) > 0 {
		if g.f == nil && g.slack == ringSlack {
			g.mem = append(g.mem, data...)
			g.advance(data)
			return nil
		}
		pos, n := g.locate(g.end)
		n = min(n, g.slack, int64(len(data)))
		if err := g.put(data[:n], pos); err != nil {
			if !isNoSpace(err) || !g.lossy || g.end > g.headCap+g.capacity() || !g.shrink(g.end) {
				return err
			}
			if err := g.f.Truncate(ringHeaderLen + g.end); err != nil {
				return err
			}
			if err := g.writeHeader(); err != nil {
				return err
			}
			continue
		}
		g.advance(data[:n])
		data = data[n:]
		if g.f != nil && g.wrapped() {
			if err := g.writeHeader(); err != nil {
				return err
			}
		}
	}
	return nil
}

// advance updates the end and the checksums after a write.
func (g *ring) advance(b []byte) {
	if g.summed == g.end && g.dropped() == 0 {
		if g.end < g.headCap {
			g.headSum = crc32.Update(g.sum, castagnoli, b[:min(int64(len(b)), g.headCap-g.end)])
		}
		g.sum = crc32.Update(g.sum, castagnoli, b)
		g.summed += int64(len(b))
	}
	g.end += int64(len(b))
	g.unflushed += int64(len(b))
}

func isNoSpace(err error) bool { return errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT) }

// shrink reduces the ring to n bytes, the available space. It reports whether that is enough.
func (g *ring) shrink(n int64) bool {
	head := min(g.headCap, n/2)
	if n-head < minRingSize {
		return false
	}
	g.headCap, g.slack = head, (n-head)/4
	g.tailCap = n - head - g.slack
	g.summed = 0
	return true
}

func (g *ring) put(b []byte, pos int64) error {
	if g.f == nil {
		copy(g.mem[pos:], b)
		return nil
	}
	_, err := g.f.WriteAt(b, ringHeaderLen+pos)
	return err
}

// spill moves the ring to a file. The data in memory must not have wrapped.
func (g *ring) spill(name string) error {
	f, err := os.OpenFile(name, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	g.f = f
	err = g.writeHeader()
	if err == nil {
		_, err = f.WriteAt(g.mem, ringHeaderLen)
	}
	if err != nil {
		g.f = nil
		f.Close()
		_ = os.Remove(name)
		return err
	}
	g.mem = nil
	return nil
}

// writeHeader writes the file's header. Until the ring wraps, the end of the log follows from the file's size.
func (g *ring) writeHeader() error {
	var b [ringHeaderLen]byte
	le := binary.LittleEndian
	copy(b[:], ringMagic)
	le.PutUint64(b[8:], uint64(g.headCap))
	le.PutUint64(b[16:], uint64(g.tailCap))
	le.PutUint64(b[24:], uint64(g.slack))
	if g.wrapped() {
		le.PutUint64(b[32:], uint64(g.end))
	}
	le.PutUint32(b[40:], crc32.Checksum(b[:40], castagnoli))
	_, err := g.f.WriteAt(b[:], 0)
	return err
}

// openRing reads the header of a ring's file. The ring takes ownership of the file.
func openRing(f *os.File) (ring, error) {
	var b [ringHeaderLen]byte
	if _, err := f.ReadAt(b[:], 0); err != nil && !errors.Is(err, io.EOF) {
		return ring{}, err
	}
	le := binary.LittleEndian
	g := ring{f: f, headCap: int64(le.Uint64(b[8:])), tailCap: int64(le.Uint64(b[16:])), slack: int64(le.Uint64(b[24:])),
		end: int64(le.Uint64(b[32:]))}
	st, err := f.Stat()
	if err != nil {
		return ring{}, err
	}
	if string(b[:8]) != ringMagic || le.Uint32(b[40:]) != crc32.Checksum(b[:40], castagnoli) {
		return ring{}, &Corruption{File: f.Name(), Reason: "the log has no valid header"}
	}
	if have := st.Size() - ringHeaderLen; g.end == 0 {
		g.end = min(have, g.headCap+g.capacity())
	} else if have < g.headCap+g.capacity() {
		return ring{}, &Corruption{File: f.Name(), Offset: st.Size(), Reason: "the log is truncated"}
	}
	return g, nil
}

// readAt reads from off on into b; an offset in the dropped part moves to its end. It returns the actual offset and
// the number of bytes, 0 at the end.
func (g *ring) readAt(off int64, b []byte) (from int64, n int, err error) {
	limit := g.end
	if off < g.headCap {
		limit = min(limit, g.headCap)
	} else {
		off = max(off, g.tailStart())
	}
	if off >= limit {
		return off, 0, nil
	}
	pos, k := g.locate(off)
	k = min(k, limit-off, int64(len(b)))
	if g.f == nil {
		return off, copy(b[:k], g.mem[pos:]), nil
	}
	n, err = g.f.ReadAt(b[:k], ringHeaderLen+pos)
	if errors.Is(err, io.EOF) && n < int(k) {
		err = &Corruption{File: g.f.Name(), Offset: ringHeaderLen + pos + int64(n), Reason: "the log is truncated"}
	}
	return off, n, err
}

// each calls fn with all valid data, starting at an offset, in order.
func (g *ring) each(from int64, fn func([]byte)) error {
	buf := make([]byte, min(g.end, pieceLen))
	for off := from; off < g.end; {
		from, n, err := g.readAt(off, buf)
		if err != nil {
			return err
		}
		if n == 0 {
			break
		}
		fn(buf[:n])
		off = from + int64(n)
	}
	return nil
}

// part describes the finished log for its record.
func (g *ring) part() (p logPart, err error) {
	p = logPart{size: g.end, dropped: g.dropped(), head: min(g.end, g.headCap), file: g.f != nil && g.end > InlineLog}
	if !p.file {
		err = g.each(0, func(b []byte) { p.inline = append(p.inline, b...) })
		return p, err
	}
	from := int64(0)
	switch {
	case g.summed == g.end && p.dropped == 0:
		p.crc = g.sum
		return p, nil
	case g.summed >= g.headCap:
		p.crc, from = g.headSum, g.headCap
	}
	err = g.each(from, func(b []byte) { p.crc = crc32.Update(p.crc, castagnoli, b) })
	return p, err
}
