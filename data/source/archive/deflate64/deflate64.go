// Package deflate64 unpacks Deflate64, compression method 9 of zip archives. Windows Explorer uses it for files over
// 2 GB.
//
// Deflate64 is Deflate (RFC 1951) with a window of 64 KiB, two more distance codes, and 16 extra bits for the last
// length code.
package deflate64

import (
	"encoding/binary"
	"errors"
	"io"
)

const (
	windowSize = 64 << 10
	maxBits    = 15 // of a code
	endBlock   = 256
	// bufferSize is the size of the buffer: the window, followed by unpacked bytes that the caller has not read yet.
	bufferSize = 4 * windowSize
)

// ErrFormat is returned for a corrupt stream, or one that is not Deflate64.
var ErrFormat = errors.New("deflate64: the stream is corrupt")

// A length or distance is a base plus the value of its extra bits.
var (
	lengthBase = [...]uint32{3, 4, 5, 6, 7, 8, 9, 10, 11, 13, 15, 17, 19, 23, 27, 31, 35, 43, 51, 59, 67, 83, 99, 115, 131, 163, 195, 227,
		3}
	lengthBits = [...]uint8{0, 0, 0, 0, 0, 0, 0, 0, 1, 1, 1, 1, 2, 2, 2, 2, 3, 3, 3, 3, 4, 4, 4, 4, 5, 5, 5, 5, 16}
	// codeLengthOrder is the order in which a block stores the lengths of the code length codes.
	codeLengthOrder = [...]uint8{16, 17, 18, 0, 8, 7, 9, 6, 10, 5, 11, 4, 12, 3, 13, 2, 14, 1, 15}
)

// distance returns the base and the number of extra bits of a distance code.
func distance(code uint32) (base uint32, bits uint) {
	if code < 4 {
		return code + 1, 0
	}
	bits = uint(code)/2 - 1
	return (2+code&1)<<bits + 1, bits
}

// fixedLiterals and fixedDistances are the codes of blocks without codes of their own.
var fixedLiterals, fixedDistances = func() (l, d table) {
	var lengths [288]uint8
	for i := range lengths {
		switch {
		case i < 144 || i >= 280:
			lengths[i] = 8
		case i < 256:
			lengths[i] = 9
		default:
			lengths[i] = 7
		}
	}
	var five [32]uint8
	for i := range five {
		five[i] = 5
	}
	l.build(lengths[:])
	d.build(five[:])
	return l, d
}()

// reader unpacks a stream.
type reader struct {
	src    io.Reader
	in     []byte // input not consumed yet
	inBuf  []byte // backs in
	srcErr error  // the last error of src
	bits   uint64 // bits taken from in but not used yet; the lowest comes first
	n      uint   // number of bits in bits

	buf       []byte // up to a window of old output, then output that the caller has not read yet
	out       int    // offset in buf of the first unread byte
	step      func(*reader) error
	final     bool // this is the last block
	stored    int  // bytes left of a stored block
	length    int  // bytes left of a match
	distance  int  // distance of that match
	literals  *table
	distances *table
	dynamic   [2]table // buffers for the codes of the current block
	err       error
}

// NewReader unpacks the stream in r. It may read beyond the end of the stream.
func NewReader(r io.Reader) io.ReadCloser {
	return &reader{src: r, inBuf: make([]byte, 32<<10), buf: make([]byte, 0, bufferSize), step: (*reader).readBlockHeader}
}

// Close stops reading.
func (r *reader) Close() error {
	r.err = errors.New("deflate64: the reader is closed")
	return nil
}

func (r *reader) Read(p []byte) (int, error) {
	for r.out == len(r.buf) {
		if r.err != nil {
			return 0, r.err
		}
		if len(r.buf) > bufferSize-windowSize {
			r.buf = r.buf[:copy(r.buf, r.buf[len(r.buf)-windowSize:])]
			r.out = len(r.buf)
		}
		r.err = r.step(r)
	}
	n := copy(p, r.buf[r.out:])
	r.out += n
	return n, nil
}

// needBits makes at least n bits available; n is at most 32.
func (r *reader) needBits(n uint) error {
	r.fill()
	if r.n < n {
		return r.eofError()
	}
	return nil
}

// fill makes more than 56 bits available, or as many as are left of the input.
func (r *reader) fill() {
	if len(r.in) >= 8 {
		r.bits |= binary.LittleEndian.Uint64(r.in) << r.n
		r.in = r.in[(63-r.n)/8:]
		r.n |= 56
		return
	}
	for r.n <= 56 {
		if len(r.in) == 0 {
			if r.srcErr != nil {
				return // eofError reports the error where it matters
			}
			var n int
			n, r.srcErr = r.src.Read(r.inBuf)
			r.in = r.inBuf[:n]
			continue
		}
		r.bits |= uint64(r.in[0]) << r.n
		r.in = r.in[1:]
		r.n += 8
	}
}

// eofError returns the reason why too few bits are available.
func (r *reader) eofError() error {
	if errors.Is(r.srcErr, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return r.srcErr
}

func (r *reader) takeBits(n uint) uint32 {
	v := uint32(r.bits & (1<<n - 1))
	r.bits >>= n
	r.n -= n
	return v
}

// readBlockHeader reads the header of the next block.
func (r *reader) readBlockHeader() error {
	if r.final {
		return io.EOF
	}
	if err := r.needBits(3); err != nil {
		return err
	}
	r.final = r.takeBits(1) == 1
	switch r.takeBits(2) {
	case 0:
		r.takeBits(r.n % 8)
		if err := r.needBits(32); err != nil {
			return err
		}
		size, inverse := r.takeBits(16), r.takeBits(16)
		if size != ^inverse&0xffff {
			return ErrFormat
		}
		r.stored, r.step = int(size), (*reader).copyStored
		return nil
	case 1:
		r.literals, r.distances = &fixedLiterals, &fixedDistances
	case 2:
		if err := r.readCodes(); err != nil {
			return err
		}
		r.literals, r.distances = &r.dynamic[0], &r.dynamic[1]
	default:
		return ErrFormat
	}
	r.step = (*reader).inflate
	return nil
}

func (r *reader) copyStored() error {
	for r.stored > 0 && len(r.buf) < cap(r.buf) {
		if err := r.needBits(8); err != nil {
			return err
		}
		for ; r.n >= 8 && r.stored > 0 && len(r.buf) < cap(r.buf); r.stored-- {
			r.buf = append(r.buf, byte(r.takeBits(8)))
		}
	}
	if r.stored == 0 {
		r.step = (*reader).readBlockHeader
	}
	return nil
}

// readCodes reads the codes of a block.
func (r *reader) readCodes() error {
	if err := r.needBits(14); err != nil {
		return err
	}
	literals, distances, n := int(r.takeBits(5))+257, int(r.takeBits(5))+1, int(r.takeBits(4))+4
	if literals > 286 {
		return ErrFormat
	}
	var lengths [286 + 32]uint8
	for _, pos := range codeLengthOrder[:n] {
		if err := r.needBits(3); err != nil {
			return err
		}
		lengths[pos] = uint8(r.takeBits(3))
	}
	if !r.dynamic[0].build(lengths[:len(codeLengthOrder)]) {
		return ErrFormat
	}
	clear(lengths[:])
	all := lengths[:literals+distances]
	for i := 0; i < len(all); {
		r.fill()
		code, err := r.symbol(&r.dynamic[0])
		if err != nil {
			return err
		}
		if code < 16 {
			all[i] = uint8(code)
			i++
			continue
		}
		var value uint8
		bits, repeat := uint(2), 3
		switch code {
		case 16:
			if i == 0 {
				return ErrFormat
			}
			value = all[i-1]
		case 17:
			bits = 3
		case 18:
			bits, repeat = 7, 11
		}
		if err := r.needBits(bits); err != nil {
			return err
		}
		repeat += int(r.takeBits(bits))
		if repeat > len(all)-i {
			return ErrFormat
		}
		for ; repeat > 0; repeat-- {
			all[i] = value
			i++
		}
	}
	if all[endBlock] == 0 || !r.dynamic[0].build(all[:literals]) || !r.dynamic[1].build(all[literals:]) {
		return ErrFormat
	}
	return nil
}

// symbol decodes the next symbol. The caller has called fill.
func (r *reader) symbol(t *table) (uint32, error) {
	x := t.entries[r.bits&t.mask]
	length := uint(x & 15)
	if length == 0 || length > r.n {
		if r.n < maxBits {
			return 0, r.eofError()
		}
		return 0, ErrFormat
	}
	r.takeBits(length)
	return uint32(x >> 4), nil
}

// inflate unpacks until the buffer is full or the block ends.
func (r *reader) inflate() error {
	for {
		if r.length > 0 && !r.copyMatch() {
			return nil
		}
		if len(r.buf) == cap(r.buf) {
			return nil
		}
		r.fill() // enough for a length and its extra bits: 15 and 16
		code, err := r.symbol(r.literals)
		switch {
		case err != nil:
			return err
		case code < endBlock:
			r.buf = append(r.buf, byte(code))
			continue
		case code == endBlock:
			r.step = (*reader).readBlockHeader
			return nil
		case int(code-endBlock-1) >= len(lengthBase):
			return ErrFormat
		}
		code -= endBlock + 1
		bits := uint(lengthBits[code])
		if r.n < bits {
			return r.eofError()
		}
		length := lengthBase[code] + r.takeBits(bits)
		r.fill() // and for a distance: 15 and 14
		if code, err = r.symbol(r.distances); err != nil {
			return err
		}
		base, bits := distance(code)
		if r.n < bits {
			return r.eofError()
		}
		r.length, r.distance = int(length), int(base+r.takeBits(bits))
		if r.distance > len(r.buf) {
			return ErrFormat
		}
	}
}

// copyMatch copies as much of a match as the buffer holds, and reports whether the match is complete.
func (r *reader) copyMatch() bool {
	for r.length > 0 && len(r.buf) < cap(r.buf) {
		pos := len(r.buf) - r.distance
		// A match may overlap its own output.
		n := min(r.length, r.distance, cap(r.buf)-len(r.buf))
		r.buf = append(r.buf, r.buf[pos:pos+n]...)
		r.length -= n
	}
	return r.length == 0
}
