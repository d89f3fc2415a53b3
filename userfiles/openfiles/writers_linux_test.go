package openfiles

import (
	"os"
	"path/filepath"
	"testing"
)

func TestDescriptorsShowWriters(t *testing.T) {
	for flags, want := range map[int]bool{os.O_WRONLY | os.O_APPEND: true, os.O_RDWR: true, os.O_RDONLY: false} {
		f, err := os.OpenFile(filepath.Join(t.TempDir(), "db"), flags|os.O_CREATE, 0o600)
		if err != nil {
			t.Fatal(err)
		}
		if got := new(Writers).hasDescriptor(f.Name()); got != want {
			t.Errorf("flags %#x: got a descriptor for writing: %v, want %v", flags, got, want)
		}
		_ = f.Close()
	}
}
