package sheaf

import (
	"reflect"
	"strings"
	"testing"
	"time"
)

var typicalFile = File{
	Output: "out", Path: "7/größe.txt", Size: 1200, SHA256: strings.Repeat("ab", 32), Mode: 0o644,
	Modified: time.Date(2026, 3, 1, 10, 0, 0, 5, time.UTC),
	Parts:    []Part{{Partition: 7, Attempt: 1, Node: "n1", Path: "größe.txt", Size: 1200, SHA256: strings.Repeat("ab", 32)}},
}

func TestTypicalLinesAreScanned(t *testing.T) {
	for _, want := range []File{typicalFile, {}, {Parts: []Part{{}, {Partition: 1}}}} {
		if got, ok := scanFile(append(want.AppendJSON(nil), '\n')); !ok || !reflect.DeepEqual(got, want) {
			t.Errorf("got %+v, %t, want %+v", got, ok, want)
		}
	}
}

// FuzzScanFile: the scanner fails, or agrees with encoding/json.
func FuzzScanFile(f *testing.F) {
	line := string(typicalFile.AppendJSON(nil))
	for _, change := range [][2]string{
		{"", ""}, {"1200", "01"}, {"1200", "-1"}, {"1200", "1e3"}, {"1200", "99999999999999999999"}, {"420", "4294967296"},
		{"ö", `\"`}, {"ö", `\u00f6`}, {"ö", "\xf6"}, {"ö", "\t"}, {"}]", "},]"}, {"]}", "]}x"}, {"-03-", "-13-"}, {"5Z", "5+01:00"},
	} {
		f.Add([]byte(strings.Replace(line, change[0], change[1], 1)))
	}
	f.Fuzz(func(t *testing.T, line []byte) {
		got, ok := scanFile(line)
		var want File
		if err := want.decodeJSON(line); ok && (err != nil || !reflect.DeepEqual(got, want)) {
			t.Errorf("got %q: scanned %+v, want %+v, %v", line, got, want, err)
		}
	})
}

func BenchmarkFileFromJSON(b *testing.B) {
	line := typicalFile.AppendJSON(nil)
	for name, read := range map[string]func(*File, []byte) error{"scanner": (*File).UnmarshalJSON, "library": (*File).decodeJSON} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				if err := read(&File{}, line); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
