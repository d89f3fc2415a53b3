package deps

import (
	"strings"
	"testing"
	"testing/iotest"
)

func TestMentions(t *testing.T) {
	for text, want := range map[string]bool{
		"/work": true, "/work/a": true, "in /work.": true, `"/work"`: true, "file:///work/a": true, "-I/work/a": true, `a\n/work`: true,
		"\x8c7/work/a": true, "PATH=/bin:/work": true, strings.Repeat("x ", 40_000) + "/work": true,
		"/works": false, "/work.old": false, "/work-2/a": false, "docs/work/a": false, "../work": false, "/a/work": false, "": false,
	} {
		f, size := NewMentionFinder("", "/work"), int64(len(text))
		whole := f.InReader(strings.NewReader(text), size)
		inBytes := f.InReader(iotest.OneByteReader(strings.NewReader(text)), size)
		if whole != inBytes || (whole == 2) != want {
			t.Errorf("%.40q: got %d, and %d byte by byte, want a mention: %t", text, whole, inBytes, want)
		}
	}
}
