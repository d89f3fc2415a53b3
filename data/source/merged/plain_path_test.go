package merged

import (
	"testing"

	"github.com/sheaf-run/agent/sheaf"
)

// TestPlainPath: it returns the file's own path or none, and never that of a part.
func TestPlainPath(t *testing.T) {
	for path, want := range map[string]bool{"a/b,c": true, "é": true, `a"b`: false, "a\nb": false, "\xff": false} {
		line := sheaf.File{Output: "out", Path: path, Parts: []sheaf.Part{{Path: "part"}}}.AppendJSON(nil)
		if got, ok := plainPath(line); ok != want || ok && string(got) != path {
			t.Errorf("%s: got %q, %t, want %q, %t", line, got, ok, path, want)
		}
	}
}
