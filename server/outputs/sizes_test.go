package outputs

import (
	"bytes"
	"testing"

	"github.com/sheaf-run/agent/sheaf"
)

func FuzzSizes(f *testing.F) {
	f.Add("a/b.txt", "", int64(3), uint16(1))
	f.Add(`q","size":7,`, "", int64(0), uint16(0))
	f.Add("caf\xe9\\", "", int64(1<<40), uint16(2000))
	f.Add("é\n", "to\xff", int64(0), uint16(0))
	f.Fuzz(func(t *testing.T, path, link string, size int64, parts uint16) {
		want := sheaf.File{Output: "out", Path: path, Link: link, Size: size, Parts: make([]sheaf.Part, parts%4000)}
		manifest := bytes.Repeat(append(want.AppendJSON(nil), '\n'), 2)
		n := 0
		err := ScanSizes(bytes.NewReader(manifest), func(got sheaf.File) bool {
			if n++; got.Output != "out" || got.Path != path || got.Link != link || got.Size != size {
				t.Errorf("got %+v, want path %q, link %q and size %d", got, path, link, size)
			}
			return true
		})
		if err != nil || n != 2 {
			t.Errorf("got %d files, %v; want 2", n, err)
		}
		if ScanSizes(bytes.NewReader(manifest[:len(manifest)-3]), func(sheaf.File) bool { return true }) == nil {
			t.Error("truncated manifest: got no error, want one")
		}
	})
}
