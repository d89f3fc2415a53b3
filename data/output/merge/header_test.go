package merge

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/sheaf-run/agent/data/dialect"
	"github.com/sheaf-run/agent/data/output"
	"github.com/sheaf-run/agent/sheaf"
)

var tables = []sheaf.Output{{Name: "o", Merge: sheaf.MergeConcat, Header: 1}}

// tablePartitions returns partitions that wrote these texts to t.csv, with headers as a client records them.
func tablePartitions(texts ...string) []Partition {
	var list []Partition
	for i, text := range texts {
		f := sheaf.File{Output: "o", Path: "t.csv", Size: int64(len(text)), SHA256: digest(text), Mode: 0o644}
		f.Header, f.NoNewline = output.Header([]byte(text), f.Size, 1, f.Path), text != "" && !strings.HasSuffix(text, "\n")
		list = append(list, Partition{Index: 2 * i, Attempt: 1, Node: "n", Files: []sheaf.File{f}})
	}
	return list
}

func digest(text string) string {
	sum := sha256.Sum256([]byte(text))
	return hex.EncodeToString(sum[:])
}

// read reads a part as the readers of merged files do, and verifies it if it is read whole.
func read(t *rapid.T, f *sheaf.File, p sheaf.Part, text string, offset, length int64) string {
	r, err := p.Open(offset, length, func(offset, length int64) (io.ReadCloser, error) {
		rest := text[offset:]
		if length > 0 {
			rest = rest[:length]
		}
		return io.NopCloser(strings.NewReader(rest)), nil
	})
	if err != nil {
		t.Fatal(err)
	}
	got, err := io.ReadAll(r)
	if err != nil || r.Close() != nil {
		t.Fatal(err)
	}
	if h := f.Hash(p); offset == 0 && int64(len(got)) == p.Size {
		for rest := got; len(rest) > 0; { // in pieces, as from a network
			n := min(len(rest), 3)
			_, _ = h.Write(rest[:n])
			rest = rest[n:]
		}
		if sum := hex.EncodeToString(h.Sum(nil)); sum != p.SHA256 {
			t.Fatalf("part %+v: got digest %s, want its own", p, sum)
		}
	}
	return string(got)
}

// TestHeaderOnce compares joined files with texts that were joined in memory.
func TestHeaderOnce(t *testing.T) {
	texts := []string{"", "a,b", "a,b\n", "a,b\n1,2", "a,b\n3,4\n", "a,b\n5,6\n\n", "a,b\n\n", "a,b\n\"7\n\",8"}
	rapid.Check(t, func(t *rapid.T) {
		contents := rapid.SliceOfN(rapid.SampledFrom(texts), 1, 6).Draw(t, "texts")
		memory := rapid.SampledFrom([]int64{0, 1}).Draw(t, "memory") // with 1, every item goes to a file
		files, sum, err := runMerge(t, tables, tablePartitions(contents...), memory)
		if err != nil {
			t.Fatal(err)
		}
		want := contents[0]
		started := contents[0] != ""
		for _, text := range contents[1:] {
			if want != "" && !strings.HasSuffix(want, "\n") {
				want += "\n"
			}
			if started {
				text = strings.TrimPrefix(strings.TrimPrefix(text, "a,b"), "\n")
			}
			want += text
			started = started || text != ""
		}
		f := files[0]
		var got bytes.Buffer
		for i, p := range f.Parts {
			whole := read(t, &f, p, contents[i], 0, 0)
			if int64(len(whole)) != p.Size || p.Partition != 2*i {
				t.Fatalf("part %d is %+v: got %q, want its size", i, p, whole)
			}
			got.WriteString(whole)
			if p.Size > 0 {
				from := rapid.Int64Range(0, p.Size-1).Draw(t, "from")
				n := rapid.Int64Range(1, p.Size-from).Draw(t, "length")
				if piece := read(t, &f, p, contents[i], from, n); piece != whole[from:from+n] {
					t.Fatalf("bytes %d to %d of %q: got %q, want that range", from, from+n, whole, piece)
				}
				if rest := read(t, &f, p, contents[i], from, 0); rest != whole[from:] {
					t.Fatalf("from byte %d of %q: got %q, want the rest", from, whole, rest)
				}
			}
		}
		if got.String() != want || f.Size != int64(len(want)) || sum.Bytes != f.Size {
			t.Fatalf("%q: got %q (%d bytes), want %q", contents, got.String(), f.Size, want)
		}
		if len(contents) == 1 && f.SHA256 != digest(want) {
			t.Fatalf("single file: got digest %q, want that of its content", f.SHA256)
		}
	})
}

func TestDifferentHeaders(t *testing.T) {
	long := strings.Repeat("x", output.MaxHeader+1)
	for _, c := range []struct {
		texts []string
		want  string // "" joins them
	}{
		{[]string{"a,b\n1\n", "", "a,c\n2\n"}, `"t.csv" begins with "a,b\n" in partition 0, and with "a,c\n" in partition 4`},
		{[]string{"", "a\n", "b"}, `with "a\n" in partition 2, and with "b" in partition 4`},
		{[]string{"a\n1\n", "a\r\n2\r\n"}, `with "a\n" in partition 0, and with "a\r\n" in partition 2`},
		{[]string{"a", "a\r\n1\r\n", "a\n2\n"}, `with "a\r\n" in partition 0, and with "a\n" in partition 4`},
		{[]string{"a\n", long}, `and with a header of more than 64KiB in partition 2`},
		{[]string{long, long}, `begins with a header of more than 64KiB in partition 0`},
		{[]string{long}, ""},
		{[]string{"\uFEFF\"a\nb\",c\n1\n", "\uFEFF\"a\nb\",c\n2\n"}, ""},
	} {
		_, _, err := runMerge(t, tables, tablePartitions(c.texts...), 0)
		if got := fmt.Sprint(err); c.want == "" && err != nil || !strings.Contains(got, c.want) ||
			err != nil && sheaf.ClassOf(err) != sheaf.Conflict {
			t.Errorf("%.40q: got %s, want %s", c.texts, got, c.want)
		}
	}
}

// TestWideTextIsNotJoined: the byte of a newline is only a part of a character there, so cutting off a header would shift the text.
func TestWideTextIsNotJoined(t *testing.T) {
	for name, text := range map[string]string{
		"unmarked UTF-16LE": "a\x00\n\x001\x00\n\x00",
		"unmarked UTF-16BE": "\x00a\x00\n\x001\x00\n",
		"UTF-32LE":          "\xff\xfe\x00\x00a\x00\x00\x00\n\x00\x00\x001\x00\x00\x00\n\x00\x00\x00",
		"UTF-32BE":          "\x00\x00\xfe\xff\x00\x00\x00a\x00\x00\x00\n\x00\x00\x001\x00\x00\x00\n",
	} {
		_, _, err := runMerge(t, tables, tablePartitions(text, text), 0)
		if sheaf.ClassOf(err) != sheaf.Conflict || !strings.Contains(err.Error(), dialect.WideText) {
			t.Errorf("%s: got %v, want a conflict with %q", name, err, dialect.WideText)
		}
	}
}

// Concatenated Parquet files were unreadable, and the run succeeded.
func TestConcatRejectsParquet(t *testing.T) {
	const parquet = "PAR1\x15"
	for _, c := range []struct {
		headers  []string // "-" is an empty file
		rejected bool
	}{
		{[]string{parquet, parquet}, true}, {[]string{"-", parquet, ""}, true}, {[]string{"", parquet}, true},
		{[]string{"-", parquet, "-"}, false}, {[]string{"", "-", ""}, false},
	} {
		var list []Partition
		for i, header := range c.headers {
			f := sheaf.File{Output: "o", Path: "t", Size: 20, SHA256: emptyDigest, Header: header}
			if header == "-" {
				f.Size, f.Header = 0, ""
			}
			list = append(list, Partition{Index: i, Attempt: 1, Node: "n", Files: []sheaf.File{f}})
		}
		_, _, err := runMerge(t, []sheaf.Output{{Name: "o", Merge: sheaf.MergeConcat}}, list, 0)
		if (err != nil) != c.rejected || err != nil && !strings.Contains(err.Error(), "is a Parquet file") {
			t.Errorf("%q: got %v, want rejected: %v", c.headers, err, c.rejected)
		}
	}
}
