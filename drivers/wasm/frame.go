package wasm

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
)

// The protocol between driver and worker consists of frames over two pipes. A frame has a length (uvarint), a
// kind (one byte) and a body of uvarints and strings. The driver sends setup first, then load or run. Further
// short runs may wait in the pipe behind the present one (see fillPipeline). The worker sends ready once, responds to a load with loaded,
// and to a run with logs and then one exit. A run that the driver retracted gets no response.

// maxFrame bounds a frame. A job has at most 1 MiB, and one frame carries its expanded env and args.
const maxFrame = 4 << 20

type frameKind byte

const (
	kindSetup frameKind = iota + 1
	kindLoad
	kindRun
	kindLoaded
	kindLog
	kindExit
	kindReady
)

// appendFrame appends a frame to b; body appends its body.
func appendFrame(b []byte, k frameKind, body func([]byte) []byte) []byte {
	start := len(b)
	b = append(b, 0, 0, 0, 0, byte(k))
	b = body(b)
	// The length is a uvarint of fixed size (four bytes), so that it can be filled in later.
	n := uint32(len(b) - start - 4)
	b[start] = byte(n) | 0x80
	b[start+1] = byte(n>>7) | 0x80
	b[start+2] = byte(n>>14) | 0x80
	b[start+3] = byte(n >> 21 & 0x7f)
	return b
}

// frameReader reads frames. The body that next returns is valid until the next call.
type frameReader struct {
	r   *bufio.Reader
	buf []byte
}

func newFrameReader(r io.Reader, size int) *frameReader {
	return &frameReader{r: bufio.NewReaderSize(r, size)}
}

// next reads a frame. The error is io.EOF only between frames.
func (f *frameReader) next() (frameKind, []byte, error) {
	n, err := binary.ReadUvarint(f.r)
	if err != nil {
		return 0, nil, err
	}
	if n == 0 || n > maxFrame {
		return 0, nil, fmt.Errorf("frame of %d bytes (limit %d)", n, maxFrame)
	}
	if uint64(cap(f.buf)) < n {
		f.buf = make([]byte, n)
	}
	b := f.buf[:n]
	if _, err := io.ReadFull(f.r, b); err != nil {
		return 0, nil, io.ErrUnexpectedEOF
	}
	return frameKind(b[0]), b[1:], nil
}

// peekLog reports whether the buffer already contains a complete log frame of the stream with at most limit
// bytes of data.
func (f *frameReader) peekLog(stream byte, limit int) bool {
	head, err := f.r.Peek(min(f.r.Buffered(), binary.MaxVarintLen64+2))
	if err != nil {
		return false
	}
	n, used := binary.Uvarint(head)
	if used <= 0 || n < 2 || n > maxFrame || len(head) < used+2 {
		return false
	}
	return frameKind(head[used]) == kindLog && head[used+1] == stream && int(n)-2 <= limit && f.r.Buffered() >= used+int(n)
}

func appendBool(b []byte, v bool) []byte {
	if v {
		return append(b, 1)
	}
	return append(b, 0)
}

func appendString(b []byte, s string) []byte {
	return append(binary.AppendUvarint(b, uint64(len(s))), s...)
}

func appendStrings(b []byte, list []string) []byte {
	b = binary.AppendUvarint(b, uint64(len(list)))
	for _, s := range list {
		b = appendString(b, s)
	}
	return b
}

// decoder reads values from a body. After the first malformed one it returns zero values, and end returns an
// error.
type decoder struct {
	b   []byte
	bad bool
}

func (d *decoder) uint() uint64 {
	v, n := binary.Uvarint(d.b)
	if n <= 0 {
		d.fail()
		return 0
	}
	d.b = d.b[n:]
	return v
}

func (d *decoder) int() int64 {
	v, n := binary.Varint(d.b)
	if n <= 0 {
		d.fail()
		return 0
	}
	d.b = d.b[n:]
	return v
}

func (d *decoder) bool() bool { return d.uint() == 1 }

// count reads the length of a list. Each element takes at least a byte, so a length beyond the rest of the
// body is malformed.
func (d *decoder) count() uint64 {
	n := d.uint()
	if n > uint64(len(d.b)) {
		d.fail()
		return 0
	}
	return n
}

func (d *decoder) string() string { return d.internString("") }

// internString reads a string, and returns last if it is equal: comparing copies nothing.
func (d *decoder) internString(last string) string {
	n := d.count()
	s := last
	if string(d.b[:n]) != last {
		s = string(d.b[:n])
	}
	d.b = d.b[n:]
	return s
}

func (d *decoder) strings() []string { return d.internStrings(nil) }

// internStrings reads a list of strings, and reuses the equal strings at the same indexes of last.
func (d *decoder) internStrings(last []string) []string {
	n := d.count()
	if n == 0 {
		return nil
	}
	list := make([]string, 0, n)
	for ; n > 0 && !d.bad; n-- {
		previous := ""
		if len(list) < len(last) {
			previous = last[len(list)]
		}
		list = append(list, d.internString(previous))
	}
	return list
}

func (d *decoder) fail() { d.b, d.bad = nil, true }

func (d *decoder) end() error {
	if d.bad || len(d.b) > 0 {
		return fmt.Errorf("malformed frame: %d bytes left over", len(d.b))
	}
	return nil
}
