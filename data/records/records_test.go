package records

import (
	"bytes"
	"crypto/sha256"
	"encoding/csv"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"

	"github.com/sheaf-run/agent/data/decompress"
	"github.com/sheaf-run/agent/data/dialect"
	"github.com/sheaf-run/agent/internal/testkit/seeded"
	"github.com/sheaf-run/agent/sheaf"
)

// recordEnds returns the end of each record, found byte by byte.
func recordEnds(kind, text string) (all []int) {
	const (
		begin = iota // of a field
		plain
		quoted
		closed // after a quote in a quoted field
	)
	state := begin
	for i, b := range []byte(text) {
		switch {
		case state == quoted && b != '"':
			continue
		case state == quoted:
			state = closed
			continue
		case state == closed && b == '"', kind == sheaf.RecordsCSV && state == begin && b == '"':
			state = quoted
			continue
		case b == '\n':
			all = append(all, i+1)
		}
		state = plain
		if strings.IndexByte(",;\t|\r\n", b) >= 0 || i == 2 && strings.HasPrefix(text, byteOrderMark) {
			state = begin
		}
	}
	if n := len(text); n > 0 && (len(all) == 0 || all[len(all)-1] < n) {
		all = append(all, n)
	}
	return all
}

// referenceCut cuts a text whose pieces can end at the given boundaries.
func referenceCut(text string, header int, boundaries []int, capacity int) (pieces []string) {
	for begin := header; ; {
		end := begin
		for _, p := range boundaries {
			if p > begin && (end == begin || p-begin <= capacity) {
				end = p
			}
		}
		if end == begin {
			end = len(text)
		}
		pieces = append(pieces, text[:header]+text[begin:end])
		if begin = end; begin == len(text) {
			return pieces
		}
	}
}

// table returns a random table with everything that is hard about CSV.
func table(r *rand.Rand) string {
	var b strings.Builder
	if r.IntN(4) == 0 {
		b.WriteString(byteOrderMark)
	}
	words := []string{"", "a", "1.5", `"x"`, `"a,b"`, "\"two\nlines\"", "\"\r\n\n\"", `"say ""hi"""`, `""`, `""""`, `5" pipe`,
		`the "big" one`, "é", `"""` + "\n" + `"""`}
	newline := []string{"\n", "\r\n"}[r.IntN(2)]
	separator := ",;\t|"[r.IntN(4)]
	for range r.IntN(60) {
		for i := range r.IntN(4) {
			if i > 0 {
				b.WriteByte(separator)
			}
			b.WriteString(words[r.IntN(len(words))])
		}
		if r.IntN(20) == 0 {
			b.WriteString(strings.Repeat("long", r.IntN(100)))
		}
		b.WriteString(newline)
	}
	text := b.String()
	if r.IntN(3) == 0 {
		text = strings.TrimSuffix(text, newline)
	}
	return text
}

// contents returns the pieces of a text, and checks their digests.
func contents(t *testing.T, text string, pieces []sheaf.Piece, digests bool) (all []string) {
	t.Helper()
	for _, p := range pieces {
		s := text[:p.Header] + text[p.Offset:p.Offset+p.Length]
		all = append(all, s)
		if sum := sha256.Sum256([]byte(s)); digests && p.SHA256 != hex.EncodeToString(sum[:]) {
			t.Errorf("piece %q: got another digest, want its own", s)
		}
	}
	return all
}

// TestLikePlainSplitter compares all ways to cut a file with a splitter that works byte by byte.
func TestLikePlainSplitter(t *testing.T) {
	for seed := range uint64(1000) {
		r := seeded.Rand(seed, 1)
		text := table(r)
		rule := Rule{Kind: []string{sheaf.RecordsCSV, sheaf.RecordsLines}[r.IntN(2)], Header: r.IntN(3), Digests: r.IntN(2) == 0}
		all := recordEnds(rule.Kind, text)
		header := 0
		if rule.Header > 0 && len(all) > 0 {
			header = all[min(rule.Header, len(all))-1]
		}
		rule.MaxBytes = int64(header + 1 + r.IntN(1+r.IntN(300)))
		capacity := int(rule.MaxBytes) - header
		want := referenceCut(text, header, all, capacity)

		var got []sheaf.Piece
		collect := func(p *sheaf.Piece) error {
			got = append(got, *p)
			return nil
		}
		c := NewCutter(rule, collect)
		for rest := text; rest != ""; {
			n := min(len(rest), 1+r.IntN(1+r.IntN(200)))
			if err := c.Add([]byte(rest[:n])); err != nil {
				t.Fatalf("seed %d: %v", seed, err)
			}
			rest = rest[n:]
		}
		if err := c.Close(0); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		if have := contents(t, text, got, rule.Digests); !reflect.DeepEqual(have, want) {
			t.Fatalf("seed %d, %+v: %q: got\n%q, want\n%q", seed, rule, text, have, want)
		}
		if rule.Kind == sheaf.RecordsLines {
			got = nil
			if err := Near(strings.NewReader(text), int64(len(text)), rule, collect); err != nil {
				t.Fatalf("seed %d: %v", seed, err)
			}
			if have := contents(t, text, got, false); !reflect.DeepEqual(have, want) {
				t.Fatalf("seed %d, %+v: near the cuts, %q: got\n%q, want\n%q", seed, rule, text, have, want)
			}
		}
		checkCompressed(t, seed, r, rule, text, header, all, capacity)
	}
}

// checkCompressed compresses the text in parts of any length, and cuts and reads it.
func checkCompressed(t *testing.T, seed uint64, r *rand.Rand, rule Rule, text string, header int, all []int, capacity int) {
	t.Helper()
	compression := []string{sheaf.Gzip, sheaf.Zstd}[r.IntN(2)]
	var file bytes.Buffer
	var boundaries []int // the first end of a record at or after the beginning of each member
	maxLen := 20 + r.IntN(400)
	for offset := 0; offset < len(text) || file.Len() == 0; {
		n := min(len(text)-offset, r.IntN(maxLen+1))
		if n > 0 && offset > header {
			for _, end := range all {
				if end >= offset {
					if end < offset+n || end == offset+n { // otherwise the member has no end of a record
						boundaries = append(boundaries, end)
					}
					break
				}
			}
		}
		file.Write(compress(t, compression, text[offset:offset+n], r.IntN(4) == 0))
		offset += n
	}
	want := referenceCut(text, header, append(boundaries, len(text)), capacity)
	var got []sheaf.Piece
	c := NewCutter(rule, func(p *sheaf.Piece) error {
		got = append(got, *p)
		return nil
	})
	z, err := decompress.NewReader(t.Context(), bytes.NewReader(file.Bytes()), compression, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer z.Close()
	buf := make([]byte, 1+r.IntN(300))
	for {
		n, err := z.Read(buf)
		if n > 0 {
			member, read := z.Member()
			if err := c.Member(buf[:n], member, read); err != nil {
				t.Fatalf("seed %d: %v", seed, err)
			}
		}
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			t.Fatalf("seed %d: %s: %v", seed, compression, err)
		}
	}
	if err := c.Close(int64(file.Len())); err != nil {
		t.Fatalf("seed %d: %v", seed, err)
	}
	if have := contents(t, text, got, rule.Digests); !reflect.DeepEqual(have, want) {
		t.Fatalf("seed %d, %+v: %s of %q: got\n%q, want\n%q", seed, rule, compression, text, have, want)
	}
	for _, p := range got {
		z, err := decompress.NewReader(t.Context(), bytes.NewReader(file.Bytes()[p.From:p.To]), compression, p.From)
		if err != nil {
			t.Fatal(err)
		}
		have := make([]byte, p.Skip+p.Length)
		if _, err := io.ReadFull(z, have); err != nil && p.Length > 0 {
			t.Fatalf("seed %d: read %+v: %v", seed, p, err)
		}
		z.Close()
		if have := string(have[p.Skip:]); have != text[p.Offset:p.Offset+p.Length] {
			t.Fatalf("seed %d: %+v: got %q, want %q", seed, p, have, text[p.Offset:p.Offset+p.Length])
		}
	}
}

var encoder, _ = zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1), zstd.WithZeroFrames(true))

var deflater = gzip.NewWriter(nil)

// compress compresses a text as one member, sometimes with a frame to skip before it.
func compress(t *testing.T, compression, text string, skip bool) []byte {
	t.Helper()
	if compression == sheaf.Zstd {
		var before []byte
		if skip {
			before = []byte("\x53\x2a\x4d\x18\x03\x00\x00\x00xyz")
		}
		return encoder.EncodeAll([]byte(text), before)
	}
	var b bytes.Buffer
	w := deflater
	w.Reset(&b)
	if _, err := w.Write([]byte(text)); err != nil {
		t.Fatal(err)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

// FuzzCSV compares the quotes with the plain splitter, and with encoding/csv if that accepts the text.
func FuzzCSV(f *testing.F) {
	for seed := range uint64(20) {
		f.Add(table(seeded.Rand(seed, 2)), uint8(seed))
	}
	f.Fuzz(func(t *testing.T, text string, step uint8) {
		if checkPrefix([]byte(text)) != nil {
			return
		}
		var got []int
		c := NewCutter(Rule{Kind: sheaf.RecordsCSV, MaxBytes: 1}, func(p *sheaf.Piece) error {
			got = append(got, int(p.Offset+p.Length))
			return nil
		})
		for rest := text; rest != ""; {
			n := min(len(rest), int(step)+1)
			if err := c.Add([]byte(rest[:n])); err != nil {
				if n < 8 {
					return // a part that looks like the beginning of another format
				}
				t.Fatal(err)
			}
			rest = rest[n:]
		}
		if c.Close(0) != nil {
			return // an open quote
		}
		want := recordEnds(sheaf.RecordsCSV, text)
		if text == "" {
			want = []int{0}
		}
		if !reflect.DeepEqual(got, want) {
			t.Fatalf("%q: got record ends %d, want %d", text, got, want)
		}
		if strings.ContainsAny(text, ";\t|\r") || strings.HasPrefix(text, byteOrderMark) {
			return
		}
		in := csv.NewReader(strings.NewReader(text))
		in.FieldsPerRecord = -1
		for {
			if _, err := in.Read(); err != nil {
				return // its end, or an error that encoding/csv rejects
			}
			if offset := int(in.InputOffset()); offset != len(text) && !slices.Contains(got, offset) {
				t.Fatalf("%q: want a cut at %d, got %d", text, offset, got)
			}
		}
	})
}

// countingReader counts the bytes that are read of a file.
type countingReader struct {
	io.ReaderAt
	bytes int64
}

func (c *countingReader) ReadAt(p []byte, offset int64) (int, error) {
	c.bytes += int64(len(p))
	return c.ReaderAt.ReadAt(p, offset)
}

// TestNearReadsLittle checks that lines are read only near the cuts, also if one is longer than a piece.
func TestNearReadsLittle(t *testing.T) {
	line := strings.Repeat("x", 99) + "\n"
	text := strings.Repeat(line, 100_000) + strings.Repeat("y", 3<<20) + "\n" + strings.Repeat(line, 50_000)
	file := &countingReader{ReaderAt: strings.NewReader(text)}
	var got []sheaf.Piece
	rule := Rule{Kind: sheaf.RecordsLines, Header: 1, MaxBytes: 2 << 20}
	if err := Near(file, int64(len(text)), rule, func(p *sheaf.Piece) error { got = append(got, *p); return nil }); err != nil {
		t.Fatal(err)
	}
	var want []sheaf.Piece
	c := NewCutter(rule, func(p *sheaf.Piece) error { want = append(want, *p); return nil })
	if err := errors.Join(c.Add([]byte(text)), c.Close(0)); err != nil {
		t.Fatal(err)
	}
	if !reflect.DeepEqual(got, want) || len(got) < 8 {
		t.Errorf("got %+v, want %+v", got, want)
	}
	if file.bytes > 9<<20 {
		t.Errorf("got %d of %d bytes read, want at most 9 MiB", file.bytes, len(text))
	}
}

func TestInvalidFiles(t *testing.T) {
	for name, x := range map[string]struct {
		rule       Rule
		text, want string
	}{
		"open quote": {Rule{Kind: sheaf.RecordsCSV, MaxBytes: 9}, "a,b\n1,2\n\"3,4\n5,6\n", "in the record at line 3"},
		"header": {Rule{Kind: sheaf.RecordsLines, MaxBytes: 9, Header: 2}, "12345\n12345\n1\n",
			"its header of 12 bytes leaves no space"},
		"UTF-16":            {Rule{Kind: sheaf.RecordsLines, MaxBytes: 9}, "\xff\xfea\x00\n\x00a\x00\n\x00", "UTF-16"},
		"unmarked UTF-16LE": {Rule{Kind: sheaf.RecordsLines, MaxBytes: 9}, "a\x00\n\x00a\x00\n\x00", dialect.WideText},
		"unmarked UTF-16BE": {Rule{Kind: sheaf.RecordsCSV, MaxBytes: 9}, "\x00a\x00\n\x00a\x00\n", dialect.WideText},
		"UTF-32LE":          {Rule{Kind: sheaf.RecordsLines, MaxBytes: 9}, "\xff\xfe\x00\x00a\x00\x00\x00\n\x00\x00\x00", dialect.WideText},
		"UTF-32BE":          {Rule{Kind: sheaf.RecordsLines, MaxBytes: 9}, "\x00\x00\xfe\xff\x00\x00\x00a\x00\x00\x00\n", dialect.WideText},
		"xz":                {Rule{Kind: sheaf.RecordsLines, MaxBytes: 9}, "\xfd7zXZ\x00 and so on", "compressed by xz"},
		"pretty JSON":       {Rule{Kind: sheaf.RecordsJSONL, MaxBytes: 9}, "{}\n{\n \"a\":\n  1\n}\n", "is not a JSON value"},
	} {
		for _, mode := range []string{"streamed", "near the cuts"} {
			yield := func(*sheaf.Piece) error { return nil }
			var err error
			if mode == "streamed" {
				c := NewCutter(x.rule, yield)
				if err = c.Add([]byte(x.text)); err == nil {
					err = c.Close(0)
				}
			} else if x.rule.Kind != sheaf.RecordsCSV {
				err = Near(strings.NewReader(x.text), int64(len(x.text)), x.rule, yield)
			} else {
				continue
			}
			if sheaf.ClassOf(err) != sheaf.Invalid || !strings.Contains(err.Error(), x.want) {
				t.Errorf("%s, %s: got %v, want %q", name, mode, err, x.want)
			}
		}
	}
}

// endlessFile is a file with ten short lines and one that never ends.
type endlessFile struct{}

func (endlessFile) ReadAt(p []byte, offset int64) (int, error) {
	for i := range p {
		p[i] = 'x'
		if offset+int64(i) < 20 && (offset+int64(i))%2 == 1 {
			p[i] = '\n'
		}
	}
	return len(p), nil
}

func TestLongRecord(t *testing.T) {
	yield := func(*sheaf.Piece) error { return nil }
	near := Near(endlessFile{}, 1<<40, Rule{Kind: sheaf.RecordsLines, MaxBytes: 9}, yield)
	c := NewCutter(Rule{Kind: sheaf.RecordsCSV, MaxBytes: 9}, yield)
	buf, in := make([]byte, 1<<20), io.NewSectionReader(endlessFile{}, 0, 1<<40)
	var streamed error
	for streamed == nil {
		n, _ := in.Read(buf)
		streamed = c.Add(buf[:n])
	}
	for _, err := range []error{near, streamed} {
		if err == nil || err.Error() != "the record at line 11 is too long (limit 256 MiB)" {
			t.Error(err)
		}
	}
}

// TestCorruptFile checks that errors name the position of corruption in a compressed file.
func TestCorruptFile(t *testing.T) {
	r := seeded.Rand(1, 1)
	var text strings.Builder
	for i := range 10_000 {
		fmt.Fprintln(&text, i, r.Uint64())
	}
	for _, compression := range []string{sheaf.Gzip, sheaf.Zstd} {
		one := compress(t, compression, text.String(), false)
		whole := bytes.Repeat(one, 3)
		corrupt := bytes.Clone(whole)
		for i := range 300 {
			corrupt[len(one)*3/2+i] ^= 0x55
		}
		for name, x := range map[string]struct {
			data []byte
			want string
		}{
			"truncated": {whole[:len(one)*5/2], fmt.Sprintf("in the part that begins at byte %d: the file is truncated", 2*len(one))},
			"corrupt":   {corrupt, fmt.Sprintf("in the part that begins at byte %d: ", len(one))},
			"garbage":   {append(bytes.Clone(whole), "some garbage"...), fmt.Sprintf("in the part that begins at byte %d: ", len(whole))},
		} {
			z, err := decompress.NewReader(t.Context(), bytes.NewReader(x.data), compression, 0)
			if err != nil {
				t.Fatal(err)
			}
			_, err = io.Copy(io.Discard, z)
			z.Close()
			if sheaf.ClassOf(err) != sheaf.Invalid || !strings.Contains(err.Error(), x.want) {
				t.Errorf("%s %s: got %v, want %q", name, compression, err, x.want)
			}
		}
	}
}

// TestLongBlocks compares blocks whose middle is skipped with short ones.
func TestLongBlocks(t *testing.T) {
	for seed := range uint64(20) {
		r := seeded.Rand(seed, 3)
		var b strings.Builder
		for b.Len() < 6*nearCut {
			b.WriteString(strings.TrimPrefix(table(r), byteOrderMark) + "\n")
			if r.IntN(100) == 0 {
				b.WriteString("\"" + strings.Repeat("\n", r.IntN(2*nearCut)) + "\"\n")
			}
		}
		text := b.String()
		rule := Rule{Kind: sheaf.RecordsCSV, MaxBytes: int64(nearCut + r.IntN(5*nearCut))}
		var all [2][]sheaf.Piece
		for i, step := range []int{3 * nearCut, 1000} {
			c := NewCutter(rule, func(p *sheaf.Piece) error { all[i] = append(all[i], *p); return nil })
			for rest := text; rest != ""; rest = rest[min(step, len(rest)):] {
				if err := c.Add([]byte(rest[:min(step, len(rest))])); err != nil {
					t.Fatal(err)
				}
			}
			if err := c.Close(0); err != nil {
				t.Fatal(err)
			}
		}
		if !reflect.DeepEqual(all[0], all[1]) {
			t.Fatalf("seed %d: long blocks give %+v, short ones %+v", seed, all[0], all[1])
		}
	}
}

func BenchmarkCSV(b *testing.B) {
	for name, line := range map[string]string{
		"plain":  "12345,some text,2024-01-02T03:04:05Z,3.14159,another field,1,2,3\n",
		"quoted": `"12345","some text","2024-01-02T03:04:05Z","3.14159","another field","1","2","3"` + "\n",
		"mixed":  `12345,"some text, and more of it",2024-01-02T03:04:05Z,3.14159,"a second` + "\n" + `line of text",1,2,3` + "\n",
	} {
		b.Run(name, func(b *testing.B) {
			data := []byte(strings.Repeat(line, (1<<20)/len(line)))
			b.SetBytes(int64(len(data)))
			c := NewCutter(Rule{Kind: sheaf.RecordsCSV, MaxBytes: DefaultMaxBytes}, func(*sheaf.Piece) error { return nil })
			for b.Loop() {
				if err := c.Add(data); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
