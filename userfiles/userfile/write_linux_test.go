package userfile

import (
	"os"
	"syscall"
	"testing"

	"github.com/sheaf-run/agent/internal/testkit/needs"
)

// TestFullDiskKeepsTheFile guards against a jobspec that `agent fmt` truncated before it found the disk full.
func TestFullDiskKeepsTheFile(t *testing.T) {
	needs.Root(t)
	dir := t.TempDir()
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=4k"); err != nil {
		t.Fatal(err)
	}
	defer syscall.Unmount(dir, 0)
	file, large := dir+"/job.hcl", make([]byte, 1<<20)
	if err := Create(file, []byte("old content"), 0o644, ""); err != nil {
		t.Fatal(err)
	}
	wantContent := func(want string) {
		t.Helper()
		if got, err := os.ReadFile(file); err != nil || string(got) != want {
			t.Errorf("got %q, %v, want %q", got, err, want)
		}
	}
	if err := Rewrite(file, large); err == nil {
		t.Error("got no error from Rewrite, want one")
	}
	err := Replace(file, 0o644, "file", func([]byte) bool { return true }, func(f *os.File) error {
		_, err := f.Write(large)
		return err
	})
	if left, _ := os.ReadDir(dir); err == nil || len(left) != 1 {
		t.Errorf("got %v and the files %v, want an error and no temporary file", err, left)
	}
	wantContent("old content")
	if err := Rewrite(file, []byte("short")); err != nil {
		t.Error(err)
	}
	wantContent("short")
}
