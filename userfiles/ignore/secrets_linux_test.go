package ignore

import (
	"path/filepath"
	"syscall"
	"testing"
)

func TestFileThatHasBecomeAFIFOIsNoKey(t *testing.T) {
	name := filepath.Join(t.TempDir(), "id")
	if err := syscall.Mkfifo(name, 0o600); err != nil {
		t.Fatal(err)
	}
	if IsPrivateKey(name, 100) {
		t.Error("a FIFO counts as a key")
	}
}
