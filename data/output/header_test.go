package output

import (
	"context"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/sheaf"
)

func TestHeader(t *testing.T) {
	long := strings.Repeat("x", MaxHeader)
	for _, c := range []struct {
		name, text string
		lines      int
		want       string
	}{
		{"t.txt", "a\nb\nc", 1, "a\n"},
		{"t.txt", "a\nb\nc", 2, "a\nb\n"},
		{"t.txt", "a\nb\nc", 3, "a\nb\nc"},
		{"t.txt", "a", 1, "a"},
		{"t.txt", "", 1, ""},
		{"t.txt", "\"a\nb\"\n1\n", 1, "\"a\n"},
		{"t.csv", "\"a\nb\"\n1\n", 1, "\"a\nb\"\n"},
		{"T.CSV", "x,\"a \"\"\n\"\" b\",y\r\n1\n", 1, "x,\"a \"\"\n\"\" b\",y\r\n"},
		{"t.tsv", "5\" pipe\tb\n1\n", 1, "5\" pipe\tb\n"},
		{"t.csv", "\uFEFF\"a\nb\"\n1\n", 1, "\uFEFF\"a\nb\"\n"},
		{"t.csv", "a,\"b\n1,2\n", 1, "a,\"b\n"}, // the quote never ends
		{"t.txt", long[1:] + "\nb\n", 1, long[1:] + "\n"},
		{"t.txt", long + "\nb\n", 1, ""},
		{"t.txt", long, 1, long},
	} {
		if got := Header([]byte(c.text), int64(len(c.text)), c.lines, c.name); got != c.want {
			t.Errorf("%d lines of %.20q in %s: got %.20q, want %.20q", c.lines, c.text, c.name, got, c.want)
		}
	}
}

func TestCollectRecordsHeaders(t *testing.T) {
	d := t.TempDir()
	big := "h\n" + strings.Repeat("0123456789abcdef", readBuffer/8)
	write(t, d, "big", big+"\n")
	write(t, d, "open", big)
	write(t, d, "empty", "")
	write(t, d, "short", "h")
	m, err := Collect(context.Background(), []Dir{{Name: "o", Host: d, Header: 1}}, Limits{})
	if err != nil {
		t.Fatal(err)
	}
	want := map[string]sheaf.File{"big": {Header: "h\n"}, "open": {Header: "h\n", NoNewline: true}, "empty": {},
		"short": {Header: "h", NoNewline: true}}
	for _, f := range m.Files {
		if w := want[f.Path]; f.Header != w.Header || f.NoNewline != w.NoNewline {
			t.Errorf("%s: got header %q, no newline %t, want those of the table", f.Path, f.Header, f.NoNewline)
		}
	}
	if decoded, err := Decode(m.Encode()); err != nil || decoded.Files[0].Header != "h\n" || len(decoded.Files) != len(want) {
		t.Errorf("decoded: got %+v, %v, want the same headers", decoded, err)
	}
}

func FuzzHeader(f *testing.F) {
	f.Add([]byte("a,\"b\nc\"\n1,2\n"), 1)
	f.Fuzz(func(t *testing.T, data []byte, lines int) {
		lines = 1 + (lines&0xff)%4
		head := Header(data, int64(len(data)), lines, "t.csv")
		if !strings.HasPrefix(string(data), head) || head == "" && 0 < len(data) && len(data) <= MaxHeader {
			t.Fatalf("%q: got header %q, want a prefix", data, head)
		}
		if head == "" {
			return
		}
		reparsed := sheaf.File{Path: "t.csv", Size: int64(len(data)), Header: head}
		if TrimHeader(&reparsed, lines); reparsed.Header != head {
			t.Fatalf("header %q: got %q after trimming, want it unchanged", head, reparsed.Header)
		}
	})
}
