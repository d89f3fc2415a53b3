package netfs

import (
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"syscall"
	"testing"

	"github.com/sheaf-run/agent/internal/netfs/netfstest"
)

// TestStat: a change on another machine stayed hidden as long as the kernel cached the file.
func TestStat(t *testing.T) {
	describe := func(info fs.FileInfo, err error) string {
		if err != nil {
			return "no file"
		}
		return fmt.Sprintf("inode %d with %d bytes", info.Sys().(*syscall.Stat_t).Ino, info.Size())
	}
	server := t.TempDir()
	client := netfstest.Options{Caches: true}.MustMount(t, server, t.TempDir())
	for _, c := range []struct{ path, change string }{
		{"/other", "echo >a; echo >other; ln -s other link"},
		{"/a", "echo edit >>a"},
		{"/a", "mv a a~; echo saved by rename >a"},
		{"/a", "rm a"},
		{"/new/dir/a", "mkdir -p new/dir; echo >new/dir/a"},
		{"/link", "echo edit >>other"},
	} {
		before := describe(Stat(client + c.path))
		if out, err := exec.Command("sh", "-ec", `cd "$0"; `+c.change, server).CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		if got := describe(os.Stat(client + c.path)); got != before {
			t.Errorf("%s: got %s from the cache, want %s", c.change, got, before)
		}
		if got, want := describe(Stat(client+c.path)), describe(os.Stat(server+c.path)); got != want {
			t.Errorf("%s: got %s, want %s", c.change, got, want)
		}
	}
}
