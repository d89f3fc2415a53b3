//go:build linux

package copytree_test

import (
	"errors"
	"os"
	"testing"
	"time"

	"github.com/sheaf-run/agent/internal/copytree"
)

func TestCopyKeepsModesTimesAndNames(t *testing.T) {
	from, to, modified := t.TempDir(), t.TempDir(), time.Unix(1e9, 0)
	const name = "/d/caf\xe9"
	if err := errors.Join(os.Mkdir(from+"/d", 0o755), os.WriteFile(from+name, []byte("x"), 0o640),
		os.Chtimes(from+name, modified, modified),
		os.Symlink("d", from+"/link"), copytree.Copy(from, to)); err != nil {
		t.Fatal(err)
	}
	info, err := os.Stat(to + "/link/caf\xe9")
	if err != nil || info.Mode() != 0o640 || !info.ModTime().Equal(modified) || info.Size() != 1 {
		t.Errorf("got %+v and %v, want 1 byte with mode 0640 of %v", info, err, modified)
	}
}
