package decompress

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"runtime/debug"

	"github.com/klauspost/compress/zstd"

	"github.com/sheaf-run/agent/sheaf"
)

const (
	// defaultWindow is the window that zstd accepts without a flag. The windows of zstd --ultra -22 are no larger.
	defaultWindow = 128 << 20
	// maxWindow is the window of zstd --long=31. A window takes as much memory as it has content.
	maxWindow = 2 << 30
	// maxRatio limits the content of a larger window than usual, as a multiple of its compressed size, once it has filled
	// two usual ones. Text reaches a hundredth of it; a few kilobytes must not take gigabytes.
	maxRatio = 1000
)

// largeWindow admits one reader of a larger window than usual at a time, so that a process needs maxWindow only once.
var largeWindow = make(chan struct{}, 1)

// zstdFrame reads zstd frames. The decoder reads on into the next frame, so zstdFrame finds the end of each from the
// lengths of its blocks, and ends the decoder's input there. RFC 8878 describes the format.
type zstdFrame struct {
	ctx            context.Context
	large          bool  // it holds largeWindow
	start, decoded int64 // offset of the frame, and bytes decompressed from it

	in          *input
	d           *zstd.Decoder
	remaining   int    // bytes of the current part
	nextPart    func() // finds the length of the next part; nil at the end of the frame
	hasChecksum bool   // a checksum ends the frame
	err         error
}

const (
	zstdMagic   = 0xfd2fb528
	skippable   = 0x184d2a50 // the last four bits can have any value
	blockHeader = 3
)

func (z *zstdFrame) Read(p []byte) (int, error) {
	n, err := z.d.Read(p)
	z.decoded += int64(n)
	if z.large && z.decoded > 2*defaultWindow+maxRatio*(z.in.pos()-z.start) {
		return 0, sheaf.TooLarge.New("it has a large window and expands too much").WithLimitf("%d times its size", maxRatio).
			WithHint("compress it again without --long")
	}
	return n, err
}

func (z *zstdFrame) next() error {
	z.remaining, z.hasChecksum, z.err, z.start, z.decoded = 0, false, nil, z.in.pos(), 0
	z.nextPart = z.begin
	var h zstd.Header
	b, _ := z.in.Peek(zstd.HeaderMaxSize) // the decoder reports a short or invalid header
	if !z.large && h.Decode(b) == nil && (h.WindowSize > defaultWindow || h.SingleSegment && h.FrameContentSize > defaultWindow) {
		select {
		case largeWindow <- struct{}{}:
			z.large = true
		case <-z.ctx.Done():
			return z.ctx.Err()
		}
	}
	return z.d.Reset((*frameInput)(z))
}

func (*zstdFrame) end() error { return io.EOF }

func (z *zstdFrame) close() {
	if z.d == nil {
		return
	}
	z.d.Close()
	if z.large {
		z.large, z.d = false, nil
		debug.FreeOSMemory() // before the next reader allocates its window
		<-largeWindow
	}
}

// frameInput is the compressed data of one frame.
type frameInput zstdFrame

func (f *frameInput) Read(p []byte) (int, error) {
	z := (*zstdFrame)(f)
	for z.remaining == 0 {
		if z.err != nil {
			return 0, z.err
		}
		if z.nextPart == nil {
			return 0, io.EOF
		}
		z.nextPart()
	}
	n, err := z.in.Read(p[:min(len(p), z.remaining)])
	z.remaining -= n
	if errors.Is(err, io.EOF) {
		err = io.ErrUnexpectedEOF
	}
	return n, err
}

// peek returns the next n bytes.
func (z *zstdFrame) peek(n int) []byte {
	b, err := z.in.Peek(n)
	if err != nil {
		if errors.Is(err, io.EOF) {
			err = io.ErrUnexpectedEOF
		}
		z.err = err
		return nil
	}
	return b
}

// begin finds the length of the frame's header.
func (z *zstdFrame) begin() {
	b := z.peek(5)
	if b == nil {
		return
	}
	magic := binary.LittleEndian.Uint32(b)
	if magic&^0xf == skippable {
		if b = z.peek(8); b != nil {
			z.remaining, z.nextPart = 8, nil
			if n := binary.LittleEndian.Uint32(b[4:]); n > 0 {
				z.nextPart = func() { z.remaining, z.nextPart = int(n), nil }
			}
		}
		return
	}
	if magic != zstdMagic {
		z.err = fmt.Errorf("%x is not the beginning of a zstd frame", b[:4])
		return
	}
	flags := b[4]
	single := flags>>5&1 == 1
	z.remaining = 5 + []int{0, 1, 2, 4}[flags&3] + []int{0, 2, 4, 8}[flags>>6]
	if !single || flags>>6 == 0 { // the size of the window, or of the content in one byte
		z.remaining++
	}
	z.hasChecksum, z.nextPart = flags>>2&1 == 1, z.block
}

// block finds the length of the next block.
func (z *zstdFrame) block() {
	b := z.peek(blockHeader)
	if b == nil {
		return
	}
	head := int(b[0]) | int(b[1])<<8 | int(b[2])<<16
	z.remaining = blockHeader + head>>3
	if head>>1&3 == 1 { // one repeated byte
		z.remaining = blockHeader + 1
	}
	if head&1 == 1 {
		z.nextPart = nil
		if z.hasChecksum {
			z.nextPart = func() { z.remaining, z.nextPart = 4, nil }
		}
	}
}
