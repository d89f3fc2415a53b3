//go:build unix

package hostpath

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

// TestAbs: only the links that a .. goes up from are resolved.
func TestAbs(t *testing.T) {
	dir, err := filepath.EvalSymlinks(t.TempDir())
	if err := errors.Join(err, os.MkdirAll(dir+"/real/a/sub", 0o755), os.Symlink("real/a", dir+"/link"),
		os.Symlink("../..", dir+"/real/a/sub/up")); err != nil {
		t.Fatal(err)
	}
	t.Chdir(dir + "/link")
	for p, want := range map[string]string{
		".": "/link", "a..b/": "/link/a..b", "sub/../x": "/link/x", "new/../x": "/link/x", "sub/up/x": "/link/sub/up/x",
		"../x": "/real/x", "./sub/../../x": "/real/x", "sub/up/../x": "/x", "../../link/x": "/link/x", dir + "/link/..": "/real",
	} {
		if got, err := Abs(p); err != nil || got != dir+want {
			t.Errorf("%s: got %q, %v, want %q", p, got, err, dir+want)
		}
	}
}
