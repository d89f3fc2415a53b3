package records

import (
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/gzip"

	"github.com/sheaf-run/agent/data/decompress"
	"github.com/sheaf-run/agent/internal/testkit/seeded"
	"github.com/sheaf-run/agent/sheaf"
)

// sequenceFile returns a random FASTA or FASTQ file, and the offsets at which it may be cut.
func sequenceFile(r *rand.Rand, kind string) (text string, boundaries []int) {
	var b strings.Builder
	newline, width, paired := []string{"\n", "\r\n"}[r.IntN(2)], []int{1, 7, 1000}[r.IntN(3)], r.IntN(3) == 0
	format := []string{"r%d/%d", "r%d %d:N:0", "SRR1.%d.%d"}[r.IntN(3)]
	wrapped := func(alphabet string, n int) {
		for i := range n {
			if b.WriteByte(alphabet[r.IntN(len(alphabet))]); (i+1)%width == 0 && i+1 < n {
				b.WriteString(newline)
			}
		}
		b.WriteString(newline)
	}
	if r.IntN(5) == 0 {
		b.WriteString(byteOrderMark)
	}
	spot, mate := 0, 2
	for i := range 1 + r.IntN(30) {
		isMate := paired && mate == 1 && r.IntN(5) > 0 // else the last read is a singleton
		if mate = 2; !isMate {
			spot, mate = spot+1, 1+r.IntN(8)/7
		}
		if i > 0 && (kind == sheaf.RecordsFASTA || !isMate) {
			boundaries = append(boundaries, b.Len())
		}
		n, name := r.IntN(40), fmt.Sprint("SRR1.", i+1)
		if paired {
			name = fmt.Sprintf(format, spot, mate)
		}
		if kind == sheaf.RecordsFASTA {
			b.WriteString(">" + name + " a>b" + newline)
			wrapped("ACGT", n)
		} else {
			b.WriteString("@" + name + " @x" + newline)
			wrapped("ACGT", n)
			b.WriteString("+" + newline)
			wrapped("@+>I", n)
		}
		if r.IntN(10) == 0 {
			b.WriteString(newline)
		}
	}
	if text = b.String(); r.IntN(3) == 0 {
		text = strings.TrimSuffix(text, newline)
	}
	return text, append(boundaries, len(text))
}

// cutInBlocks passes a text to a cutter in blocks of one size.
func cutInBlocks(text string, rule Rule, block int) (pieces []sheaf.Piece, err error) {
	c := NewCutter(rule, func(p *sheaf.Piece) error { pieces = append(pieces, *p); return nil })
	for b := range slices.Chunk([]byte(text), block) {
		if err := c.Add(b); err != nil {
			return nil, err
		}
	}
	err = c.Close(0)
	return pieces, err
}

func TestSequencesAreCutBetweenRecords(t *testing.T) {
	for seed := range uint64(600) {
		r := seeded.Rand(seed, 0)
		rule := Rule{Kind: []string{sheaf.RecordsFASTA, sheaf.RecordsFASTQ}[seed%2], MaxBytes: 1 + r.Int64N(400), Digests: true}
		text, boundaries := sequenceFile(r, rule.Kind)
		pieces, err := cutInBlocks(text, rule, 1+r.IntN(200))
		if err != nil {
			t.Fatalf("seed %d: %v in %q", seed, err, text)
		}
		if got, want := contents(t, text, pieces, true), referenceCut(text, 0, boundaries, int(rule.MaxBytes)); !slices.Equal(got, want) {
			t.Fatalf("seed %d: got %q, want %q", seed, got, want)
		}
	}
}

// Members end anywhere, as those of bgzip do.
func TestCompressedSequencesAreCutBetweenRecords(t *testing.T) {
	z, cuts := gzip.NewWriter(nil), 0
	for seed := range uint64(100) {
		r := seeded.Rand(seed, 1)
		rule := Rule{Kind: []string{sheaf.RecordsFASTA, sheaf.RecordsFASTQ}[seed%2], MaxBytes: 1 + r.Int64N(400), Digests: true}
		text, boundaries := sequenceFile(r, rule.Kind)
		var file bytes.Buffer
		for member := range slices.Chunk([]byte(text), 20+r.IntN(300)) {
			z.Reset(&file)
			if _, err := z.Write(member); err != nil || z.Close() != nil {
				t.Fatal("cannot compress")
			}
		}
		open := func() io.ReadCloser { return io.NopCloser(bytes.NewReader(file.Bytes())) }
		pieces, _, err := Cut(t.Context(), File{Name: "a.gz", Size: int64(file.Len()), Open: open}, rule)
		if err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		want := contents(t, text, pieces.Buffered, true)
		if got := strings.Join(want, ""); got != text {
			t.Fatalf("seed %d: got %q, want %q", seed, got, text)
		}
		for i, p := range pieces.Buffered {
			in, err := decompress.NewReader(t.Context(), bytes.NewReader(file.Bytes()[p.From:p.To]), p.Compression, 0)
			if err != nil {
				t.Fatal(err)
			}
			got := make([]byte, p.Skip+p.Length)
			_, err = io.ReadFull(in, got)
			in.Close()
			if err != nil || string(got[p.Skip:]) != want[i] || !slices.Contains(boundaries, int(p.Offset+p.Length)) {
				t.Fatalf("seed %d: got %q, %v, want whole records %q", seed, got[p.Skip:], err, want[i])
			}
		}
		cuts += pieces.Count - 1
	}
	if cuts < 100 {
		t.Errorf("got %d cuts, want at least 100", cuts)
	}
}

func TestInvalidSequences(t *testing.T) {
	const read = "@a\nAC\n+\nII\n"
	for _, c := range []struct{ kind, text, want string }{
		{sheaf.RecordsFASTA, "\n" + read, "line 2 is not FASTA"},
		{sheaf.RecordsFASTQ, read + ">b\nAC\n", "line 5 is not FASTQ"},
		{sheaf.RecordsFASTQ, read + "@b\nAC\n+\nIII\n", "record at line 5 differ in length"},
		{sheaf.RecordsFASTQ, "@b\nAC\n+\nI\n" + read, "record at line 1 differ in length"},
		{sheaf.RecordsFASTQ, "@b\nAC\n" + read, `record at line 1 has no "+" line`},
		{sheaf.RecordsFASTQ, read + "@b\nAC\n+\nI", "ends within the FASTQ record at line 5"},
	} {
		if _, err := cutInBlocks(c.text, Rule{Kind: c.kind, MaxBytes: 5}, 3); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%q: got %v, want %q", c.text, err, c.want)
		}
	}
}

// The pieces do not depend on the size of reads, and each is a valid file.
func FuzzSequences(f *testing.F) {
	f.Add("@a\nAC\n+\n@I\n@b\nA\nC\n+\n+\n@\n@c\r\nA\r\n+\r\nI", true, uint8(3))
	f.Add(";x\n>a\nAC\n\n>b\n>c\nA", false, uint8(1))
	f.Fuzz(func(t *testing.T, text string, fastq bool, size uint8) {
		rule := Rule{Kind: sheaf.RecordsFASTA, MaxBytes: 1 + int64(size), Digests: true}
		if fastq {
			rule.Kind = sheaf.RecordsFASTQ
		}
		pieces, err := cutInBlocks(text, rule, len(text)+1)
		if err != nil {
			return
		}
		if got, err := cutInBlocks(text, rule, 1); err != nil || !slices.Equal(got, pieces) {
			t.Fatalf("byte by byte: got %+v, %v, want %+v", got, err, pieces)
		}
		all := contents(t, text, pieces, true)
		if got := strings.Join(all, ""); got != text {
			t.Fatalf("got %q, want %q", got, text)
		}
		for _, piece := range all {
			if _, err := cutInBlocks(piece, rule, 1); err != nil {
				t.Fatalf("piece %q: %v", piece, err)
			}
		}
	})
}
