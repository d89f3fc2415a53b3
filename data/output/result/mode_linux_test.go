package result

import (
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

// TestDirectoryModes: directories and the manifest are as the umask leaves them, so that a group can share a result.
func TestDirectoryModes(t *testing.T) {
	defer syscall.Umask(syscall.Umask(0o002))
	const want = fs.ModeDir | fs.ModeSetgid | 0o775
	top := t.TempDir()
	if err := os.Chmod(top, want); err != nil {
		t.Fatal(err)
	}
	w := &fakeRun{}
	for _, name := range []string{"a/b/c", "d/e/f"} { // a new result, and an update
		w.file(name, "x")
		write(t, filepath.Join(top, "out/job"), w.source())
	}
	err := filepath.Walk(top, func(name string, info fs.FileInfo, err error) error {
		if err == nil && info.IsDir() && info.Mode() != want {
			t.Errorf("%s: got %v, want %v", name, info.Mode(), want)
		}
		if err == nil && info.Name() == "manifest.json" && info.Mode() != 0o664 {
			t.Errorf("%s: got %v, want 0664", name, info.Mode())
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}
