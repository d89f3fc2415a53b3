package deflate64

import (
	"bytes"
	"compress/flate"
	"errors"
	"io"
	"math/bits"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/iotest"
)

// randomWords returns text without matches of 258 bytes, which Deflate and Deflate64 encode the same way.
func randomWords(seed uint64, n int) []byte {
	r := rand.New(rand.NewPCG(seed, 0))
	var b bytes.Buffer
	for b.Len() < n {
		for range 2 + r.IntN(9) {
			b.WriteByte(byte('a' + r.IntN(20)*r.IntN(20)/20))
		}
		b.WriteByte(' ')
	}
	return b.Bytes()
}

func deflate(t testing.TB, level int, content []byte) []byte {
	t.Helper()
	var b bytes.Buffer
	w, err := flate.NewWriter(&b, level)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := w.Write(content); err != nil {
		t.Fatal(err)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func TestBlocks(t *testing.T) {
	for _, size := range []int{0, 1, 1000, 1_000_000} {
		for _, level := range []int{flate.NoCompression, flate.HuffmanOnly, flate.BestSpeed, flate.BestCompression} {
			want := randomWords(uint64(size), size)
			stream := deflate(t, level, want)
			got, err := io.ReadAll(NewReader(iotest.HalfReader(bytes.NewReader(stream))))
			if err != nil || !bytes.Equal(got, want) {
				t.Errorf("%d bytes at level %d: got %d, %v, want the original", size, level, len(got), err)
			}
			for _, cut := range []int{1, 2, len(stream) / 2, len(stream) - 1} {
				if cut >= len(stream) || cut < 1 {
					continue
				}
				if _, err := io.ReadAll(NewReader(bytes.NewReader(stream[:cut]))); !errors.Is(err, io.ErrUnexpectedEOF) {
					t.Errorf("%d bytes at level %d, cut at %d of %d: got %v, want io.ErrUnexpectedEOF", size, level, cut, len(stream), err)
				}
			}
		}
	}
}

// writer writes a block with the fixed codes.
type writer struct {
	bytes.Buffer
	bits uint64
	n    int
}

func (w *writer) write(v uint64, n int) {
	w.bits |= v << w.n
	for w.n += n; w.n >= 8; w.n -= 8 {
		w.WriteByte(byte(w.bits))
		w.bits >>= 8
	}
}

func (w *writer) code(v uint64, n int) { w.write(bits.Reverse64(v)>>(64-n), n) }

func (w *writer) literal(b byte) {
	if b < 144 {
		w.code(0x30+uint64(b), 8)
	} else {
		w.code(0x190+uint64(b)-144, 9)
	}
}

// TestBeyondDeflate checks matches that Deflate does not have: up to 65,538 bytes long and up to 65,536 bytes back.
func TestBeyondDeflate(t *testing.T) {
	random := make([]byte, windowSize)
	for i, r := 0, rand.New(rand.NewPCG(1, 2)); i < len(random); i++ {
		random[i] = byte(r.Uint32())
	}
	w := &writer{}
	w.write(1|1<<1, 3) // the last block, with fixed codes
	for _, b := range random {
		w.literal(b)
	}
	want := bytes.Clone(random)
	match := func(length, distance int) {
		w.code(0xc0+285-280, 8)
		w.write(uint64(length-3), 16)
		switch {
		case distance > 49152:
			w.code(31, 5)
			w.write(uint64(distance-49153), 14)
		case distance > 32768:
			w.code(30, 5)
			w.write(uint64(distance-32769), 14)
		default:
			w.code(0, 5) // 1
		}
		for range length {
			want = append(want, want[len(want)-distance])
		}
	}
	match(65538, 65536)
	match(258, 32769)
	match(3, 49152)
	match(40_000, 49153)
	w.literal('x')
	want = append(want, 'x')
	match(65538, 1)
	w.code(0, 7)
	w.write(0, 7)
	got, err := io.ReadAll(NewReader(bytes.NewReader(w.Bytes())))
	if err != nil || !bytes.Equal(got, want) {
		t.Errorf("got %d of %d bytes, %v, want the original", len(got), len(want), err)
	}
}

func TestCorrupt(t *testing.T) {
	for name, stream := range map[string]string{
		"a block of kind 3":        "\x07",
		"a stored size":            "\x01\x05\x00\x05\x00hello",
		"a match before all":       "\x03\x02\x00",
		"too many lengths":         "\xfd\xff\xff",
		"too many codes of length": "\x05\x00\x92\x24\x49\x92\x24\x49\x92\x24",
	} {
		if _, err := io.ReadAll(NewReader(strings.NewReader(stream + strings.Repeat("\x00", 99)))); !errors.Is(err, ErrFormat) {
			t.Errorf("%s: got %v, want ErrFormat", name, err)
		}
	}
	broken := errors.New("the disk is gone")
	if _, err := io.ReadAll(NewReader(iotest.ErrReader(broken))); !errors.Is(err, broken) {
		t.Errorf("got %v, want %v", err, broken)
	}
}

// FuzzReader checks that no stream causes a panic or takes more memory than the window.
func FuzzReader(f *testing.F) {
	f.Add(deflate(f, flate.BestCompression, randomWords(1, 5000)))
	f.Fuzz(func(_ *testing.T, stream []byte) {
		_, _ = io.Copy(io.Discard, io.LimitReader(NewReader(bytes.NewReader(stream)), 1<<20))
	})
}

func BenchmarkReader(b *testing.B) {
	content := randomWords(1, 8<<20)
	stream := deflate(b, flate.DefaultCompression, content)
	b.SetBytes(int64(len(content)))
	for b.Loop() {
		if _, err := io.Copy(io.Discard, NewReader(bytes.NewReader(stream))); err != nil {
			b.Fatal(err)
		}
	}
}
