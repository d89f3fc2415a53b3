package exec

import (
	"errors"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/internal/testkit/needs"
)

// TestHoldFileFollowsNoLink: root must not mount another file if a link has replaced a part of the path since staging.
func TestHoldFileFollowsNoLink(t *testing.T) {
	needs.Root(t)
	dir := t.TempDir()
	err := errors.Join(os.WriteFile(dir+"/file", nil, 0o644), os.Symlink("file", dir+"/link"), os.Symlink(".", dir+"/here"))
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]bool{"/file": true, "/link": false, "/here/file": false, "/missing": false, "": false} {
		fd, err := holdFile(dir+name, "/in/file")
		if (err == nil) != want {
			t.Errorf("%q: got %v, want a mount = %t", name, err, want)
		}
		unix.Close(fd)
	}
}
